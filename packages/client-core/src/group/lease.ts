/**
 * How long a member may read its partitions without hearing from the coordinator. The lease ends
 * before the coordinator reassigns the partitions, so a partition never has two owners.
 *
 * The coordinator evicts a silent member after the session timeout, or after a shorter grace period
 * if the member seems to have disconnected. The lease uses the same timeouts, but counts from when
 * the last answered heartbeat was sent, which is before the coordinator starts counting.
 */
import { SuspendWatch } from '../suspend-watch.ts';

/** The group's timeouts, which the coordinator sends in its heartbeat responses. */
export interface GroupTimeouts {
  readonly heartbeatIntervalMs: number;
  readonly sessionTimeoutMs: number;
  readonly disconnectGraceMs: number;
}

/**
 * Whether a member still owns its partitions. `unsure` means that the event loop was blocked or the machine
 * was suspended, so the member may have missed its removal. It must not read until its next heartbeat is answered.
 */
export type MemberLeaseState = 'held' | 'unsure' | 'over';

/** A disconnected member stops reading this long before the coordinator may reassign its partitions. */
const GRACE_MARGIN_MS = 500;
/** A timer that is this late means that the process was blocked. */
const LATE_MS = 500;

export class MemberLease {
  #timeouts: GroupTimeouts | undefined;
  /** When the last answered heartbeat was sent. */
  #sentMs = 0;
  #isCut = false;
  /** When the member's next timer is due. If it fires much later, the event loop was blocked. */
  #timerDueMs = Infinity;
  /** When this process was found to have been blocked. Only a heartbeat sent after that confirms the lease. */
  #blockedMs = -Infinity;
  readonly #suspends = new SuspendWatch();

  /** A heartbeat was answered: the member still has its partitions. */
  renew(sentMs: number, timeouts: GroupTimeouts): void {
    this.#timeouts = timeouts;
    this.#sentMs = sentMs;
    this.#isCut = false;
  }

  /** Notes that the member's timer has fired, and when it is next due. A late timer reveals a blocked event loop. */
  noteTimerFired(nowMs: number, nextMs: number): void {
    this.#detectBlockedEventLoop(nowMs);
    this.#timerDueMs = nextMs;
  }

  /** Compares the machine's clocks, because the monotonic one stands still during a suspend. Call it before `stateAt`. */
  noteWallClock(nowMs: number, wallMs: number): void {
    this.#blockedMs = Math.max(this.#blockedMs, this.#suspends.resumedMs(nowMs, wallMs));
  }

  /** Shortens the lease after a disconnect, as the coordinator may then evict the member before its session timeout. */
  shortenAfterDisconnect(): void {
    this.#isCut = true;
  }

  /** Undoes the shortening of the lease after a disconnect: a new coordinator waits a full session timeout. */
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
  stateAt(nowMs: number): MemberLeaseState {
    if (nowMs >= this.endMs) return 'over';
    this.#detectBlockedEventLoop(nowMs);
    return this.#sentMs < this.#blockedMs ? 'unsure' : 'held';
  }

  #detectBlockedEventLoop(nowMs: number): void {
    if (nowMs < this.#timerDueMs + LATE_MS) return;
    this.#blockedMs = nowMs;
    this.#timerDueMs = Infinity;
  }
}
