/** Deserializes the key and value of an input record. It is synchronous, unless the user's deserializer is async. */
import type { Buffer } from 'node:buffer';
import type { ValuesBeforeAndAfterTransform } from '@relevo/client/internal';
import type { RecordInfo, StreamSourceOptions } from './api.ts';
import { rememberClassInstanceBytes } from './codec.ts';
import { jsonParseLosesDigits } from './large-integers.ts';
import type { TaskContext } from './operators/operator.ts';
import { decodeUtf8WithoutBom, decodeUtf8 } from './record-text.ts';
import type { TopicPartition } from '@relevo/client';
import { isThenable, recordKeyToText } from './values.ts';

type Serializers = Pick<StreamSourceOptions<unknown>, 'key' | 'value'>;
type Warn = (event: string) => void;

export interface RecordBytes {
  readonly offset: number;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers: RecordInfo['headers'];
}

export interface DeserializedFields {
  readonly key: string | null;
  readonly value: unknown;
  readonly read?: ValuesBeforeAndAfterTransform | undefined;
}

export function deserialize(
  record: RecordBytes,
  { key: keys, value: values }: Serializers,
  warn: Warn,
): DeserializedFields | Promise<DeserializedFields> {
  const key = record.key && (keys ? keys.deserialize(record.key) : decodeUtf8(record.key, 'key'));
  return keys && isThenable(key)
    ? Promise.resolve(key).then((awaited) =>
        withValue(recordKeyToText(awaited), record.value, values, warn),
      )
    : withValue(keys ? recordKeyToText(key) : (key as string | null), record.value, values, warn);
}

/** Deserializes the records of one partition for a task, which cannot await. */
export class PartitionDeserializer {
  readonly #serializers: Serializers;
  readonly #task: TaskContext;
  readonly #warn: Warn;
  /** The outcomes of async deserializer calls, by record offset. An entry is undefined while its call is running. */
  readonly #calls = new Map<number, (() => DeserializedFields) | undefined>();

  constructor(serializers: Serializers, task: TaskContext, warn: Warn) {
    this.#serializers = serializers;
    this.#task = task;
    this.#warn = warn;
  }

  /** Deserializes a record, or throws. After `pending` (an async serializer), call it again when the task is woken. */
  deserializeFields(record: RecordBytes & TopicPartition): DeserializedFields | 'pending' {
    const { offset } = record;
    if (this.#calls.size > 0 && this.#calls.has(offset)) {
      const outcome = this.#calls.get(offset);
      if (outcome === undefined) return 'pending';
      this.#calls.delete(offset);
      return outcome();
    }
    const fields = deserialize(record, this.#serializers, this.#warn);
    if (!(fields instanceof Promise)) return fields;
    void this.#await(record, fields);
    return 'pending';
  }

  async #await(
    origin: RecordBytes & TopicPartition,
    call: Promise<DeserializedFields>,
  ): Promise<void> {
    const { offset } = origin;
    const running = { call: 'deserialize', origin } as const;
    this.#task.calls.add(running);
    this.#calls.set(offset, undefined);
    this.#task.inFlight(1, 0);
    try {
      const fields = await call;
      this.#calls.set(offset, () => fields);
    } catch (error) {
      this.#calls.set(offset, () => {
        throw error;
      });
    }
    this.#task.calls.delete(running);
    this.#task.inFlight(-1, 0);
  }
}

function withValue(
  key: string | null,
  bytes: Buffer | null,
  values: Serializers['value'],
  warn: Warn,
): DeserializedFields | Promise<DeserializedFields> {
  if (bytes === null || values === undefined) return { key, value: bytes && jsonIn(bytes, warn) };
  const value = values.deserialize(bytes) ?? null;
  if (isThenable(value))
    return Promise.resolve(value).then((awaited) => ({ key, value: awaited ?? null }));
  rememberClassInstanceBytes(value, bytes);
  return { key, value };
}

function jsonIn(bytes: Buffer, warn: Warn): unknown {
  const text = decodeUtf8WithoutBom(bytes);
  const value: unknown = JSON.parse(text);
  if (jsonParseLosesDigits(text))
    warn('large integers are rounded; give the source and its outputs { value: bigintJson() }');
  return value;
}
