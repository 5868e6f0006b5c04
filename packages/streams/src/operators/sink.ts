/** Writes events to a topic. They keep their order, also if a serializer returns promises for only some of them. */
import type { Topic } from '@relevo/client';
import { encodeRecordWithPlaceholderSchemaIds, headerInputs } from '@relevo/client/internal';
import type { RecordInfo, SinkOptions, WithoutSerializers } from '../api.ts';
import { copyIfBytes } from '../copy.ts';
import { checkedSerializerOutput, serializeOutput } from '../output-format.ts';
import { withKeyMarkedAsTransformed } from '../typed-topics.ts';
import { checkedEventTime, checkedRow, isThenable } from '../values.ts';
import { requireNonThenable } from './operator.ts';
import type { StreamOperatorFactory, StreamEvent, EventHandler } from './operator.ts';
import { OrderedAsyncCalls } from './ordered-calls.ts';

export type AnySinkOptions = SinkOptions<unknown, string | null>;
export type TypedSinkOptions = WithoutSerializers<AnySinkOptions> & { readonly key?: EventHandler };

const SERIALIZING_MAX = 64;

export function sinkOperator(topic: string, options: AnySinkOptions): StreamOperatorFactory {
  const { key: keys, value: values } = options;
  const keyOf = ({ key }: StreamEvent): unknown =>
    key === null || keys === undefined ? key : owned(keys.serialize(key));
  const valueOf = (event: StreamEvent): unknown => {
    const value = outputOf(event.key, event);
    if (value === null) return null;
    return values === undefined ? serializeOutput(value) : owned(values.serialize(value));
  };
  return (context) => {
    const calls = new OrderedAsyncCalls(context, SERIALIZING_MAX);
    const write = (record: Omit<RecordInfo, 'key'>, key: unknown, value: unknown): void =>
      context.task.write(
        topic,
        checkedSerializerOutput(key),
        checkedSerializerOutput(value),
        record,
      );
    return {
      onEvent(event) {
        const record = recordOf(event, options, context.task.wallMs);
        const key = keyOf(event);
        const value = isThenable(key) ? key.then(() => valueOf(event)) : valueOf(event);
        if (calls.isEmpty && !isThenable(value)) return write(record, key, value);
        const running = { call: 'serialize', origin: event.origin } as const;
        context.task.calls.add(running);
        void calls
          .add(event, Promise.all([key, value]), (both) => write(record, ...both))
          .then(() => context.task.calls.delete(running));
      },
    };
  };
}

/** Writes to a topic from `defineTopic`. A failure to register its schemas fails the commit, bypassing `onError`. */
export const typedSinkOperator =
  (
    topic: Topic,
    options: TypedSinkOptions,
    keySources: readonly (Topic | undefined)[],
  ): StreamOperatorFactory =>
  ({ task }) => ({
    onEvent(event) {
      const { timestamp, headers } = recordOf(event, options, task.wallMs);
      const key = options.key ? requireNonThenable(options.key(event.value, event)) : event.key;
      const read = withKeyMarkedAsTransformed(event, key, topic, keySources);
      const record = encodeRecordWithPlaceholderSchemaIds(
        topic,
        { key, value: outputOf(key, event), headers },
        read,
      );
      task.write(
        topic.name,
        copyIfBytes(record.key),
        copyIfBytes(record.value),
        { timestamp, headers: record.headers },
        record,
      );
    },
  });

/** The value to write. Only a record without a key may lack one, because it deletes nothing. */
const outputOf = (key: unknown, { value }: StreamEvent): NonNullable<unknown> | null =>
  (key === null || key === undefined ? value : checkedRow(value)) ?? null;

/** Takes over what a serializer returns, now or through a promise. */
const owned = (data: unknown): unknown =>
  isThenable(data) ? Promise.resolve(data).then(copyIfBytes) : copyIfBytes(data);

function recordOf(
  event: StreamEvent,
  { headers, timestamp }: WithoutSerializers<AnySinkOptions>,
  nowMs: number,
): Omit<RecordInfo, 'key'> {
  if (headers === undefined && timestamp === undefined) return event;
  return {
    timestamp: timestamp
      ? checkedEventTime(requireNonThenable(timestamp(event.value, event)), event.timestamp, nowMs)
      : event.timestamp,
    headers: headerInputs(
      typeof headers === 'function'
        ? requireNonThenable(headers(event.value, event))
        : (headers ?? event.headers),
    ).map(([name, data]) => [name, copyIfBytes(data)]),
  };
}
