/**
 * Tracks the queue workers that hold job locks on this leader. A worker keeps its locks for a while
 * after its stream has broken, so that it can reconnect.
 */
import { ApiError } from '@relevo/base/errors';
import type { TimerHandle } from '@relevo/base/ports';
import type { CancelledJob } from '@relevo/client-core/work/leader-messages';
import { MEMBER_STREAM_IDLE_MS } from '@relevo/groups/member-stream';
import type { ShareMember } from '@relevo/node/peers/calls/queues';
import type { QueueWorkerServiceDeps } from './queue-stream.ts';
import { KeyOrderedWorkerLease } from './key-ordered-worker-lease.ts';

/**
 * The most disconnected workers that get a timer to release their jobs. The jobs of further workers
 * are released only when their locks expire.
 */
const AWAY_MAX = 20_000;

/** The stream of a worker that holds locks. */
interface Call {
  readonly group: string | undefined;
  fail(error: ApiError): void;
  cancelled(job: CancelledJob): void;
  wake(lockMs: number): unknown;
}

export class JobLockHolders {
  readonly graceMs: number;
  readonly #deps: QueueWorkerServiceDeps;
  readonly #connected = new Map<string, Call>();
  readonly #disconnected = new Map<string, TimerHandle>();
  /** For each holder that is connected or may resume. */
  readonly #keyOrderGuarantees = new Map<string, KeyOrderedWorkerLease>();
  /** The monotonic time when a worker first connected while this broker had a lease. */
  #firstServedMs: number | undefined;

  constructor(graceMs: number, deps: QueueWorkerServiceDeps) {
    this.graceMs = graceMs;
    this.#deps = deps;
    deps.shares.watchLocks({
      cancelled: (holder, job) => this.#connected.get(keyOf(holder))?.cancelled(job),
      orphaned: (holder, job) => this.#keyOrderGuarantees.get(keyOf(holder))?.orphaned(job),
    });
  }

  /**
   * Registers the stream of a share group member that may hold record locks, and ends the member's
   * earlier stream. Throws INVALID_RECORD_STATE if the member wants to resume, but its locks were
   * already released.
   */
  connect(holder: ShareMember, call: Call, resumes: boolean): KeyOrderedWorkerLease {
    const key = keyOf(holder);
    const earlier = this.#connected.get(key);
    if (this.#deps.partitions.hasLease()) this.#firstServedMs ??= this.#deps.clock.monotonicMs();
    if (resumes && earlier === undefined && !this.#disconnected.has(key))
      throw this.#refusalOf(holder);
    this.#disconnected.get(key)?.cancel();
    this.#disconnected.delete(key);
    this.#connected.set(key, call);
    earlier?.fail(
      new ApiError(
        'INVALID_REQUEST',
        `"${holder.member}" has opened another stream: use one per holder`,
      ),
    );
    const known = resumes ? this.#keyOrderGuarantees.get(key) : undefined;
    const vouching = known ?? new KeyOrderedWorkerLease(holder, this.graceMs, this.#deps);
    this.#keyOrderGuarantees.set(key, vouching);
    return vouching;
  }

  /**
   * Starts the grace period after which the holder's jobs are released. `silentMs` is the time
   * since the worker's last message.
   */
  disconnect(holder: ShareMember, call: Call, silentMs: number): void {
    const key = keyOf(holder);
    if (this.#connected.get(key) !== call) return;
    this.#connected.delete(key);
    if (this.#disconnected.size >= AWAY_MAX) return void this.#keyOrderGuarantees.delete(key);
    const { queueSettings, timers } = this.#deps;
    // If the worker was silent for long, the connection may have timed out although the worker is
    // only busy. Then keep its jobs locked for the full lock duration.
    const lockMs =
      silentMs < MEMBER_STREAM_IDLE_MS ? 0 : queueSettings.of(holder.group).recordLockDurationMs;
    this.#disconnected.set(
      key,
      timers.after(Math.max(this.graceMs, lockMs), () => this.release(holder)),
    );
  }

  /** Asks each resting worker of a queue whether it is still there. */
  probeIdleWorkers(group: string, lockMs: number): void {
    for (const call of this.#connected.values()) if (call.group === group) call.wake(lockMs);
  }

  release(holder: ShareMember): void {
    this.#connected.delete(keyOf(holder));
    this.#disconnected.delete(keyOf(holder));
    this.#keyOrderGuarantees.delete(keyOf(holder));
    this.#deps.shares.releaseAll(holder);
  }

  close(): void {
    for (const timer of this.#disconnected.values()) timer.cancel();
    this.#disconnected.clear();
  }

  /**
   * The error for an unknown holder that wants to resume. A restarted broker knows no holders, and
   * a worker may reach it before the worker has heard of the new leader epoch. A final refusal would
   * make it drop the jobs that it is about to claim. So it may retry during this broker's first grace
   * period, in which no holder's own grace period can have ended here.
   */
  #refusalOf({ member, canClaim }: ShareMember): ApiError {
    const { partitions, clock } = this.#deps;
    if (this.#firstServedMs === undefined || !partitions.hasLease())
      return new ApiError('LEADER_NOT_AVAILABLE', 'this broker does not serve now: retry shortly');
    if (canClaim === true && clock.monotonicMs() - this.#firstServedMs < this.graceMs) {
      const message = 'this broker has restarted: claim the jobs at their current leaders';
      return new ApiError('LEADER_NOT_AVAILABLE', message);
    }
    const message = `the jobs of "${member}" were released: the worker was away for too long, or the broker has restarted`;
    return new ApiError('INVALID_RECORD_STATE', message);
  }
}

const keyOf = ({ group, member }: ShareMember): string => JSON.stringify([group, member]);
