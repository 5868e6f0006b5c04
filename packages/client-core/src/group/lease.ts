/**
 * How long a member may read its partitions without hearing from the coordinator. The lease ends before the coordinator
 * gives the partitions to others, so a partition never has two owners.
 *
 * The coordinator waits for the session timeout. It waits only for a short grace period if the member's stream has ended
 * and the member may have ended it. Both start after the coordinator received the last heartbeat, and the lease starts when
 * that was sent.
 */

/** The waiting times of the coordinator, from its answers. */
export interface Timeouts {
  readonly heartbeatIntervalMs: number;
  readonly sessionTimeoutMs: number;
  readonly disconnectGraceMs: number;
}

/** `unsure` means that this process was blocked and may have missed messages, so the next heartbeat decides. */
export type LeaseState = 'held' | 'unsure' | 'over';

/** A disconnected member stops reading this long before the coordinator may reassign its partitions. */
const GRACE_MARGIN_MS = 500;
/** A timer that is this late means that the process was blocked. */
const LATE_MS = 500;

export class Lease {
  #timeouts: Timeouts | undefined;
  /** When the last answered heartbeat was sent. */
  #sentMs = 0;
  #isCut = false;
  /** When the member's next timer is due. If it fires much later, the event loop was blocked. */
  #nextMs = Infinity;
  /** When this process was found to have been blocked. Only a heartbeat sent after that confirms the lease. */
  #blockedMs = -Infinity;

  /** A heartbeat was answered: the member still has its partitions. */
  renew(sentMs: number, timeouts: Timeouts): void {
    this.#timeouts = timeouts;
    this.#sentMs = sentMs;
    this.#isCut = false;
  }

  /** Call this from a timer, with the time when the timer fires again. */
  awake(nowMs: number, nextMs: number): void {
    this.#notice(nowMs);
    this.#nextMs = nextMs;
  }

  /** Shortens the lease after the stream broke: the coordinator may now wait only its disconnect grace period. */
  cut(): void {
    this.#isCut = true;
  }

  /** Another broker coordinates the group. It waits for a full session timeout, whatever happened to earlier streams. */
  movedToNewCoordinator(): void {
    this.#isCut = false;
  }

  /** The member has lost its partitions, or has left. */
  drop(): void {
    this.#timeouts = undefined;
  }

  /** -Infinity: there is no lease. */
  get endMs(): number {
    const timeouts = this.#timeouts;
    if (timeouts === undefined) return -Infinity;
    const { sessionTimeoutMs, heartbeatIntervalMs, disconnectGraceMs } = timeouts;
    const session = sessionTimeoutMs - heartbeatIntervalMs;
    const grace = disconnectGraceMs - GRACE_MARGIN_MS;
    return this.#sentMs + (this.#isCut ? Math.min(session, grace) : session);
  }

  /** Call this before each record is handed out. */
  at(nowMs: number): LeaseState {
    if (nowMs >= this.endMs) return 'over';
    this.#notice(nowMs);
    return this.#sentMs < this.#blockedMs ? 'unsure' : 'held';
  }

  #notice(nowMs: number): void {
    if (nowMs < this.#nextMs + LATE_MS) return;
    this.#blockedMs = nowMs;
    this.#nextMs = Infinity;
  }
}
