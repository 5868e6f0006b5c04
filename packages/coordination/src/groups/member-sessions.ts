/**
 * Tracks the session timeouts of group members, and their last reports. Both are in memory only, and
 * start anew after a failover.
 *
 *   event                            │ the member is removed unless it sends a heartbeat within
 *   ─────────────────────────────────┼──────────────────────────────────────────────────────────────
 *   heartbeat                        │ the session timeout
 *   it ended its connection          │ the disconnect grace, if that is sooner
 *   it was told to give up partitions│ the session timeout; and it must give them up within the
 *                                    │ rebalance timeout
 */
import { DeadlineQueue } from '@relevo/base/deadline-queue';
import { truncateConsumerHealthReport, reportsPausedConsumer } from '@relevo/domain/reader-report';
import type { ReaderReport } from '@relevo/domain/reader-report';

export interface MemberSessionTimeouts {
  readonly sessionTimeoutMs: number;
  readonly disconnectGraceMs: number;
}

interface Reported {
  report?: ReaderReport | undefined;
  resumedMs?: number;
}

interface Session {
  readonly groupId: string;
  readonly memberId: string;
  readonly reported: Reported;
  heardMs: number;
  endsMs: number;
  isDisconnected: boolean;
  /** Set while the member must give up partitions: when it was told to, and how long it may take. */
  revocation: { readonly sinceMs: number; readonly timeoutMs: number } | undefined;
}

export interface ExpiredGroupMember {
  readonly groupId: string;
  readonly memberId: string;
  readonly cause: 'silent' | 'disconnected' | 'keepsPartitions';
  /** How long the expired member went without a heartbeat, or without giving up its revoked partitions. */
  readonly afterMs: number;
}

export class MemberSessions {
  readonly #times: MemberSessionTimeouts;
  readonly #sessions = new Map<string, Map<string, Session>>();
  readonly #deadlines = new DeadlineQueue<Session>();

  constructor(times: MemberSessionTimeouts) {
    this.#times = times;
  }

  /** Starts or extends a member's session. Pass `timeoutMs` if the default timeout does not apply. */
  extend(
    groupId: string,
    memberId: string,
    nowMs: number,
    timeoutMs: number = this.#times.sessionTimeoutMs,
  ): void {
    const session = this.#find(groupId, memberId) ?? this.#add(groupId, memberId);
    session.heardMs = nowMs;
    session.endsMs = nowMs + timeoutMs;
    session.isDisconnected = false;
    this.#schedule(session);
  }

  /** Shortens the session timeout of a member that has closed its connection without leaving the group. */
  disconnected(groupId: string, memberId: string, nowMs: number): void {
    const session = this.#find(groupId, memberId);
    if (session === undefined || session.isDisconnected) return;
    session.isDisconnected = true;
    session.endsMs = Math.min(session.endsMs, nowMs + this.#times.disconnectGraceMs);
    this.#schedule(session);
  }

  /** Starts the time within which a member must give up partitions. An undefined timeout cancels it. */
  startRevocation(
    groupId: string,
    memberId: string,
    nowMs: number,
    timeoutMs: number | undefined,
  ): void {
    const session = this.#find(groupId, memberId);
    if (session === undefined) return;
    session.revocation = timeoutMs === undefined ? undefined : { sinceMs: nowMs, timeoutMs };
    this.#schedule(session);
  }

  /** Replaces what a member has said about its progress. */
  report(
    groupId: string,
    memberId: string,
    report: ReaderReport | undefined,
    wallMs: number,
  ): void {
    const reported = this.#find(groupId, memberId)?.reported;
    if (reported === undefined) return;
    if (reportsPausedConsumer(reported.report) && !reportsPausedConsumer(report))
      reported.resumedMs = Math.floor(wallMs);
    reported.report = truncateConsumerHealthReport(report);
  }

  reported(groupId: string, memberId: string): Readonly<Reported> | undefined {
    return this.#find(groupId, memberId)?.reported;
  }

  isRevoking(groupId: string, memberId: string): boolean {
    return this.#find(groupId, memberId)?.revocation !== undefined;
  }

  removed(groupId: string, memberId: string): void {
    const group = this.#sessions.get(groupId);
    const session = group?.get(memberId);
    if (group === undefined || session === undefined) return;
    this.#deadlines.delete(session);
    group.delete(memberId);
    if (group.size === 0) this.#sessions.delete(groupId);
  }

  silentMs(groupId: string, memberId: string, nowMs: number): number {
    return nowMs - (this.#find(groupId, memberId)?.heardMs ?? nowMs);
  }

  isDisconnected(groupId: string, memberId: string): boolean {
    return this.#find(groupId, memberId)?.isDisconnected === true;
  }

  nextDeadlineMs(): number | undefined {
    return this.#deadlines.nextMs();
  }

  /** Returns the expired members of one group, for the caller to remove. Empty if no group has any. */
  expired(nowMs: number, limit: number = Infinity): ExpiredGroupMember[] {
    const first = this.#deadlines.takeExpired(nowMs);
    if (first === undefined) return [];
    const found = [expiryOf(first, nowMs)];
    for (const session of this.#sessions.get(first.groupId)?.values() ?? []) {
      if (found.length >= limit) break;
      if (session === first || (this.#deadlines.get(session) ?? Infinity) > nowMs) continue;
      this.#deadlines.delete(session);
      found.push(expiryOf(session, nowMs));
    }
    return found;
  }

  #schedule(session: Session): void {
    const { endsMs, revocation } = session;
    const revokesByMs =
      revocation === undefined ? Infinity : revocation.sinceMs + revocation.timeoutMs;
    this.#deadlines.set(session, Math.min(endsMs, revokesByMs));
  }

  #add(groupId: string, memberId: string): Session {
    const session: Session = {
      groupId,
      memberId,
      reported: {},
      heardMs: 0,
      endsMs: 0,
      isDisconnected: false,
      revocation: undefined,
    };
    const group = this.#sessions.get(groupId);
    if (group === undefined) this.#sessions.set(groupId, new Map([[memberId, session]]));
    else group.set(memberId, session);
    return session;
  }

  #find(groupId: string, memberId: string): Session | undefined {
    return this.#sessions.get(groupId)?.get(memberId);
  }
}

function expiryOf(session: Session, nowMs: number): ExpiredGroupMember {
  const { groupId, memberId, revocation, heardMs, isDisconnected } = session;
  const keepsMs = revocation === undefined ? 0 : nowMs - revocation.sinceMs;
  if (revocation !== undefined && keepsMs >= revocation.timeoutMs) {
    return { groupId, memberId, cause: 'keepsPartitions', afterMs: keepsMs };
  }
  const cause = isDisconnected ? 'disconnected' : 'silent';
  return { groupId, memberId, cause, afterMs: nowMs - heardMs };
}
