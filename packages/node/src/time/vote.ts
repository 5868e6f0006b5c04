/**
 * Decides the cluster's time from the nodes' clocks. README.md has the rules. Each time here is an
 * *origin*: the date at which this node's monotonic clock was zero. So times that were read at
 * different moments can be compared.
 */

/** Two clocks agree if they differ by no more than this. */
export const CLOCK_TOLERANCE_MS = 10_000;
/** With fewer nodes, a majority cannot outvote anybody. */
export const CLOCK_VOTE_NODES_MIN = 3;

export interface ClockReading {
  readonly nodeId: number;
  /** The clock of the node's machine. */
  readonly hostOriginMs: number;
  /** The time that the node uses, if a majority has confirmed it at some point. */
  readonly confirmedOriginMs: number | undefined;
}

export const clocksAgree = (aMs: number, bMs: number): boolean =>
  Math.abs(aMs - bMs) <= CLOCK_TOLERANCE_MS;

/**
 * Returns the time of a majority of `nodeCount` nodes, or undefined if no majority agrees. If the
 * `own` clock is part of a majority, that is the time.
 */
export function majorityTime(
  own: ClockReading,
  others: readonly ClockReading[],
  nodeCount: number,
): number | undefined {
  if (nodeCount < CLOCK_VOTE_NODES_MIN) return undefined;
  const origins = [own, ...others].map(({ hostOriginMs }) => hostOriginMs).sort((a, b) => a - b);
  const majorities = origins
    .map((firstMs) => origins.filter((ms) => ms >= firstMs && clocksAgree(ms, firstMs)))
    .filter((group) => group.length > nodeCount / 2);
  if (majorities.some((group) => group.includes(own.hostOriginMs))) return own.hostOriginMs;
  const [group = []] = majorities;
  return group[Math.floor(group.length / 2)];
}

/**
 * Returns a time that a majority has confirmed earlier, and that some machine's clock still shows.
 * It keeps a wrong clock outvoted while nodes are down.
 */
export function lastMajorityConfirmedTime(
  own: ClockReading,
  others: readonly ClockReading[],
): number | undefined {
  const all = [own, ...others];
  for (const { confirmedOriginMs } of all) {
    if (confirmedOriginMs === undefined) continue;
    const witness = all.find(({ hostOriginMs }) => clocksAgree(hostOriginMs, confirmedOriginMs));
    if (witness !== undefined) return witness.hostOriginMs;
  }
  return undefined;
}
