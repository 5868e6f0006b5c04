/**
 * Time limits of the doctor in ms. Brokers are examined in parallel, so a run takes as long as its slowest
 * address: about 2 s if one never answers, and never longer than RUN_MS.
 */
import { performance } from 'node:perf_hooks';

export const RESOLVE_MS = 2000;
export const CONNECT_MS = 1500;
/** One call. */
export const CALL_MS = 2000;
/** To find out what listens on a port that is not Relevo's. */
export const RECOGNISE_MS = 1000;
/** For all samples of one broker. */
export const SAMPLING_MS = 2000;
/** For reading the records that only one broker has. */
export const READING_MS = 1000;
export const RUN_MS = 12_000;

/** Samples of each broker's clock and round trip. */
export const SAMPLES = 6;
export const FURTHER_CONNECTIONS = 3;
/** At most this many IP addresses of one name are tried. */
export const IPS_MAX = 8;

export class Deadline {
  readonly #endMs: number;

  constructor(limitMs: number) {
    this.#endMs = performance.now() + limitMs;
  }

  /** `wantedMs`, or the remaining time if that is shorter; at least 1. */
  left(wantedMs: number): number {
    return Math.max(1, Math.min(wantedMs, this.#endMs - performance.now()));
  }
}
