/** A record of the user, checked and serialized, ready to be added to a batch. */
import { utf8Encode } from '@relevo/base/bytes';
import { errorMessageOf } from '@relevo/base/errors';
import { JOB_DELAY_MAX_MS, DELIVER_AT_HEADER } from '@relevo/domain/queue-headers';
import { RECORD_ID_LENGTH_MAX } from '@relevo/domain/record-ids';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import type { RecordFieldInput, HeaderInput } from '@relevo/record/batch-builder';
import {
  isTimestampInSeconds,
  mistakenDeliverAtText,
  mistakenHeaderText,
  timestampInSecondsText,
} from '@relevo/domain/mistaken-time';
import { TIMESTAMP_MAX_MS } from '@relevo/record/batch-header';
import {
  SCHEMA_ID_HEADERS,
  encodeSchemaIdPrefix,
  withSchemaIdPrefix,
} from '@relevo/schema/framing';
import type { TopicView } from '@relevo/client-connection/cluster-view';
import { RelevoError } from '@relevo/client-connection/errors';
import { unknownOptionHint } from '@relevo/client-connection/foreign-names';
import {
  invalidArgument,
  serializersOf,
  unknownOptionError,
  checkedInteger,
} from '@relevo/client-connection/options';
import type { OptionNames } from '@relevo/client-connection/options';
import { undoSchemaTransform, refuseDoubleTransform } from '../schemas/forwarding.ts';
import type { ValuesBeforeAndAfterTransform } from '../schemas/forwarding.ts';
import { canonicalKeyOf } from '../schemas/keys.ts';
import type { KeyedRecordInput } from '../schemas/keys.ts';
import { TOMBSTONE_HINT, isTopicDefinition } from '../schemas/topic.ts';
import type { RecordKeyValueAndHeaders, Topic, TopicPart } from '../schemas/topic.ts';
import { bytes as bytesSerializer } from '../serializers.ts';
import type { Serializer } from '../serializers.ts';
import type { CoarseClock } from './coarse-clock.ts';
import { explicitPartition } from './partitioner.ts';
import type { PartitionOrPartitioner } from './partitioner.ts';
import type { SendHandle } from './producer-batch.ts';
import type {
  Partitioner,
  ProducerOptions,
  ProducerRecord,
  RecordHeaders,
} from './producer-options.ts';
import { refuseOldPartition, refuseOmittedValue } from './slips.ts';
import type { PossibleSlips } from './slips.ts';

export interface PreparedRecord extends PartitionOrPartitioner, KeyedRecordInput, PossibleSlips {
  readonly topic: string;
  readonly key: RecordFieldInput;
  readonly value: RecordFieldInput;
  readonly headers: readonly HeaderInput[];
  readonly timestamp: number;
  /** The record's `id` or `jobId`. */
  readonly id?: string | undefined;
  /** Set if `id` is a `jobId`. `replaceIn` is empty unless the record is a replacement. */
  readonly job?: { readonly replaceIn: string } | undefined;
  /** The topic's `defineTopic` definition, if any. It is needed to fill in the record's schema ids later. */
  readonly definition?: Topic | undefined;
  readonly trace?: TracedSubmit | undefined;
}

/** A record whose topic is a name, or a result of `defineTopic`. The latter is type-checked at the call site. */
export type AnyProducerRecord<Key, Value> = ProducerRecord<Key, Value> | DefinedRecord;
type DefinedRecord = Omit<ProducerRecord<unknown, unknown>, 'topic'> & { readonly topic: Topic };

/** Submits a record with trace headers, in a new span that ends when the send succeeds or fails. */
type TracedSubmit = (
  record: PreparedRecord,
  handle: SendHandle | undefined,
  accumulator: { submit(record: PreparedRecord, handle: SendHandle | undefined): void },
) => void;

export interface RecordTracing {
  /** Adds `trace` to a record, and reserves room for the trace headers, so that size checks include them. */
  prepared(record: PreparedRecord): PreparedRecord;
}

/** Approximate overhead of a record in addition to its key and value. */
const RECORD_OVERHEAD_BYTES = 24;
const NO_GUID = '0'.repeat(32);
const PARTITION_MAX = 2 ** 31 - 1;

export const estimateRecordSize = (record: PreparedRecord): number =>
  (record.key?.length ?? 0) + (record.value?.length ?? 0) + RECORD_OVERHEAD_BYTES;

/** Returns a record with its own copy of the bytes, so that the application may reuse its buffers. */
export function withCopiedBytes(record: PreparedRecord): PreparedRecord {
  const copy = <Data extends RecordFieldInput>(data: Data): Data | Uint8Array =>
    data instanceof Uint8Array ? new Uint8Array(data) : data;
  const headers = record.headers.map(([name, value]): HeaderInput => [name, copy(value)]);
  return { ...record, key: copy(record.key), value: copy(record.value), headers };
}

const EMPTY = new BatchBuilder();

/**
 * Throws MESSAGE_TOO_LARGE if the record exceeds `maxRecordBytes`. If the topic's metadata (`view`)
 * is known, it also runs the user's partitioner, and throws if the record does not fit the topic.
 */
export function checkedRecordSize(
  record: PreparedRecord,
  view: TopicView | undefined,
  maxRecordBytes: number,
): PreparedRecord {
  const { topic, key, value, headers, timestamp } = record;
  if (!EMPTY.hasRoomFor(key, value, headers, timestamp, maxRecordBytes)) {
    throw recordTooLargeError(`topic "${topic}"`, maxRecordBytes);
  }
  if (view === undefined) return record;
  refuseOmittedValue(view, record);
  if (record.isForwarded === true) {
    // A key with a schema has no schema id yet, so it is checked when it enters a batch.
    if (record.definition?.key.schema === undefined) refuseOldPartition(view, record);
    if (key !== null) return record;
  }
  const partition = explicitPartition(view, record);
  return record.choose === undefined ? record : { ...record, partition, choose: undefined };
}

export const recordTooLargeError = (target: string, maxRecordBytes: number): RelevoError =>
  new RelevoError(
    'MESSAGE_TOO_LARGE',
    `a record for ${target} is larger than maxRecordBytes (${maxRecordBytes} bytes including the batch ` +
      `header); raise maxRecordBytes and the topic's max.message.bytes, or send smaller records`,
  );

export class RecordPreparer<Key, Value> {
  readonly #clock: Pick<CoarseClock, 'nowMs'>;
  readonly #key: Serializer<Key, unknown>;
  readonly #value: Serializer<Value, unknown>;
  readonly #partitioner: Partitioner<Key, Value> | undefined;
  readonly #tracing: RecordTracing | undefined;

  constructor(
    clock: Pick<CoarseClock, 'nowMs'>,
    options: ProducerOptions<Key, Value>,
    tracing?: RecordTracing,
  ) {
    const { key, value } = serializersOf(options, 'serialize');
    this.#clock = clock;
    this.#tracing = tracing;
    this.#partitioner = options.partitioner;
    // The casts are safe: without a serializer, `Key` and `Value` default to strings and bytes.
    const plain = bytesSerializer as Serializer<unknown, unknown>;
    this.#key = key ?? (plain as Serializer<Key, unknown>);
    this.#value = value ?? (plain as Serializer<Value, unknown>);
  }

  /** Validates and serializes a record. Throws INVALID_ARGUMENT or SERIALIZATION_FAILED. */
  prepare(
    input: AnyProducerRecord<Key, Value>,
    read?: ValuesBeforeAndAfterTransform,
    readMs?: number,
  ): PreparedRecord {
    const record = this.prepareWithId(input, read, readMs);
    if (record.id === undefined) return record;
    const message = `a record in a transaction cannot have ${record.job ? 'a "jobId"' : 'an "id"'}, because an abort could not free the id again; leave it out, or use producer.send`;
    throw new RelevoError('INVALID_ARGUMENT', message);
  }

  /** Like `prepare`, but allows the field `id`, for records outside of transactions. */
  prepareWithId(
    input: AnyProducerRecord<Key, Value>,
    read?: ValuesBeforeAndAfterTransform,
    readMs?: number,
  ): PreparedRecord {
    const record = this.prepareUntraced(input, read, readMs);
    return this.#tracing === undefined ? record : this.#tracing.prepared(record);
  }

  /** Like `prepare`, but leaves no room for trace headers. */
  prepareUntraced(
    input: AnyProducerRecord<Key, Value>,
    read?: ValuesBeforeAndAfterTransform,
    readMs?: number,
  ): PreparedRecord {
    return isDefined(input)
      ? this.#prepareTyped(input, read, readMs)
      : this.#prepareUntyped(input, readMs);
  }

  #prepareTyped(
    input: DefinedRecord,
    read: ValuesBeforeAndAfterTransform | undefined,
    readMs: number | undefined,
  ): PreparedRecord {
    const { topic, key, value, ...rest } = input;
    const record = this.#prepareUntyped({ ...rest, topic: topic.name }, readMs);
    // The cast is needed because a `defineTopic` topic has its own key and value types.
    const choose =
      record.choose &&
      this.#partitionChooser({ ...input, topic: topic.name } as ProducerRecord<Key, Value>);
    const { headers } = record;
    const encoded = encodeRecordWithPlaceholderSchemaIds(topic, { key, value, headers }, read);
    const isValueOmitted = encoded.value === null && lacksValue(input);
    return Object.assign(record, encoded, { choose, isValueOmitted });
  }

  /** `readMs` is a timestamp that is known to be in ms, such as that of the stored record from which this one is made. */
  #timestampOf(input: ProducerRecord<Key, Value>, readMs: number | undefined): number {
    const { timestamp: given } = input;
    if (given === undefined || given === null) return this.#clock.nowMs();
    const ms = typeof given === 'object' ? Number(given) : given;
    if (!Number.isInteger(ms) || ms < 0 || ms > TIMESTAMP_MAX_MS)
      throw new RelevoError(
        'INVALID_ARGUMENT',
        `timestamp ${ms} is not valid; use a Date or ms since 1970`,
      );
    // A stored record keeps its timestamp when it is passed on, whatever that looks like.
    if (
      given === ms &&
      isTimestampInSeconds(ms, this.#clock.nowMs()) &&
      ms !== readMs &&
      !('offset' in input)
    )
      throw new RelevoError('INVALID_ARGUMENT', timestampInSecondsText(ms));
    return ms;
  }

  #prepareUntyped(input: ProducerRecord<Key, Value>, readMs: number | undefined): PreparedRecord {
    checkFields(input);
    const { topic, key, value, headers, partition, deliverAt } = input;
    const timestamp = this.#timestampOf(input, readMs);
    const given = headers === undefined ? NO_HEADERS : headerInputs(headers);
    const all = deliverAt === undefined ? given : withDeliverAt(given, deliverAt, timestamp);
    const job =
      input.jobId === undefined && input.replaceIn === undefined ? undefined : jobOf(input);
    const isForwarded = partition !== undefined && 'offset' in input;
    return {
      topic,
      key: key === undefined || key === null ? null : field(this.#key, key, 'key'),
      value: value === undefined || value === null ? null : field(this.#value, value, 'value'),
      headers: all,
      timestamp,
      id: job?.jobId ?? (input.id === undefined ? undefined : idOf(input)),
      job,
      partition,
      choose: partition === undefined || isForwarded ? this.#partitionChooser(input) : undefined,
      isForwarded,
      isValueOmitted: lacksValue(input),
    };
  }

  #partitionChooser(input: ProducerRecord<Key, Value>): PreparedRecord['choose'] {
    const partitioner = this.#partitioner;
    if (partitioner === undefined) return undefined;
    return (partitionCount) => {
      let partition: number | null | undefined;
      try {
        const record = input.value === undefined ? { ...input, value: null } : input;
        partition = partitioner(record as Parameters<typeof partitioner>[0], partitionCount);
      } catch (error) {
        if (error instanceof RelevoError) throw error;
        const message = `the partitioner failed for a record for "${input.topic}": ${errorMessageOf(error)}`;
        throw new RelevoError('INVALID_ARGUMENT', message, { cause: error });
      }
      if (partition === undefined || partition === null) return undefined;
      return checkedInteger('the result of the partitioner', partition, 0, partitionCount - 1);
    };
  }
}

/** Whether a record has a key and no value. Throws if its `value` is there but undefined: tables and sinks would delete the key. */
function lacksValue(input: { readonly key?: unknown; readonly value?: unknown }): boolean {
  if (input.value !== undefined || input.key === undefined || input.key === null) return false;
  if (!('value' in input)) return true;
  const message =
    'the value is undefined; check for a misspelt property, send value: null to delete the key, or leave out "value" for a job without one';
  throw new RelevoError('INVALID_ARGUMENT', message);
}

const isDefined = <Key, Value>(input: AnyProducerRecord<Key, Value>): input is DefinedRecord =>
  isTopicDefinition(input?.topic);

/** Encodes key and value with zeros as schema ids, so a record has its final size before the registry answers. */
export function encodeRecordWithPlaceholderSchemaIds(
  definition: Topic,
  record: RecordKeyValueAndHeaders,
  read?: ValuesBeforeAndAfterTransform,
): RecordKeyValueAndHeaders<RecordFieldInput> & KeyedRecordInput & { readonly definition: Topic } {
  let { headers } = record;
  let canonicalKey: KeyedRecordInput['canonicalKey'];
  const encode = (part: TopicPart): RecordFieldInput => {
    const { name, schema, serializer, isNullable } = part;
    const data = (record[name] ?? null) as never;
    const header = SCHEMA_ID_HEADERS[name];
    const plain = serializer === undefined || data === null ? null : field(serializer, data, name);
    // Keep an existing schema id header only if the data is raw bytes that are sent unchanged. It
    // would not describe data that is encoded anew.
    if (plain instanceof Uint8Array && plain === data) return plain;
    if (headers.length > 0) headers = headers.filter(([each]) => each !== header);
    if (schema === undefined || (record[name] === null && isNullable)) return plain;
    try {
      const input = undoSchemaTransform(part, data, definition, read) as never;
      const payload = (name === 'key' && schema.encodeAsSent?.(input)) || schema.encode(input);
      refuseDoubleTransform(definition, part, data, payload);
      if (name === 'key') canonicalKey = canonicalKeyOf(schema, input);
      if (definition.schemaIdIn === 'payload') return withSchemaIdPrefix(0, payload);
      headers = [...headers, [header, encodeSchemaIdPrefix(NO_GUID, payload.message)]];
      return payload.bytes;
    } catch (cause) {
      const hint = name === 'value' && record.value === null ? TOMBSTONE_HINT : '';
      const message = `the ${name} does not fit the schema of topic "${definition.name}": ${errorMessageOf(cause)}${hint}`;
      throw new RelevoError('SERIALIZATION_FAILED', message, { cause });
    }
  };
  return {
    key: encode(definition.key),
    value: encode(definition.value),
    headers,
    definition,
    canonicalKey,
  };
}

const FIELDS: OptionNames<ProducerRecord<never, never>> = {
  topic: true,
  key: true,
  value: true,
  headers: true,
  partition: true,
  timestamp: true,
  deliverAt: true,
  id: true,
  jobId: true,
  replaceIn: true,
};

/**
 * Whether a record to send may have this property. `offset` and `leaderEpoch` are allowed so that
 * consumed records can be sent as they are. A switch is five times as fast as a lookup in `FIELDS`.
 */
function isField(name: string): boolean {
  switch (name) {
    case 'topic':
    case 'key':
    case 'value':
    case 'headers':
    case 'partition':
    case 'timestamp':
    case 'deliverAt':
    case 'id':
    case 'jobId':
    case 'replaceIn':
    case 'offset':
    case 'leaderEpoch':
      return true;
    default:
      return false;
  }
}

/** Validates a record's field names, topic and partition. It runs for every record, so it avoids allocations. */
function checkFields<Key, Value>(input: ProducerRecord<Key, Value>): void {
  if (typeof input !== 'object' || input === null || Array.isArray(input)) {
    throw invalidArgument('a record', 'an object with { topic, key, value }', input);
  }
  for (const name in input) {
    if (isField(name) || !Object.hasOwn(input, name)) continue;
    throw unknownOptionError(
      'a record has no field',
      name,
      Object.keys(FIELDS),
      unknownOptionHint('record', name),
    );
  }
  const { topic, partition } = input;
  if (typeof topic !== 'string' || topic === '')
    throw invalidArgument('topic', 'a non-empty string', topic);
  if (partition !== undefined) checkedInteger('partition', partition, 0, PARTITION_MAX);
}

/** A class may have a getter `id` for its own purposes. Earlier releases ignore it, and so does this. */
const ownField = (input: object, name: 'id' | 'jobId' | 'replaceIn'): unknown =>
  Object.prototype.propertyIsEnumerable.call(input, name) ? Reflect.get(input, name) : undefined;

function idOf(input: object): string | undefined {
  const id = ownField(input, 'id');
  return id === undefined ? undefined : checkedRecordId('id', id);
}

function jobOf(input: object): { readonly jobId: string; readonly replaceIn: string } | undefined {
  const [jobId, queue] = [ownField(input, 'jobId'), ownField(input, 'replaceIn')];
  if (jobId === undefined && queue === undefined) return undefined;
  if (jobId === undefined || ownField(input, 'id') !== undefined) {
    const message =
      jobId === undefined
        ? '"replaceIn" needs the "jobId" of the job to replace'
        : 'a record cannot have both "id" and "jobId"; the "jobId" alone makes it safe to send again';
    throw new RelevoError('INVALID_ARGUMENT', message);
  }
  if (queue !== undefined && (typeof queue !== 'string' || queue === ''))
    throw invalidArgument('replaceIn', "the name of the queue, which is its workers' group", queue);
  return { jobId: checkedRecordId('jobId', jobId), replaceIn: queue ?? '' };
}

export function checkedRecordId(name: 'id' | 'jobId', id: unknown): string {
  const text = typeof id === 'bigint' || Number.isSafeInteger(id) ? String(id) : id;
  if (typeof text !== 'string' || text === '' || text.length > RECORD_ID_LENGTH_MAX)
    throw invalidArgument(
      name,
      `a string of 1 to ${RECORD_ID_LENGTH_MAX} characters, or a whole number below 2^53`,
      id,
    );
  return checkedText(text, name);
}

function field<Data>(
  serializer: Serializer<Data, unknown>,
  data: Data,
  what: string,
): RecordFieldInput {
  let out: unknown;
  try {
    out = serializer.serialize(data);
  } catch (error) {
    if (error instanceof RelevoError) throw error;
    throw new RelevoError(
      'SERIALIZATION_FAILED',
      `cannot serialize the ${what}: ${errorMessageOf(error)}`,
      {
        cause: error,
      },
    );
  }
  if (typeof out === 'string') return checkedText(out, what);
  if (out instanceof Uint8Array || out === null) return out;
  if (out === undefined)
    throw new RelevoError(
      'SERIALIZATION_FAILED',
      `the serializer of the ${what} has returned undefined, not a string, bytes or null`,
    );
  throw new RelevoError(
    'SERIALIZATION_FAILED',
    `the ${what} is of type ${typeof out}, not a string or bytes; set a serializer in the producer options, such as { ${what}: serializers.json() }`,
  );
}

/** Rejects text with half of a surrogate pair, which UTF-8 encoding would silently turn into U+FFFD. */
function checkedText(text: string, what: string): string {
  if (!/\p{Surrogate}/u.test(text)) return text;
  const message = `the ${what} has half of a surrogate pair, which has no UTF-8 bytes`;
  throw new RelevoError('SERIALIZATION_FAILED', message);
}

function withDeliverAt(
  headers: readonly HeaderInput[],
  deliverAt: Date | number,
  timestamp: number,
): readonly HeaderInput[] {
  const ms = typeof deliverAt === 'object' ? Number(deliverAt) : deliverAt;
  if (!Number.isFinite(ms) || ms < 0 || ms > timestamp + JOB_DELAY_MAX_MS) {
    throw invalidArgument(
      'deliverAt',
      "a Date or ms since 1970, at most 30 days after the record's timestamp",
      deliverAt,
    );
  }
  const mistake = mistakenDeliverAtText('deliverAt', ms);
  if (mistake !== undefined) throw new RelevoError('INVALID_ARGUMENT', mistake);
  const others = headers.filter(([name]) => name !== DELIVER_AT_HEADER);
  return [...others, [DELIVER_AT_HEADER, utf8Encode(String(Math.ceil(ms)))]];
}

export function headerInputs(headers: RecordHeaders): readonly HeaderInput[] {
  // The entries of a Map are not properties, so they would be ignored silently.
  if (!isList(headers) && Object.prototype.toString.call(headers) !== '[object Object]') {
    throw invalidArgument('headers', 'an object or a list of [name, value]', headers);
  }
  const entries = isList(headers) ? headers : Object.entries(headers);
  return entries.map((entry): HeaderInput => {
    if (!Array.isArray(entry) || entry.length !== 2 || typeof entry[0] !== 'string') {
      throw invalidArgument('a header', '[name, value]', entry);
    }
    const [name, value] = entry as readonly [string, unknown];
    checkedText(name, 'name of a header');
    if (typeof value === 'string') {
      // Bytes are not checked: they are the form of a stored record's headers, which must stay fit to be passed on.
      const mistake = mistakenHeaderText(name, value);
      if (mistake !== undefined) throw new RelevoError('INVALID_ARGUMENT', mistake);
      return [name, utf8Encode(checkedText(value, `header "${name}"`))];
    }
    if (value === null || value instanceof Uint8Array) return [name, value];
    throw new RelevoError('SERIALIZATION_FAILED', `header "${name}" must be a string or bytes`);
  });
}

const isList = (
  headers: RecordHeaders,
): headers is readonly (readonly [string, string | Uint8Array | null])[] => Array.isArray(headers);
