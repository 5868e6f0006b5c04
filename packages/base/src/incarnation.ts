/**
 * An incarnation identifies one run of a broker process: a counter that grows at each restart, and
 * a random id. The data directory stores the latest ones. If a client or node knows a recent
 * incarnation that the directory lacks, the directory was restored from an old copy.
 */
import type { Uuid } from './ids.ts';

/** Identifies one run of a broker: a start counter and a random id, such as `12.QmFzZTY0dXJs…`. */
export type Incarnation = string & { readonly __brand: 'Incarnation' };

const SHAPE = /^([1-9]\d{0,14})\.([A-Za-z0-9_-]{22})$/;

export const makeIncarnation = (number: number, id: Uuid): Incarnation =>
  `${number}.${id}` as Incarnation;

/** Validates the id of a broker run, `<number>.<22-character id>`. Throws a RangeError if it is malformed. */
export function parseIncarnation(text: string): Incarnation {
  if (!SHAPE.test(text))
    throw new RangeError(
      `"${text}" is not a valid incarnation: expected <number>.<22-character id>`,
    );
  return text as Incarnation;
}

/** Returns the start counter in the id of a broker run (12 for `12.QmFz…`), or undefined for other formats. */
export function incarnationNumber(incarnation: string): number | undefined {
  const number = SHAPE.exec(incarnation)?.[1];
  return number === undefined ? undefined : Number(number);
}

/**
 * Whether a data directory was restored from an old copy. `incarnations` are the recent broker runs
 * that the directory has recorded, oldest first. It is an old copy if it lacks `known`, a run that
 * someone else has seen, unless that run is older than the whole list.
 */
export function isRestoredFromOldCopy(incarnations: readonly string[], known: string): boolean {
  const number = incarnationNumber(known);
  const oldest = incarnations[0] === undefined ? 1 : incarnationNumber(incarnations[0]);
  if (number === undefined || incarnations.includes(known)) return false;
  return number >= (oldest ?? 1);
}

/** Builds `DIRECTORY_ID/INCARNATION`, by which clients identify one run of a broker on one data directory. */
export const brokerRunId = (directoryId: string, incarnation: string): string =>
  incarnationNumber(incarnation) === undefined ? '' : `${directoryId}/${incarnation}`;

/**
 * Takes the ids (`DIRECTORY_ID/INCARNATION`) of two runs of a broker process, and returns the more
 * recent one. Runs on different data directories cannot be compared, so `told` wins then.
 */
export function laterBrokerRunId(seen: string, told: string): string {
  const [directoryId = '', incarnation = ''] = told.split('/');
  const seenNumber = incarnationNumber(incarnationOfDirectory(seen, directoryId)) ?? 0;
  return (incarnationNumber(incarnation) ?? 0) > seenNumber ? told : seen;
}

/** Returns the INCARNATION for `directoryId` from space-separated `DIRECTORY_ID/INCARNATION` pairs, or ''. */
export function incarnationOfDirectory(starts: string, directoryId: string): string {
  const start = starts.split(' ').find((one) => one.startsWith(`${directoryId}/`));
  return start?.slice(directoryId.length + 1) ?? '';
}
