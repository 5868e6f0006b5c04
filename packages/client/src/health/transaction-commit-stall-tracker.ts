/** Tracks since when a reader has been trying to commit, across its failed transactions. */
import type { Clock } from '@relevo/base/ports';
import { withClusterWaitProblem } from './activity.ts';
import type { OperationStall } from './activity.ts';
import type { RawClientHealth } from './health.ts';

/** After a failed transaction, a reader has this long to read its records again and repeat it. */
const REPEAT_MS = 5_000;

export class TransactionCommitStallTracker {
  readonly #clock: Clock;
  #wait: OperationStall | undefined;
  #failedMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  began(): void {
    const why = 'the cluster has not committed its transaction';
    this.#wait ??= { sinceMs: this.#clock.monotonicMs(), why };
  }

  /** `why` replaces the reason that is reported. */
  failed(why?: string): void {
    this.#failedMs = this.#clock.monotonicMs();
    if (this.#wait !== undefined && why !== undefined) this.#wait = { ...this.#wait, why };
  }

  succeeded(): void {
    this.#wait = undefined;
    this.#failedMs = -Infinity;
  }

  /** There is nothing to commit. Right after a failure, that only means that the records are not read again yet. */
  skipped(): void {
    if (this.#clock.monotonicMs() - this.#failedMs >= REPEAT_MS) this.#wait = undefined;
  }

  addTo(activity: RawClientHealth): RawClientHealth {
    return withClusterWaitProblem(activity, this.#wait, this.#clock);
  }
}
