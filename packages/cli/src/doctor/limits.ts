/**
 * Time limits of the doctor in ms. Brokers are examined in parallel, so a run takes as long as its slowest
 * address: about 5 s if one never answers, and never longer than RUN_MS. On a slow link they all grow.
 */
import { performance } from 'node:perf_hooks';

export const RESOLVE_MS = 2000;
export const CONNECT_MS = 1500;
/** One call. */
export const CALL_MS = 2000;
/** To find out what listens on a port that is not Relevo's. */
export const RECOGNISE_MS = 3000;
/** For all samples of one broker. */
export const SAMPLING_MS = 2000;
/** For reading the records that only one broker has. */
export const READING_MS = 1000;
/** For the first answer from a port that speaks TLS or HTTP/2. */
export const FIRST_CALL_MS = 11_000;
export const RUN_MS = 12_000;
/** A run takes at most as long as this many new connections, one after the other. */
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

  /** A new connection took this long until its first answer. Each step may need that time too. */
  connectedIn(tookMs: number): void {
    if (tookMs > CALL_MS / 2) this.#connectMs = Math.max(this.#connectMs, Math.ceil(tookMs));
  }

  /** `wantedMs` and the time that the link needs, or the remaining time if that is shorter; at least 1. */
  left(wantedMs: number): number {
    const endMs = this.#endMs + CONNECTIONS_IN_A_ROW * this.#connectMs;
    return Math.max(1, Math.min(wantedMs + this.#connectMs, endMs - performance.now()));
  }
}
