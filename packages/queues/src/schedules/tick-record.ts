/** The record that a schedule writes. It is stored as JSON, with its bytes in base64. */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import { SCHEDULE_TICK_HEADERS } from '@relevo/domain/schedules';
import type { RecordToProduce } from '@relevo/services/relay/records';
import { toBase64, fromBase64 } from '@relevo/services/security/passwords';

const RECORD_BYTES_MAX = 16 * 1024;
const HEADERS_MAX = 100;

interface Stored {
  readonly key?: string;
  readonly value?: string;
  readonly headers: readonly { readonly key: string; readonly value?: string }[];
}

/** Returns the stored form of a schedule's record. Throws an ApiError if it is too large or has a reserved header. */
export function storedScheduleRecord({ key, value, headers = [] }: RecordToProduce): string {
  const parts = [key, value, ...headers.flatMap((one) => [utf8Encode(one.key), one.value])];
  const bytes = parts.reduce((sum, part) => sum + (part?.length ?? 0), 0);
  if (bytes > RECORD_BYTES_MAX || headers.length > HEADERS_MAX) {
    const message = `a schedule's record can have ${RECORD_BYTES_MAX} bytes and ${HEADERS_MAX} headers, not ${bytes} and ${headers.length}`;
    throw new ApiError('MESSAGE_TOO_LARGE', message);
  }
  const reserved = headers.find((one) =>
    Object.values<string>(SCHEDULE_TICK_HEADERS).includes(one.key),
  );
  if (reserved !== undefined)
    throw new ApiError(
      'INVALID_REQUEST',
      `the cluster sets the header ${reserved.key}: leave it out`,
    );
  return JSON.stringify({
    key: key && toBase64(key),
    value: value && toBase64(value),
    headers: headers.map((one) => ({ key: one.key, value: one.value && toBase64(one.value) })),
  });
}

export function scheduleTickRecord(
  stored: string,
  schedule: string,
  plannedMs: number,
): RecordToProduce {
  // The cast is safe, because `storedScheduleRecord` has made the text.
  const { key, value, headers } = JSON.parse(stored) as Stored;
  return {
    key: bytesOf(key),
    value: bytesOf(value),
    headers: [
      ...headers.map((one) => ({ key: one.key, value: bytesOf(one.value) })),
      { key: SCHEDULE_TICK_HEADERS.schedule, value: utf8Encode(schedule) },
      { key: SCHEDULE_TICK_HEADERS.time, value: utf8Encode(String(plannedMs)) },
    ],
  };
}

export function isScheduleTick(
  { headers = [] }: RecordToProduce,
  schedule: string,
  plannedMs: number,
): boolean {
  const has = (name: string, text: string): boolean =>
    headers.some(({ key, value }) => key === name && value && utf8Decode(value) === text);
  return (
    has(SCHEDULE_TICK_HEADERS.schedule, schedule) &&
    has(SCHEDULE_TICK_HEADERS.time, String(plannedMs))
  );
}

const bytesOf = (text: string | undefined): Uint8Array | undefined =>
  text === undefined ? undefined : fromBase64(text);
