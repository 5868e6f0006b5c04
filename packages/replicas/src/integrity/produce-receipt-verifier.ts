/**
 * Verifies produce receipts, with which clients check that their records are still stored. Any
 * client can ask for this, so requests run one at a time, with a time limit and a limited read
 * rate.
 */
import { ApiError } from '@relevo/base/errors';
import type { Clock, Timers } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import type { WriteReceiptTokenContent } from '@relevo/record/receipt-token';
import { LocalReplicaReceiptChecker } from './local-replica-receipt-checker.ts';
import type {
  ReceiptVerificationResult,
  LocalReplicaReceiptCheckerDeps,
} from './local-replica-receipt-checker.ts';

/** The most requests to verify receipts that may run or wait at a time. */
const REQUESTS_MAX = 8;
/** Time limit for a request to verify produce receipts. It then returns the results so far. */
const REQUEST_MS = 500;
/** The rate limit for reading records to verify receipts: about 64 MiB/s. */
const BYTES_PER_MS = 64 * 1024;

interface ProduceReceiptVerifierDeps extends Omit<LocalReplicaReceiptCheckerDeps, 'pause'> {
  readonly clock: Clock;
  readonly timers: Timers;
}

export class ProduceReceiptVerifier {
  readonly #deps: ProduceReceiptVerifierDeps;
  #requests = 0;
  #previous: Promise<unknown> = Promise.resolve();

  constructor(deps: ProduceReceiptVerifierDeps) {
    this.#deps = deps;
  }

  /**
   * Compares receipts with the logs, in order, until the request's time is up. Returns at least the
   * first one's finding. Rejects with THROTTLED if too many requests are waiting.
   */
  async check(
    claims: readonly WriteReceiptTokenContent[],
  ): Promise<readonly ReceiptVerificationResult[]> {
    if (this.#requests >= REQUESTS_MAX) {
      const message = `this broker already has ${REQUESTS_MAX} requests to verify receipts: try again shortly`;
      throw new ApiError('THROTTLED', message);
    }
    this.#requests++;
    const findings = this.#previous.then(() => this.#run(claims)).finally(() => this.#requests--);
    this.#previous = Promise.allSettled([findings]);
    return findings;
  }

  async #run(claims: readonly WriteReceiptTokenContent[]): Promise<ReceiptVerificationResult[]> {
    const { clock, timers } = this.#deps;
    const reader = new LocalReplicaReceiptChecker({ ...this.#deps, pause: () => sleep(timers, 0) });
    const endMs = clock.monotonicMs() + REQUEST_MS;
    const findings: ReceiptVerificationResult[] = [];
    let sleptMs = 0;
    for (const claim of claims) {
      findings.push(await reader.find(claim));
      const dueMs = Math.floor(reader.bytes / BYTES_PER_MS) - sleptMs;
      if (dueMs > 0) await sleep(timers, dueMs);
      sleptMs += dueMs;
      if (clock.monotonicMs() >= endMs) break;
    }
    return findings;
  }
}
