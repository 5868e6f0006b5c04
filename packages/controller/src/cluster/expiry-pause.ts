/**
 * Pauses deletion by age after a gap of more than a day since the cluster last ran. Nobody can tell
 * whether the cluster was stopped for that long, or all its clocks are wrong.
 *
 *     state    event                              next
 *     running  a gap                              paused, held at the time before the gap
 *     paused   a gap                              the same; the gap is noted
 *     paused   its time is over                   running
 *     paused   its time is over, a gap was noted  paused from that gap's end, held where the last pause began
 *     paused   the clock is before its beginning  as if the cluster had last run at the held time
 *
 * The fourth row lets a cluster that runs for an hour each week delete, with a delay of one week.
 */
import type { ExpiryPause } from '@relevo/base/expiry-clock';
import type { ControllerDecision, RecordClusterRunningCommand, EmptyAnswer } from '../commands.ts';
import type { ClusterImage } from '../image.ts';
import type { ClusterLastRunRecord } from '../parts/expiry.ts';

/** A longer time without a sign of life is a gap. */
export const DOWNTIME_GAP_MS: number = 24 * 3_600_000;
/** How often the time is recorded. A gap can seem this much longer than it was. */
const RENEWAL_MS = 10 * 60_000;

export interface ClusterLastAliveState {
  readonly wallMs: number;
  /** How long a pause lasts: `backup.restore.pause.ms`. */
  readonly pauseMs: number;
}

/**
 * Returns the pause that applies. A gap counts before it is recorded, so that no broker deletes
 * ahead of the controller. A recorded pause lasts until its end is recorded.
 */
export function expiryPauseAfterDowntimeOf(
  last: ClusterLastRunRecord,
  { wallMs, pauseMs }: ClusterLastAliveState,
): ExpiryPause | undefined {
  if (pauseMs === 0) return undefined;
  if (last.pausedMs !== 0) return { heldMs: last.heldMs, untilMs: last.pausedMs + pauseMs };
  return wallMs - last.ranMs > DOWNTIME_GAP_MS ? { heldMs: last.ranMs, untilMs: 0 } : undefined;
}

/** Returns the state of a cluster that runs at `wallMs`. That is `last` itself if there is nothing to record. */
export function nextClusterLastAliveState(
  last: ClusterLastRunRecord | undefined,
  time: ClusterLastAliveState,
): ClusterLastRunRecord {
  const { wallMs, pauseMs } = time;
  if (last === undefined) return runningAt(wallMs);
  const isBack = wallMs < last.pausedMs;
  const from = isBack ? runningAt(last.heldMs) : last;
  const { ranMs } = from;
  let { heldMs, pausedMs, resumedMs } = from;
  if (wallMs < resumedMs) resumedMs = pausedMs;
  if (wallMs - ranMs > DOWNTIME_GAP_MS) {
    resumedMs = wallMs;
    if (pausedMs === 0) [heldMs, pausedMs] = [ranMs, wallMs];
  }
  const isOver = (): boolean => pausedMs !== 0 && wallMs >= pausedMs + pauseMs;
  if (isOver()) [heldMs, pausedMs] = [pausedMs, resumedMs];
  if (isOver()) return runningAt(wallMs);
  const isRecent = wallMs >= last.ranMs && wallMs - last.ranMs < RENEWAL_MS;
  if (isRecent && pausedMs === last.pausedMs) return last;
  return { kind: 'lastRun', ranMs: wallMs, heldMs, pausedMs, resumedMs };
}

export function decideNoteClusterRunning(
  image: ClusterImage,
  command: RecordClusterRunningCommand,
): ControllerDecision<EmptyAnswer> {
  const next = nextClusterLastAliveState(image.lastRun, command);
  return { records: next === image.lastRun ? [] : [next], atomic: true, response: {} };
}

const runningAt = (ranMs: number): ClusterLastRunRecord => ({
  kind: 'lastRun',
  ranMs,
  heldMs: 0,
  pausedMs: 0,
  resumedMs: 0,
});
