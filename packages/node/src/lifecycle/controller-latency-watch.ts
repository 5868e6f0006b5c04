/**
 * Warns once if the network latency between nodes is much higher than `cluster.round.trip.ms`. It
 * is estimated from the time that the controller takes to confirm a heartbeat: one round trip to
 * the controller, a wait for the next Raft heartbeat, and one round trip between the controllers.
 */
import type { RoundTripTimeDeps } from '@relevo/base/connect-latency';
import {
  overloadAdjustedTimeoutMs,
  type OverloadTimeoutScalerDeps,
} from '@relevo/base/overload-timeout-scaler';
import type { InjectableIoPorts } from '@relevo/base/ports';

/**
 * How long every heartbeat must be confirmed late before the node warns that round trips exceed
 * `cluster.round.trip.ms`. Load delays only some heartbeats, while network distance delays all.
 */
const LATE_FOR_MS = 10_000;
/** How many heartbeats in a row must get slow replies before the node warns of high network latency. */
const LATE_COUNT_MIN = 20;
/**
 * The processing time that the nodes may add to a heartbeat's confirmation before it counts as
 * late.
 */
const SLACK_MS = 20;

/**
 * Returns a function to call with the time that each heartbeat took to be confirmed. It warns once
 * if the times stay longer than `cluster.round.trip.ms` allows for.
 */
export function watchControllerLatency(
  deps: RoundTripTimeDeps & OverloadTimeoutScalerDeps & Pick<InjectableIoPorts, 'clock' | 'logger'>,
  quorumHeartbeatMs: number,
): (tookMs: number) => void {
  const { clock, logger, roundTripMs = 0 } = deps;
  let late: { readonly sinceMs: number; fastestMs: number; count: number } | undefined;
  let hasWarned = false;
  return (tookMs) => {
    if (
      hasWarned ||
      tookMs <= 2 * roundTripMs + overloadAdjustedTimeoutMs(deps, quorumHeartbeatMs + SLACK_MS)
    ) {
      late = undefined;
      return;
    }
    late ??= { sinceMs: clock.monotonicMs(), fastestMs: tookMs, count: 0 };
    late.fastestMs = Math.min(late.fastestMs, tookMs);
    if (++late.count < LATE_COUNT_MIN || clock.monotonicMs() - late.sinceMs < LATE_FOR_MS) return;
    hasWarned = true;
    logger.warn('heartbeats take longer than cluster.round.trip.ms allows for', {
      fastestMs: Math.round(late.fastestMs),
      roundTripMs,
      do: 'set it on every node to the longest round trip between two nodes; if they are close together, check the load of the controllers',
    });
  };
}
