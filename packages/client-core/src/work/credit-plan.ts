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
  /** How many jobs the leader may still send. Negative if jobs were in transit when the worker lowered it. */
  credit: number;
  /** The part of `credit` that the leader has not been told yet. */
  unsent: number;
  /** Whether the leader was asked for jobs but has none, or is slow to answer. */
  isDrained: boolean;
  /** The round-robin position: among sources of equal priority, the lowest is asked for jobs next. */
  turn: number;
  /** When this leader was last asked for jobs, or last delivered some. */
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
      // A leader that is not asked for jobs does not report new ones, so assume that it has some.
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

function setCredit(source: Source, credit: number): void {
  source.unsent += credit - source.credit;
  source.credit = credit;
}
