/** `schema check --records`: tests a new schema on a topic's existing records, and stops at the first failure. */
import { WriterSchemaCache, type SchemaPayloadSplitter } from '@relevo/schema/json-records';
import { schemaForCompatibilityCheck, schemaFindingText } from '@relevo/schema/schema';
import type {
  SchemaFinding,
  PayloadWithoutSchemaId,
  PayloadError,
  Schema,
  SchemaSource,
} from '@relevo/schema/schema';
import { fetchOffsetRangesToConsume } from '../consume/ranges.ts';
import type { CommandContext } from '../context.ts';
import { CommandError } from '../exit-codes.ts';
import { formatCountWithNoun } from '../units.ts';
import type { SubjectTopicAndPart } from './candidates.ts';

export async function testSchemaOnExistingRecords(
  { connect, out }: CommandContext,
  subject: string,
  reader: Schema,
  use: SubjectTopicAndPart,
): Promise<{ readonly records: number; readonly error?: string }> {
  const { topic, part } = use;
  const relevo = await connect();
  const { admin } = relevo;
  const whole = {
    topic,
    partitions: undefined,
    from: 'earliest',
    until: 'latest',
    isolation: 'read_committed',
  } as const;
  const ranges = await admin.describeTopic(topic).then(
    () => fetchOffsetRangesToConsume(admin, whole),
    (error: unknown) => {
      if (!(
        error instanceof Error &&
        'code' in error &&
        error.code === 'UNKNOWN_TOPIC_OR_PARTITION'
      ))
        throw error;
      out.note(`the topic ${topic} does not exist yet`);
      return [];
    },
  );
  const blocked = ranges.find(({ blockedAt }) => blockedAt !== undefined);
  if (blocked !== undefined)
    out.note(
      `records after an open transaction are not read, such as ${topic}-${blocked.partition} from offset ${blocked.end}`,
    );
  const partitions = ranges
    .filter(({ start, end }) => start < end)
    .map(({ partition, end }) => ({ topic, partition, until: end }));
  if (partitions.length === 0) return { records: 0 };
  const writers = new WriterSchemaCache((query) => admin.schemas.get(query));
  const stalled = new AbortController();
  const consumer = relevo.consumer({
    partitions,
    from: 'earliest',
    onOutOfRange: 'earliest',
    signal: stalled.signal,
    onStalled: ({ partition, message }) =>
      stalled.abort(new CommandError(`cannot read ${topic}-${partition}: ${message}`)),
  });
  const checkJson = jsonCheckOf(reader, use);
  let records = 0;
  for await (const batch of consumer.batches()) {
    const unframe = await writers.load(batch, [part]);
    for (const record of batch) {
      const { [part]: bytes, partition, offset } = record;
      if (bytes === null) continue;
      records++;
      const finding = findingIn(reader, checkJson, bytes, () => unframe(record, part));
      if (finding === undefined) continue;
      out.progressDone();
      return {
        records,
        error: `the ${part} at offset ${offset} of ${topic}-${partition} does not fit: ${schemaFindingText(finding)}`,
      };
    }
    out.progress(`${subject}: ${formatCountWithNoun(records, 'record')} read`);
  }
  stalled.signal.throwIfAborted();
  out.progressDone();
  return { records };
}

type JsonCheck = (
  payload: PayloadWithoutSchemaId,
  writer: SchemaSource | undefined,
) => SchemaFinding | undefined;

/**
 * Returns a function that validates a JSON record. A schema defined in the user's code is run
 * directly, because its generated JSON Schema may omit custom rules, or treat unknown fields
 * differently.
 */
function jsonCheckOf(schema: Schema, { reader }: SubjectTopicAndPart): JsonCheck {
  if (reader === undefined) return (payload) => schema.check(payload);
  const reads = new Map<SchemaSource | undefined, (payload: PayloadWithoutSchemaId) => unknown>();
  return (payload, writer) => {
    const read = reads.getOrInsertComputed(writer, () => reader(writer));
    read(payload);
    return undefined;
  };
}

function findingIn(
  reader: Schema,
  checkJson: JsonCheck,
  bytes: Uint8Array,
  unframe: () => ReturnType<SchemaPayloadSplitter>,
): SchemaFinding | undefined {
  try {
    const written = unframe();
    if (written !== undefined && written.schema.type !== reader.type)
      return { path: '', message: `it is ${written.schema.type}` };
    if (reader.type === 'JSON')
      return checkJson(written?.payload ?? { bytes, message: [] }, written?.source);
    if (written === undefined) return { path: '', message: 'it has no schema id' };
    const writer = schemaForCompatibilityCheck(written.schema);
    if (typeof writer === 'string') return { path: '', message: `its schema ${writer}` };
    return reader.checkRead(written.payload, writer);
  } catch (thrown) {
    if (isPayloadError(thrown)) return thrown.finding;
    throw thrown;
  }
}

/** A structural check. `instanceof` would fail, because the user's code imports its own copy of the SDK. */
const isPayloadError = (thrown: unknown): thrown is PayloadError =>
  thrown instanceof Error && 'finding' in thrown;
