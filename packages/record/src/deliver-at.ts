/** Reads and checks the header `relevo-deliver-at`. */
import { utf8Encode } from '@relevo/base/bytes';
import { DELIVER_AT_AHEAD_MAX_MS, DELIVER_AT_HEADER } from '@relevo/domain/queue-headers';

export const DELIVER_AT_HEADER_NAME_BYTES: Uint8Array = utf8Encode(DELIVER_AT_HEADER);
const DIGIT_ZERO = 0x30;

/**
 * Parses the header `relevo-deliver-at` as ms since 1970. Returns 0 if it is empty, and NaN unless
 * it is all digits.
 */
export function readDeliverAt(value: Uint8Array | null): number {
  let ms = 0;
  for (const byte of value ?? []) {
    if (byte < DIGIT_ZERO || byte > DIGIT_ZERO + 9) return NaN;
    ms = ms * 10 + byte - DIGIT_ZERO;
  }
  return ms;
}

/** Returns why a producer may not send this header value at the time `wallMs`, or undefined if it may. */
export function validateDeliverAtHeader(
  value: Uint8Array | null,
  wallMs: number,
): string | undefined {
  const ms = readDeliverAt(value);
  if (ms <= wallMs + DELIVER_AT_AHEAD_MAX_MS) return undefined;
  const problem = Number.isNaN(ms) ? 'is not a whole decimal number' : `is too late (${ms})`;
  return `the header ${DELIVER_AT_HEADER} ${problem}: use ms since 1970 as text, at most 30 days ahead`;
}
