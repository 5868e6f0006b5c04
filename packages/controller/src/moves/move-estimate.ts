/** Estimates how long partition reassignments will take, before they have started. */
import type { BrokerId } from '@relevo/base/ids';

/**
 * The rate at which a broker is assumed to copy replicas while it also serves clients.
 * Reassignments adapt their rate to client latency, so the true rate is known only once they run.
 */
const ASSUMED_BYTES_PER_SECOND = 50 * 2 ** 20;
/**
 * The fixed time in each estimate of a reassignment's duration. Even for an empty partition, a few
 * entries must be committed to the metadata log.
 */
const START_MS = 1000;

export interface PlannedReplicaCopy {
  /** The replicas before the reassignment. The first is assumed to be the leader. */
  readonly from: readonly BrokerId[];
  readonly to: readonly BrokerId[];
  /** The bytes to copy, summed over the new replicas. */
  readonly bytes: number;
}

/**
 * Estimates how long the moves take, from the broker that sends or receives the most.
 * `bytesPerSecond` is their shared rate limit, or 0 for none.
 */
export function estimateReassignmentsMs(
  moves: Iterable<PlannedReplicaCopy>,
  bytesPerSecond = 0,
): number {
  const byBroker = new Map<BrokerId | undefined, number>();
  const add = (id: BrokerId | undefined, bytes: number): void =>
    void byBroker.set(id, (byBroker.get(id) ?? 0) + bytes);
  let total = 0;
  for (const { from, to, bytes } of moves) {
    const targets = to.filter((id) => !from.includes(id));
    total += bytes;
    add(from[0], bytes);
    for (const id of targets) add(id, bytes / targets.length);
  }
  if (byBroker.size === 0) return 0;
  const busiest = Math.max(...byBroker.values()) / ASSUMED_BYTES_PER_SECOND;
  const limited = bytesPerSecond > 0 ? total / bytesPerSecond : 0;
  return START_MS + Math.round(1000 * Math.max(busiest, limited));
}
