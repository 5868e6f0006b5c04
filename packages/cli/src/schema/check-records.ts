/** `schema check --records`: reads what a topic has now, up to the first record that the new schema cannot read. */
import { WriterSchemas, type Unframe } from '@relevo/schema/json-records';
import { PayloadError, comparable, findingText } from '@relevo/schema/schema';
import type { Finding, Schema } from '@relevo/schema/schema';
import { rangesOf } from '../consume/ranges.ts';
import type { CommandContext } from '../context.ts';
import { CommandError } from '../exit-codes.ts';
import { plural } from '../units.ts';
import type { Use } from './candidates.ts';

export async function checkRecords(
  { connect, out }: CommandContext,
  subject: string,
  reader: Schema,
  { topic, part }: Use,
): Promise<{ readonly records: number; readonly error?: string }> {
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
    () => rangesOf(admin, whole),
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
  const writers = new WriterSchemas((query) => admin.schemas.get(query));
  const stalled = new AbortController();
  const consumer = relevo.consumer({
    partitions,
    from: 'earliest',
    onOutOfRange: 'earliest',
    signal: stalled.signal,
    onStalled: ({ partition, message }) =>
      stalled.abort(new CommandError(`cannot read ${topic}-${partition}: ${message}`)),
  });
  let records = 0;
  for await (const batch of consumer.batches()) {
    const unframe = await writers.load(batch, [part]);
    for (const record of batch) {
      const { [part]: bytes, partition, offset } = record;
      if (bytes === null) continue;
      records++;
      const finding = findingIn(reader, bytes, () => unframe(record, part));
      if (finding === undefined) continue;
      out.progressDone();
      return {
        records,
        error: `the ${part} at offset ${offset} of ${topic}-${partition} does not fit: ${findingText(finding)}`,
      };
    }
    out.progress(`${subject}: ${plural(records, 'record')} read`);
  }
  stalled.signal.throwIfAborted();
  out.progressDone();
  return { records };
}

function findingIn(
  reader: Schema,
  bytes: Uint8Array,
  unframe: () => ReturnType<Unframe>,
): Finding | undefined {
  try {
    const written = unframe();
    if (written?.schema.type === reader.type) {
      // JSON is read without the writer's schema.
      const writer = reader.type === 'JSON' ? reader : comparable(written.schema);
      if (typeof writer === 'string') return { path: '', message: `its schema ${writer}` };
      return reader.checkRead(written.payload, writer);
    }
    if (written === undefined && reader.type === 'JSON')
      return reader.check({ bytes, message: [] });
    return { path: '', message: written ? `it is ${written.schema.type}` : 'it has no schema id' };
  } catch (thrown) {
    if (thrown instanceof PayloadError) return thrown.finding;
    throw thrown;
  }
}
