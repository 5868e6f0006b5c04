/**
 * Decides up to which time a leader vouches for the jobs of one holder (invariant S8). The worker
 * stops them three quarters of a grace period after that time, and a new leader waits a whole grace
 * period before it hands out their keys. So with order per key, a leader never vouches for a time at
 * which its successor may have begun that wait:
 *
 *   - It stays behind while it may have missed an election.
 *   - When a share partition stops serving, its running jobs become orphans, and the time stands
 *     still. A worker that hears of the new leader claims them there. After a while, the leader says
 *     that the orphans are lost, and vouches for the worker's other jobs again.
 *
 * All times that a leader vouches for are on the worker's clock.
 */
import type { CancelledJob } from '@relevo/client-core/work/leader-messages';
import type { ShareMember } from '@relevo/node/peers/calls/queues';
import type { QueueWorkerServiceDeps } from './queue-stream.ts';

/** A worker has this fraction of the grace period to hear of the new leader of its orphans. */
const ORPHAN_PART = 1 / 3;

type KeyOrderedWorkerLeaseDeps = Pick<QueueWorkerServiceDeps, 'clock' | 'partitions' | 'shares'>;

interface Orphan {
  readonly job: CancelledJob;
  /** The latest time that the leader may vouch for until it has called the job lost. */
  readonly limitMs: number;
  /** When to call the job lost, on this broker's clock. */
  readonly dueMs: number;
}

const NONE: readonly CancelledJob[] = [];

export class KeyOrderedWorkerLease {
  readonly #holder: ShareMember;
  readonly #graceMs: number;
  readonly #deps: KeyOrderedWorkerLeaseDeps;
  /** Oldest first. */
  readonly #orphans: Orphan[] = [];
  /** The latest time for which this broker has found that no successor had begun to wait. */
  #sureMs = 0;

  constructor(holder: ShareMember, graceMs: number, deps: KeyOrderedWorkerLeaseDeps) {
    this.#holder = holder;
    this.#graceMs = graceMs;
    this.#deps = deps;
  }

  orphaned(job: CancelledJob): void {
    const dueMs = this.#deps.clock.monotonicMs() + this.#graceMs * ORPHAN_PART;
    this.#orphans.push({ job, limitMs: this.#sureMs, dueMs });
  }

  /** Removes and returns the orphans whose time is over. The next message to the worker must list them. */
  takeExpiredOrphans(): readonly CancelledJob[] {
    if (this.#orphans.length === 0) return NONE;
    const { clock, shares } = this.#deps;
    const nowMs = clock.monotonicMs();
    const count = this.#orphans.findLastIndex(({ dueMs }) => dueMs <= nowMs) + 1;
    // If this broker leads in the new epoch too, the worker may have the job from it again.
    return this.#orphans
      .splice(0, count)
      .flatMap(({ job }) => (shares.holds(this.#holder, job) ? [] : job));
  }

  /** Returns the time to vouch for in a queue with order per key. `workerMs` is the present. */
  until(workerMs: number): number {
    const { partitions, shares } = this.#deps;
    if (partitions.hasLease())
      this.#sureMs = Math.max(this.#sureMs, Math.floor(workerMs - shares.doubtMs()));
    return this.#orphans[0]?.limitMs ?? this.#sureMs;
  }
}
