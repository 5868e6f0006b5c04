/** What a task commits with its offset in a repartition topic. */
import { NO_EVENT_TIME } from '../operators/operator.ts';
import { parseEventTimeOffsetMetadata } from './partition-clock.ts';
import { UpstreamTask } from './upstream-queues.ts';

/** The committed metadata. Each array or string has one element for each task that writes the topic. */
interface Stored {
  readonly time?: number;
  /**
   * Each upstream task's watermark, as a difference from the field `time`. If events beyond the
   * committed offset are already processed, this is null and the list is in `lead`. Older releases
   * would process those events twice, so the null is there to make them crash instead.
   */
  readonly ahead?: readonly number[] | null;
  readonly lead?: readonly number[];
  /** For each upstream task, the offset after its last processed event, relative to the committed offset. */
  readonly taken?: readonly number[];
  readonly caughtUp?: string;
  /** Always empty. Without it, an instance of 0.5 would stop merging events by time. */
  readonly legacy?: '';
}

/** Offset metadata longer than this is written without watermarks, to fit in `offset.metadata.max.bytes`. */
const METADATA_LENGTH_MAX = 3_072;

export function encodeUpstreamProgress(
  time: number,
  offset: number,
  writers: readonly UpstreamTask[],
): string {
  const taken = writers.map((writer) => Math.max(0, writer.taken - offset));
  const lead = writers.map(({ timeMs }) => timeMs - time);
  const hasGaps = taken.some((count) => count > 0);
  const needed: Stored = {
    time,
    caughtUp: writers.map(({ isCaughtUp }) => Number(isCaughtUp)).join(''),
    legacy: '',
    ...(hasGaps && { ahead: null, taken }),
  };
  const text = JSON.stringify({ ...needed, ...(hasGaps ? { lead } : { ahead: lead }) });
  return text.length <= METADATA_LENGTH_MAX ? text : JSON.stringify(needed);
}

export function decodeUpstreamProgress(
  metadata: string | undefined,
  offset: number,
  count: number,
): { readonly timeMs: number; readonly writers: UpstreamTask[] } {
  const stored: Stored = parseEventTimeOffsetMetadata(metadata);
  const { time = NO_EVENT_TIME, caughtUp = '' } = stored;
  const writers = Array.from({ length: Math.max(count, caughtUp.length) }, (_, index) => {
    const writer = new UpstreamTask(time + ((stored.ahead ?? stored.lead)?.[index] ?? 0));
    writer.from = writer.taken = offset + (stored.taken?.[index] ?? 0);
    writer.isCaughtUp = caughtUp[index] === '1';
    return writer;
  });
  return { timeMs: time, writers };
}
