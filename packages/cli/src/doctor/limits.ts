/**
 * Time limits of the doctor in ms. Brokers are examined in parallel, so a run takes as long as its slowest
 * address: about 5 s if one never answers, and never longer than RUN_MS. On a slow link they all grow.
 */
import { performance } from 'node:perf_hooks';

export const RESOLVE_MS = 2000;
export const CONNECT_MS = 1500;
/** The timeout of one gRPC call. */
export const CALL_MS = 2000;
/** The time limit for finding out what listens on a port that is not Relevo's. */
export const RECOGNISE_MS = 3000;
/** The time limit for all clock and round-trip samples of one broker. */
export const SAMPLING_MS = 2000;
/** The time limit for reading the records that only one broker has. */
export const READING_MS = 1000;
/** The time limit for the first answer from a port that speaks TLS or HTTP/2. */
export const FIRST_CALL_MS = 11_000;
export const RUN_MS = 12_000;
/** On a slow link, the deadline of a run is extended by the time that this many new connections take. */
const CONNECTIONS_IN_A_ROW = 8;

/** Samples of each broker's clock and round trip. */
export const SAMPLES = 6;
export const FURTHER_CONNECTIONS = 3;
/** At most this many IP addresses of one name are tried. */
export const IPS_MAX = 8;

export class Deadline {
  readonly #endMs: number;
  #connectMs = 0;

  constructor(limitMs: number) {
    this.#endMs = performance.now() + limitMs;
  }

  /** Notes how long a new connection took to answer. If it was slow, each later step gets that much extra. */
  connectedIn(tookMs: number): void {
    if (tookMs > CALL_MS / 2) this.#connectMs = Math.max(this.#connectMs, Math.ceil(tookMs));
  }

  /** Returns a step's timeout: `wantedMs` plus extra time on a slow link, capped by the deadline of the whole run. */
  left(wantedMs: number): number {
    const endMs = this.#endMs + CONNECTIONS_IN_A_ROW * this.#connectMs;
    return Math.max(1, Math.min(wantedMs + this.#connectMs, endMs - performance.now()));
  }
}
