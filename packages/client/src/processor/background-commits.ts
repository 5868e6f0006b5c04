/**
 * Commits a processor's or stream application's transaction while its handlers process further
 * records. If they block the event loop until the transaction times out, it is retried with the
 * same outputs while handlers are paused. That avoids processing its records again.
 */
import type { Ports, TimerHandle } from '@relevo/base/ports';
import type { TransactionRequest, Transactor } from '../transactions/transactor.ts';
import { deferred } from '../waiting.ts';
import type { Deferred } from '../waiting.ts';

/** Handlers are paused once they have blocked the event loop for this fraction of a transaction's timeout. */
const STARVED_PART = 1 / 4;
const CHECKS_PER_TIMEOUT = 50;
/** After handlers have delayed a commit by blocking the event loop, they are paused during this many further ones. */
const PROTECTED_COMMITS = 100;
/** The attempts per transaction. Each running handler can time one attempt out by blocking the event loop. */
const ATTEMPTS_MAX = 100;

export class BackgroundCommits {
  readonly #timeoutMs: number;
  readonly #ports: Pick<Ports, 'clock' | 'timers'>;
  #running: Deferred<void> | undefined;
  #timer: TimerHandle | undefined;
  #checkDueMs = 0;
  /** How long the event loop was blocked during the current attempt: the sum of the check timer's delays. */
  #blockedMs = 0;
  #protectedLeft = 0;

  constructor(timeoutMs: number, ports: Pick<Ports, 'clock' | 'timers'>) {
    this.#timeoutMs = timeoutMs;
    this.#ports = ports;
  }

  /** If handlers must pause until the running transaction ends, returns a promise for that. Otherwise undefined. */
  urgent(): Promise<void> | undefined {
    if (this.#running === undefined) return undefined;
    return this.#protectedLeft > 0 || this.#isStarved ? this.#running.promise : undefined;
  }

  /** Runs one transaction at a time. Its `work` must add the same records in each attempt. */
  async run(transactor: Transactor, request: TransactionRequest<void>): Promise<void> {
    const running = deferred<void>();
    this.#running = running;
    this.#watch(0);
    const mayRepeat = (): boolean => {
      // Retry only if the transaction commits offsets. That commit is how brokers detect, and
      // fence, a member that has lost its partitions in the meantime.
      if (!this.#isStarved || request.offsets?.isEmpty !== false) return false;
      this.#protectedLeft = PROTECTED_COMMITS;
      this.#watch(0);
      return true;
    };
    try {
      await transactor.run({ ...request, attempts: ATTEMPTS_MAX, mayRepeat });
    } finally {
      this.#timer?.cancel();
      this.#protectedLeft = this.#isStarved
        ? PROTECTED_COMMITS
        : Math.max(0, this.#protectedLeft - 1);
      this.#running = undefined;
      running.resolve();
    }
  }

  get #isStarved(): boolean {
    return this.#blockedUntilNowMs > STARVED_PART * this.#timeoutMs;
  }

  get #blockedUntilNowMs(): number {
    return this.#blockedMs + Math.max(0, this.#ports.clock.monotonicMs() - this.#checkDueMs);
  }

  #watch(blockedMs: number): void {
    const intervalMs = this.#timeoutMs / CHECKS_PER_TIMEOUT;
    this.#blockedMs = blockedMs;
    this.#checkDueMs = this.#ports.clock.monotonicMs() + intervalMs;
    this.#timer?.cancel();
    this.#timer = this.#ports.timers.after(intervalMs, () => this.#watch(this.#blockedUntilNowMs));
  }
}
