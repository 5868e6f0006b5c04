/** What a task commits with its offset in a repartition topic. */
import { NO_TIME } from '../operators/operator.ts';
import { parseMetadata } from './partition-clock.ts';
import { Writer } from './writer-queues.ts';

/** The committed metadata. Each array or string has one element for each task that writes the topic. */
interface Stored {
  readonly time?: number;
  /**
   * Each upstream task's watermark, minus `time`. If events beyond the committed offset were
   * already processed, the list is in `lead` and this is null. The null makes older releases fail,
   * which would otherwise process those events twice.
   */
  readonly ahead?: readonly number[] | null;
  readonly lead?: readonly number[];
  /** How far beyond the committed offset each writer's events have been processed. */
  readonly taken?: readonly number[];
  readonly caughtUp?: string;
  /** A `1` for each writer on an older release that does not merge by time. Those releases omit this field. */
  readonly legacy?: string;
}

/** Fits the default `offset.metadata.max.bytes`, with room for store names. Longer metadata omits the watermarks. */
const METADATA_LENGTH_MAX = 3_072;
/** The most writers that are merged by time, so that the list `taken` always fits into an offset's metadata. */
export const MERGED_WRITERS_MAX = 256;

export function encodeWriters(time: number, offset: number, writers: readonly Writer[]): string {
  const flags = (name: 'isCaughtUp' | 'isLegacy'): string =>
    writers.map((writer) => Number(writer[name])).join('');
  const taken = writers.map((writer) => Math.max(0, writer.taken - offset));
  const lead = writers.map(({ timeMs }) => timeMs - time);
  const hasGaps = taken.some((count) => count > 0);
  const needed: Stored = {
    time,
    caughtUp: flags('isCaughtUp'),
    legacy: writers.some(({ isLegacy }) => isLegacy) ? flags('isLegacy') : '',
    ...(hasGaps && { ahead: null, taken }),
  };
  const text = JSON.stringify({ ...needed, ...(hasGaps ? { lead } : { ahead: lead }) });
  return text.length <= METADATA_LENGTH_MAX ? text : JSON.stringify(needed);
}

export function decodeWriters(
  metadata: string | undefined,
  offset: number,
  count: number,
): { readonly timeMs: number; readonly writers: Writer[] } {
  const stored: Stored = parseMetadata(metadata);
  const { time = NO_TIME, caughtUp = '', legacy = '1'.repeat(caughtUp.length) } = stored;
  const writers = Array.from({ length: Math.max(count, caughtUp.length) }, (_, index) => {
    const writer = new Writer(time + ((stored.ahead ?? stored.lead)?.[index] ?? 0));
    writer.from = writer.taken = offset + (stored.taken?.[index] ?? 0);
    writer.isCaughtUp = caughtUp[index] === '1';
    writer.isLegacy = legacy[index] === '1';
    return writer;
  });
  return { timeMs: time, writers };
}
