/**
 * The record values of a repartition topic. `writer` is the number of the task that wrote the record.
 * An announcement has no event: it goes to all partitions, to tell them that task's watermark.
 *
 *   event           writer,watermark,timestamp - watermark,partition time - watermark,=value
 *   announcement    writer,watermark,progress,
 *
 * `progress` is 1 if the task has read all its input, or else the event time it has reached, or 0.
 * A zero before `writer` marks an event's timestamp as an outlier. Announcements always have it:
 * without it, an instance of 0.5 would stop merging events by time.
 */
import { NO_EVENT_TIME } from '../operators/operator.ts';
import type { StreamEvent } from '../operators/operator.ts';
import { decodeStoredValue, encodeStoredValue } from '../values.ts';

export interface RepartitionEventMessage extends Pick<
  StreamEvent,
  'timestamp' | 'partitionTimeMs'
> {
  readonly kind: 'event';
  readonly writer: number;
  readonly watermarkMs: number;
  readonly isAhead: boolean;
  readonly valueAt: number;
}

export interface WatermarkAnnouncement {
  readonly kind: 'announcement';
  readonly writer: number;
  readonly watermarkMs: number;
  /** The event time up to which the upstream task has read its inputs, or Infinity if it has read them all. */
  readonly reachedMs: number;
}

const WRITERS_MAX = 100_000;
const [COMMA, MINUS, ZERO] = [0x2c, 0x2d, 0x30];

export const encodeRepartitionEvent = (
  writer: number,
  watermarkMs: number,
  event: StreamEvent,
  isAhead: boolean,
): string =>
  `${isAhead ? '0' : ''}${writer},${watermarkMs},${event.timestamp - watermarkMs},${Math.max(0, event.partitionTimeMs - watermarkMs)},=${encodeStoredValue(event.value)}`;

export const encodeWatermarkAnnouncement = (
  writer: number,
  watermarkMs: number,
  reachedMs: number,
): string =>
  `0${writer},${watermarkMs},${reachedMs === Infinity ? 1 : reachedMs > 1 ? reachedMs : 0},`;

/** Parses a value of a repartition topic. Returns undefined if it is neither an event nor an announcement. */
export function decodeRepartitionMessage(
  text: string,
): RepartitionEventMessage | WatermarkAnnouncement | undefined {
  const cursor = { text, at: 0 };
  const hasFlag = text.charCodeAt(0) === ZERO && text.charCodeAt(1) !== COMMA;
  const writer = nextInteger(cursor);
  const watermarkMs = nextInteger(cursor);
  const third = nextInteger(cursor);
  if (Number.isNaN(third) || writer < 0 || writer >= WRITERS_MAX) return undefined;
  if (cursor.at === text.length) {
    const reachedMs = third === 1 ? Infinity : third || NO_EVENT_TIME;
    return { kind: 'announcement', writer, watermarkMs, reachedMs };
  }
  const partitionTimeMs = watermarkMs + nextInteger(cursor);
  if (Number.isNaN(partitionTimeMs) || text[cursor.at] !== '=') return undefined;
  return {
    kind: 'event',
    writer,
    watermarkMs,
    timestamp: watermarkMs + third,
    partitionTimeMs,
    isAhead: hasFlag,
    valueAt: cursor.at + 1,
  };
}

export const decodeRepartitionValue = (
  text: string,
  { valueAt }: RepartitionEventMessage,
): unknown => decodeStoredValue(text.slice(valueAt));

export const foreignRepartitionRecordError = (): TypeError =>
  new TypeError(
    'the application has not written this record; only it may write to its repartition topics',
  );

/** Reads an integer and the comma after it. On malformed text, it returns NaN and does not move the cursor. */
function nextInteger(cursor: { readonly text: string; at: number }): number {
  const { text } = cursor;
  const isNegative = text.charCodeAt(cursor.at) === MINUS;
  let at = cursor.at + Number(isNegative);
  let value = 0;
  do {
    const digit = text.charCodeAt(at++) - ZERO;
    value = value * 10 + digit;
    if (!(digit >= 0 && digit <= 9 && value <= Number.MAX_SAFE_INTEGER)) return NaN;
  } while (text.charCodeAt(at) !== COMMA);
  cursor.at = at + 1;
  return isNegative ? -value : value;
}
