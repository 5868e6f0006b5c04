/**
 * Commits a transaction while handlers process further records. Handlers may block the event loop
 * until the transaction times out. It is then retried with the same output records while handlers
 * are paused, so the input records need not be processed again.
 */
import type { InjectableIoPorts, TimerHandle } from '@relevo/base/ports';
import type {
  TransactionRunRequest,
  TransactionRunner,
} from '../transactions/transaction-runner.ts';

/** If handlers block the event loop for this fraction of the transaction timeout, they pause until the commit. */
const STARVED_PART = 1 / 4;
const CHECKS_PER_TIMEOUT = 50;
/** Once handlers have delayed a commit by blocking the event loop, they pause during this many later commits. */
const PROTECTED_COMMITS = 100;
/** The most attempts per transaction. Many are needed, as each handler that blocks the event loop can fail one. */
const ATTEMPTS_MAX = 100;

export class BackgroundTransactionCommitter {
  readonly #timeoutMs: number;
  readonly #ports: Pick<InjectableIoPorts, 'clock' | 'timers'>;
  #running: PromiseWithResolvers<void> | undefined;
  #timer: TimerHandle | undefined;
  #checkDueMs = 0;
  /** How long the event loop was blocked during the current attempt: the sum of the check timer's delays. */
  #blockedMs = 0;
  #protectedLeft = 0;

  constructor(timeoutMs: number, ports: Pick<InjectableIoPorts, 'clock' | 'timers'>) {
    this.#timeoutMs = timeoutMs;
    this.#ports = ports;
  }

  /** If handlers must pause until the running transaction ends, returns a promise for that. Otherwise undefined. */
  handlerPause(): Promise<void> | undefined {
    if (this.#running === undefined) return undefined;
    return this.#protectedLeft > 0 || this.#isStarved ? this.#running.promise : undefined;
  }

  /** Runs one transaction at a time. Its `work` must add the same records in each attempt. */
  async run(transactor: TransactionRunner, request: TransactionRunRequest<void>): Promise<void> {
    const running = Promise.withResolvers<void>();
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
