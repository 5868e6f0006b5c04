/** Lengthens the timeouts between nodes for clusters with a high network round-trip time. */

/** How many round trips a new connection needs for TCP, TLS, authentication and its first request. */
const FIRST_ANSWER_ROUND_TRIPS = 7;

export interface RoundTripTimeDeps {
  /** The value of `cluster.round.trip.ms`. Default: 0. */
  readonly roundTripMs?: number;
}

/** Adds to a timeout the network time that is needed to open a connection to the farthest node. */
export const timeoutPlusConnectLatency = (
  { roundTripMs = 0 }: RoundTripTimeDeps,
  timeoutMs: number,
): number => timeoutMs + FIRST_ANSWER_ROUND_TRIPS * roundTripMs;
