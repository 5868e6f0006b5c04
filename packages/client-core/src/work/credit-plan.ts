/**
 * Decides where a worker asks for jobs. A source is one topic at one leader.
 *
 * Sources that may have jobs share the worker's need, so that it does not get more than it wants. Only those of the
 * highest priority are asked, and they take turns. A drained source keeps credit for the whole demand, so that a new job
 * arrives without a round trip. If several of these deliver at once, the worker gives the surplus back.
 */

export interface Source {
  /** 0 is the highest priority. */
  readonly rank: number;
  /** Jobs that the leader may still send. Negative if jobs crossed a message that took credit back. */
  credit: number;
  /** The part of `credit` that the leader has not been told yet. */
  unsent: number;
  /** The leader has credit but no jobs, or is slow to answer. */
  isDrained: boolean;
  /** The source with the lowest turn is asked next. */
  turn: number;
  /** When it was asked, or last delivered jobs. */
  askedMs: number;
}

export interface Demand {
  /** Jobs that could be started now. */
  readonly free: number;
  /** Further jobs to keep ready. */
  readonly prefetch: number;
}

/** Changes the credit of the sources. `buffered`: jobs that have arrived and are not started. */
export function planCredit(
  sources: readonly Source[],
  { free, prefetch }: Demand,
  buffered: number,
  nowMs: number,
): void {
  const wanted = free + prefetch;
  let next: Source | undefined;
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
      // Without credit, the leader does not report new jobs.
      source.isDrained = false;
    } else if (!source.isDrained) expected += Math.max(0, source.credit);
    else if (source.credit * 2 < wanted || source.credit > wanted * 2) setCredit(source, wanted);
  }
  // Half of the prefetch is used up first, so that one message asks for several jobs.
  if (next === undefined || expected >= wanted || expected > free + prefetch / 2) return;
  if (next.credit <= 0) next.askedMs = nowMs;
  next.turn = lastTurn + 1;
  setCredit(next, Math.max(0, next.credit) + wanted - expected);
}

function setCredit(source: Source, credit: number): void {
  source.unsent += credit - source.credit;
  source.credit = credit;
}
