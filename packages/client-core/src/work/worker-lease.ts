/**
 * Decides when a worker gives up on a silent leader. The lease counts from the last time that the
 * leader has vouched for, and only the leader can renew it.
 *
 * A leader only answers, so its silence proves nothing while the worker's event loop is blocked.
 * After a block, the lease therefore does not end before a heartbeat has gone unanswered. Another
 * block can come at any point, so that takes three more turns of the loop:
 *
 *   sent --a turn: it has left--> waiting --time for an answer--> due --time to read it--> unanswered
 */

/** How long a leader is assumed to keep a disconnected worker's locks, until it reports the real value. */
const ASSUMED_GRACE_MS = 3_000;
/**
 * The leader keeps a disconnected worker's job locks for a grace period. The worker drops its jobs
 * once the leader has been silent for this fraction of that period, so before others can get them.
 */
const LEASE_PART = 0.75;
/** After a block, the leader has this fraction of the grace period to answer a heartbeat, or until the end of the next block. */
const ANSWER_PART = 0.5;
/** An answer that arrived during a block gets this long to be read. `Timers.soon` may run before it. */
const READ_MS = 20;

interface Heartbeat {
  readonly sentMs: number;
  state: 'sent' | 'waiting' | 'due' | 'unanswered';
  /** When the heartbeat had surely left this process. */
  leftMs: number;
  /** When the time for an answer was over. */
  dueMs: number;
}

export class WorkerLease {
  /** How long the leader keeps the locks of a disconnected worker. */
  graceMs: number = ASSUMED_GRACE_MS;
  #startMs: number;
  #blockedMs = -Infinity;
  /** The first heartbeat that the leader has not vouched for. */
  #heartbeat: Heartbeat | undefined;

  constructor(nowMs: number) {
    this.#startMs = nowMs;
  }

  get startMs(): number {
    return this.#startMs;
  }

  get durationMs(): number {
    return this.graceMs * LEASE_PART;
  }

  renew(vouchedMs: number): void {
    this.#startMs = Math.max(this.#startMs, vouchedMs);
    if (vouchedMs >= (this.#heartbeat?.sentMs ?? Infinity)) this.#heartbeat = undefined;
  }

  sentHeartbeat(nowMs: number): void {
    const sentMs = Math.floor(nowMs);
    this.#heartbeat ??= { sentMs, state: 'sent', leftMs: Infinity, dueMs: Infinity };
  }

  /** Notes that the event loop was blocked until now. Without jobs nothing is at stake, so the leader gets its time anew. */
  noteEventLoopBlocked(nowMs: number, hasJobs: boolean): void {
    this.#blockedMs = nowMs;
    if (!hasJobs) this.#heartbeat = undefined;
  }

  /** Returns whether the lease is over. Call it at most once per turn of the event loop. */
  tick(nowMs: number): boolean {
    const heartbeat = this.#heartbeat;
    if (heartbeat?.state === 'sent') {
      heartbeat.state = 'waiting';
      heartbeat.leftMs = nowMs;
    } else if (heartbeat?.state === 'waiting') {
      const hadTime = nowMs - heartbeat.leftMs >= this.graceMs * ANSWER_PART;
      if (hadTime || this.#blockedMs > heartbeat.leftMs) {
        heartbeat.state = 'due';
        heartbeat.dueMs = nowMs;
      }
    } else if (heartbeat !== undefined && nowMs - heartbeat.dueMs >= READ_MS) {
      heartbeat.state = 'unanswered';
    }
    if (nowMs - this.#startMs < this.durationMs) return false;
    return this.#blockedMs <= this.#startMs || heartbeat?.state === 'unanswered';
  }
}
