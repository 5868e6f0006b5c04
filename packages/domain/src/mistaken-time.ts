/** Recognizes numbers that were given in the wrong place or unit: a time as an offset, and a delay or seconds as a time. */
import { utf8Decode } from '@relevo/base/bytes';
import { DELIVER_AT_HEADER } from './queue-headers.ts';

const PAST_MS = 5 * 366 * 86_400_000;
/** Allows for a clock that is ahead, and for a local time that was taken for UTC. */
const AHEAD_MS = 86_400_000;

/**
 * Returns the time in ms that `offset` probably stands for: the number is past the end of the log, and is also a time of
 * the last five years, in seconds or milliseconds. Undefined if it is a plausible offset. For several partitions,
 * `logEnd` is the highest of their ends.
 */
export function timeMistakenForOffsetMs(
  offset: number,
  logEnd: number,
  nowMs: number,
): number | undefined {
  if (offset <= logEnd) return undefined;
  return [offset, offset * 1000].find((ms) => ms >= nowMs - PAST_MS && ms <= nowMs + AHEAD_MS);
}

/**
 * Whether a record's timestamp is probably in seconds: as such it lies between 2001 and next year, but as ms it is in
 * January 1970. Smaller numbers, which tests like to use, pass.
 */
export const isTimestampInSeconds = (timestamp: number, nowMs: number): boolean =>
  timestamp >= 1e9 && timestamp * 1000 <= nowMs + 366 * AHEAD_MS;

/** Says why a timestamp in seconds is refused. `literally` says how to write that time of January 1970. */
export const timestampInSecondsText = (timestamp: number, literally = 'give a Date'): string =>
  `timestamp ${timestamp} looks like seconds, but timestamps are in milliseconds: ` +
  `write ${timestamp * 1000}; for a time in January 1970, ${literally}`;

/** As ms since 1970, this is in 1973. No job is meant to be due before. */
const EARLY_MS = 1e11;

/**
 * Says why a job's delivery time is refused, if it is probably a delay, or a time in seconds. `what` names the option or
 * header. 0 means "at once".
 */
export function mistakenDeliverAtText(what: string, ms: number): string | undefined {
  if (!(ms > 0 && ms < EARLY_MS)) return undefined;
  // A delay of three weeks has the size of today's time in seconds, but is a round number.
  const advice =
    ms >= 1e9 && ms % 3_600_000 !== 0
      ? `seconds: use milliseconds since 1970, here ${ms * 1000}`
      : `a delay: use milliseconds since 1970, such as the time now + ${ms}`;
  return `${what} is ${ms}, which looks like ${advice}; for a job that is due at once, leave it out`;
}

/** Like `mistakenDeliverAtText`, for any header of a new record. */
export function mistakenHeaderText(
  name: string,
  value: string | Uint8Array | null | undefined,
): string | undefined {
  if (name !== DELIVER_AT_HEADER || !value) return undefined;
  const text = typeof value === 'string' ? value : utf8Decode(value);
  return mistakenDeliverAtText(`the header ${name}`, Number(text));
}
