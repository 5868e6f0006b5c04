/**
 * The timeouts of `relevo doctor`, in ms. Addresses are probed in parallel, so one that never
 * answers delays the run by about 5 s. On a slow network, all timeouts are extended.
 */
import { performance } from 'node:perf_hooks';

export const DNS_TIMEOUT_MS = 2000;
export const TCP_CONNECT_TIMEOUT_MS = 1500;
/** The timeout of one gRPC call. */
export const DOCTOR_RPC_TIMEOUT_MS = 2000;
/** The time limit for finding out what listens on a port that is not Relevo's. */
export const IDENTIFY_SERVICE_TIMEOUT_MS = 3000;
/** The time limit for all clock and round-trip samples of one broker. */
export const CLOCK_SAMPLING_TIMEOUT_MS = 2000;
/** How long the doctor reads partitions with a single in-sync replica, to uncover corrupt records. */
export const SOLE_REPLICA_READ_TIMEOUT_MS = 1000;
/** The time limit for the first answer from a port that speaks TLS or HTTP/2. */
export const DOCTOR_FIRST_RPC_TIMEOUT_MS = 11_000;
export const DOCTOR_RUN_TIMEOUT_MS = 12_000;
/** On a slow network, the doctor's overall deadline is extended by this multiple of the measured connect time. */
const CONNECTIONS_IN_A_ROW = 8;

/** How many times each broker's clock and round-trip time are measured. */
export const CLOCK_SAMPLES = 6;
export const DOCTOR_EXTRA_PROBE_CONNECTIONS = 3;
/** At most this many IP addresses of one name are tried. */
export const IPS_PER_HOST_MAX = 8;

export class DoctorRunDeadline {
  readonly #endMs: number;
  #connectMs = 0;

  constructor(limitMs: number) {
    this.#endMs = performance.now() + limitMs;
  }

  /** Records how long connecting took. If it was slow, all later timeouts are extended by that time. */
  noteConnectTime(tookMs: number): void {
    if (tookMs > DOCTOR_RPC_TIMEOUT_MS / 2)
      this.#connectMs = Math.max(this.#connectMs, Math.ceil(tookMs));
  }

  /** Returns a step's timeout: `wantedMs` plus extra time on a slow link, capped by the deadline of the whole run. */
  timeoutFor(wantedMs: number): number {
    const endMs = this.#endMs + CONNECTIONS_IN_A_ROW * this.#connectMs;
    return Math.max(1, Math.min(wantedMs + this.#connectMs, endMs - performance.now()));
  }
}
