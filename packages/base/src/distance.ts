/** Fits the timeouts between nodes to the distance between them. */

/** The first answer on a new connection needs TCP, TLS, HTTP/2 and the cluster's handshake. */
const FIRST_ANSWER_ROUND_TRIPS = 7;

export interface DistanceDeps {
  /** The value of `cluster.round.trip.ms`. Default: 0. */
  readonly roundTripMs?: number;
}

/** Extends a timeout that suits a single site by the time needed to connect to the farthest node. */
export const overDistance = ({ roundTripMs = 0 }: DistanceDeps, timeoutMs: number): number =>
  timeoutMs + FIRST_ANSWER_ROUND_TRIPS * roundTripMs;
