/**
 * Flow control for a queue worker. A "source" is one topic at one leader, and its "credit" is the
 * number of jobs that it may send to the worker.
 *
 * The worker's demand is divided, round-robin, among the highest-priority sources that may have
 * jobs. An empty ("drained") source gets credit for the whole demand, so that it can send a new job
 * without a round trip. If several do so at once, the worker gives the surplus jobs back.
 */

export interface LeaderJobCreditState {
  /** 0 is the highest priority. */
  readonly rank: number;
  /** How many more jobs the leader may send. It is negative if the worker revoked credit that was already used. */
  credit: number;
  /** The part of `credit` that the leader has not been told yet. */
  unsent: number;
  /** Whether the leader was asked for jobs but has none, or is slow to answer. */
  isDrained: boolean;
  /** The position in the round-robin. Of sources with equal priority, the one with the lowest `turn` is asked next. */
  turn: number;
  /** When this leader was last asked for jobs, or last delivered some. */
  askedMs: number;
}

export interface JobDemand {
  /** Jobs that could be started now. */
  readonly free: number;
  /** How many jobs to fetch in advance, in addition to those that the worker can start now. */
  readonly prefetch: number;
}

/** Decides how many jobs each leader may send per topic. `buffered` counts jobs received but not yet started. */
export function planJobCredit(
  sources: readonly LeaderJobCreditState[],
  { free, prefetch }: JobDemand,
  buffered: number,
  nowMs: number,
): void {
  const wanted = free + prefetch;
  let next: LeaderJobCreditState | undefined;
  let lastTurn = 0;
  for (const source of sources) {
    lastTurn = Math.max(lastTurn, source.turn);
    if (source.isDrained) continue;
    if (next === undefined || (source.rank - next.rank || source.turn - next.turn) < 0)
      next = source;
  }
  let expected = buffered;
  for (const source of sources) {
    if (wanted === 0 || source.rank > (next?.rank ?? Infinity)) {
      if (source.credit > 0) setCredit(source, 0);
      // Without credit, this leader will not tell us when new jobs arrive. So stop treating it as
      // empty.
      source.isDrained = false;
    } else if (!source.isDrained) expected += Math.max(0, source.credit);
    else if (source.credit * 2 < wanted || source.credit > wanted * 2) setCredit(source, wanted);
  }
  // Ask for more only when half of the prefetched jobs are used, to need fewer messages.
  if (next === undefined || expected >= wanted || expected > free + prefetch / 2) return;
  if (next.credit <= 0) next.askedMs = nowMs;
  next.turn = lastTurn + 1;
  setCredit(next, Math.max(0, next.credit) + wanted - expected);
}

function setCredit(source: LeaderJobCreditState, credit: number): void {
  source.unsent += credit - source.credit;
  source.credit = credit;
}
