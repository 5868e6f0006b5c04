/** Deserializes the key and value of an input record. It is synchronous, unless the user's deserializer is async. */
import type { Buffer } from 'node:buffer';
import { readJson } from '@relevo/client/internal';
import type { ValuesBeforeAndAfterTransform } from '@relevo/client/internal';
import type { RecordInfo, StreamSourceOptions } from './api.ts';
import { rememberClassInstanceBytes } from './codec.ts';
import type { TaskContext } from './operators/operator.ts';
import { decodeUtf8Key } from './record-text.ts';
import type { TopicPartition } from '@relevo/client';
import { checkedRow, isThenable, recordKeyToText } from './values.ts';

type Serializers = Pick<StreamSourceOptions<unknown>, 'key' | 'value'>;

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
): DeserializedFields | Promise<DeserializedFields> {
  const key = record.key && (keys ? keys.deserialize(record.key) : decodeUtf8Key(record.key));
  return keys && isThenable(key)
    ? Promise.resolve(key).then((awaited) =>
        withValue(recordKeyToText(awaited), record.value, values),
      )
    : withValue(keys ? recordKeyToText(key) : (key as string | null), record.value, values);
}

/** Deserializes the records of one partition for a task, which cannot await. */
export class PartitionDeserializer {
  readonly #serializers: Serializers;
  readonly #task: TaskContext;
  /** The outcomes of async deserializer calls, by record offset. An entry is undefined while its call is running. */
  readonly #calls = new Map<number, (() => DeserializedFields) | undefined>();

  constructor(serializers: Serializers, task: TaskContext) {
    this.#serializers = serializers;
    this.#task = task;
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
    const fields = deserialize(record, this.#serializers);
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
): DeserializedFields | Promise<DeserializedFields> {
  if (bytes === null || values === undefined) return { key, value: bytes && readJson(bytes) };
  const value = checkedRow(values.deserialize(bytes));
  if (isThenable(value))
    return Promise.resolve(value).then((awaited) => ({ key, value: checkedRow(awaited) }));
  rememberClassInstanceBytes(value, bytes);
  return { key, value };
}
