/**
 * The values of a repartition topic. Each names the task that wrote it, and that task's watermark. Events have their key
 * and headers in the record. Watermarks alone go to all partitions, so that those without events learn of them.
 *
 *   event        writer,watermark,timestamp - watermark,partition time - watermark,=value
 *   watermark    writer,watermark,1 if the writer has read all its inputs and else 0,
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
const [COMMA, MINUS, ZERO] = [0x2c, 0x2d, 0x30];

export const encodeEvent = (writer: number, watermarkMs: number, event: Event): string =>
  `${writer},${watermarkMs},${event.timestamp - watermarkMs},${Math.max(0, event.partitionTimeMs - watermarkMs)},=${encode(event.value)}`;

export const encodeWatermark = (writer: number, watermarkMs: number, isCaughtUp: boolean): string =>
  `${writer},${watermarkMs},${Number(isCaughtUp)},`;

export function decodeMessage(text: string): Message {
  const cursor = { text, at: 0 };
  const writer = nextInteger(cursor);
  const watermarkMs = nextInteger(cursor);
  const third = nextInteger(cursor);
  if (writer < 0 || writer >= WRITERS_MAX) throw foreign();
  if (cursor.at === text.length) return [writer, watermarkMs, third === 1];
  const partitionTimeDelta = nextInteger(cursor);
  if (text[cursor.at] !== '=') throw foreign();
  return [writer, watermarkMs, third, partitionTimeDelta, decode(text.slice(cursor.at + 1))];
}

/** Also reads the comma after it. */
function nextInteger(cursor: { readonly text: string; at: number }): number {
  const { text } = cursor;
  const isNegative = text.charCodeAt(cursor.at) === MINUS;
  let at = cursor.at + Number(isNegative);
  let value = 0;
  do {
    const digit = text.charCodeAt(at++) - ZERO;
    value = value * 10 + digit;
    if (!(digit >= 0 && digit <= 9 && value <= Number.MAX_SAFE_INTEGER)) throw foreign();
  } while (text.charCodeAt(at) !== COMMA);
  cursor.at = at + 1;
  return isNegative ? -value : value;
}

const foreign = (): TypeError =>
  new TypeError(
    'the application has not written this record; only it may write to its repartition topics',
  );
