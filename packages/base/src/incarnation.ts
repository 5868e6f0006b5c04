/**
 * An incarnation is one start of a broker on a data directory: a number, one higher at each start,
 * and a random id. The directory lists its latest ones. If somebody remembers an incarnation that
 * the directory should list but does not, the directory is an old copy.
 */
import type { Uuid } from './ids.ts';

/** `12.QmFzZTY0dXJs…`: the 12th start. */
export type Incarnation = string & { readonly __brand: 'Incarnation' };

const SHAPE = /^([1-9]\d{0,14})\.([A-Za-z0-9_-]{22})$/;

export const makeIncarnation = (number: number, id: Uuid): Incarnation =>
  `${number}.${id}` as Incarnation;

/** Throws a RangeError for any other text. */
export function parseIncarnation(text: string): Incarnation {
  if (!SHAPE.test(text))
    throw new RangeError(
      `"${text}" is not a valid incarnation: expected <number>.<22-character id>`,
    );
  return text as Incarnation;
}

/** Undefined if the text is not an incarnation, for example one written by an older version. */
export function numberOfStart(incarnation: string): number | undefined {
  const number = SHAPE.exec(incarnation)?.[1];
  return number === undefined ? undefined : Number(number);
}

/**
 * True if the directory with these incarnations (oldest first) is an old copy, because `known` is
 * missing. A `known` that is older than the whole list proves nothing.
 */
export function isOlderCopy(incarnations: readonly string[], known: string): boolean {
  const number = numberOfStart(known);
  const oldest = incarnations[0] === undefined ? 1 : numberOfStart(incarnations[0]);
  if (number === undefined || incarnations.includes(known)) return false;
  return number >= (oldest ?? 1);
}

/** Formats a broker start for clients. It includes the directory id, because a new disk counts from 1 again. */
export const startOf = (directoryId: string, incarnation: string): string =>
  numberOfStart(incarnation) === undefined ? '' : `${directoryId}/${incarnation}`;

/** Picks the broker start that a client should remember. For one directory, it never goes back to an earlier one. */
export function laterStart(seen: string, told: string): string {
  const [directoryId = '', incarnation = ''] = told.split('/');
  const seenNumber = numberOfStart(incarnationAmong(seen, directoryId)) ?? 0;
  return (numberOfStart(incarnation) ?? 0) > seenNumber ? told : seen;
}

/** Finds a directory's incarnation in a space-separated list of broker starts; empty if there is none. */
export function incarnationAmong(starts: string, directoryId: string): string {
  const start = starts.split(' ').find((one) => one.startsWith(`${directoryId}/`));
  return start?.slice(directoryId.length + 1) ?? '';
}
