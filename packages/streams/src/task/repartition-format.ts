/**
 * The values of a repartition topic. Each names the task that wrote it, and that task's watermark. Events have their key
 * and headers in the record. Watermarks alone go to all partitions, so that those without events learn of them.
 *
 *   event        [writer, watermark, timestamp - watermark, partition time - watermark, value]
 *   watermark    [writer, watermark, whether the writer has read all its inputs]
 */
import type { Event } from '../operators/operator.ts';
import { decode, encode } from '../values.ts';

type Message =
  | readonly [
      writer: number,
      watermarkMs: number,
      timestampDelta: number,
      partitionTimeDelta: number,
      value: unknown,
    ]
  | readonly [writer: number, watermarkMs: number, isCaughtUp: boolean];

const WRITERS_MAX = 100_000;

export const encodeEvent = (writer: number, watermarkMs: number, event: Event): string =>
  encode([
    writer,
    watermarkMs,
    event.timestamp - watermarkMs,
    Math.max(0, event.partitionTimeMs - watermarkMs),
    event.value,
  ] satisfies Message);

export const encodeWatermark = (writer: number, watermarkMs: number, isCaughtUp: boolean): string =>
  encode([writer, watermarkMs, isCaughtUp] satisfies Message);

export function decodeMessage(text: string): Message {
  const message = decode(text);
  if (isMessage(message)) return message;
  throw new TypeError(
    'the application has not written this record; only it may write to its repartition topics',
  );
}

const isMessage = (value: unknown): value is Message =>
  Array.isArray(value) &&
  (value.length === 3 || value.length === 5) &&
  Number.isInteger(value[0]) &&
  value[0] >= 0 &&
  value[0] < WRITERS_MAX &&
  Number.isInteger(value[1]);
