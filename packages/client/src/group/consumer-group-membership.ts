/** Keeps this consumer in its group: sends heartbeats, and applies the assignments in their responses. */
import { ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { DEFAULT_RETRY, FAILOVER_RETRY, backoffMs } from '@relevo/base/retry';
import type { TimerHandle } from '@relevo/base/ports';
import { GroupMemberStateMachine } from '@relevo/client-core/group/group-member-state-machine';
import type { MemberLeaseState } from '@relevo/client-core/group/lease';
import type {
  AssignedTopicPartition,
  GroupMemberConfig,
} from '@relevo/client-core/group/group-member-state-machine';
import type { ReaderReport } from '@relevo/domain/reader-report';
import { groupHeartbeat } from '@relevo/rpc/gen/client/groups';
import type { GroupHeartbeatResponse, MemberResponse } from '@relevo/rpc/gen/client/groups';
import { RelevoError, brokerError, toRelevoError } from '@relevo/client-connection/errors';
import type { RelevoErrorCode } from '@relevo/client-connection/errors';
import { isDoneBeforeAbort } from '@relevo/client-connection/waiting';
import type { OperationStall } from '../health/activity.ts';
import { CoordinatorLink } from './coordinator-link.ts';
import type { CoordinatorLinkDeps } from './coordinator-link.ts';

export interface GroupMembershipLoss {
  readonly code: RelevoErrorCode;
  readonly reason: string;
}

export interface ConsumerGroupMembershipEvents {
  /** Called when partitions have been assigned to this member. */
  onTaken(partitions: readonly AssignedTopicPartition[], reason: string): Promise<void>;
  /** Called when partitions are revoked. Other members get them once the returned promise resolves. */
  onGivenUp(partitions: readonly AssignedTopicPartition[], reason: string): Promise<void>;
  /** Called when the member has dropped out of the group, so other members may already own its partitions. */
  onLost(loss: GroupMembershipLoss): void;
  /** Called when a heartbeat has confirmed the membership, so the consumer may return records (again). */
  onRenewed(): void;
  /** Returns the report for the next heartbeat, if one is due. See `HealthReporter.next`. */
  nextReport(mayBeLost: boolean): ReaderReport | undefined;
  /** The consumer cannot be a member of the group. */
  onFailed(error: RelevoError): void;
}

/** The bounds for the heartbeat interval that the coordinator sets. */
const INTERVAL_MIN_MS = 50;
const INTERVAL_MAX_MS = 60_000;
/** The heartbeat interval until the coordinator's first answer sets one. */
const FIRST_INTERVAL_MS = 1_000;
/** If the coordinator does not answer a joining member within this time, the member reconnects. */
const JOIN_TIMEOUT_MS = 5_000;
/** How long to keep trying to leave the group. If that fails, our partitions stay idle until the session expires. */
const LEAVE_TIMEOUT_MS = 3_000;
/** How long to wait until a static member that crashed, and had the same instance id, is removed. */
const INSTANCE_WAIT_MS = 60_000;
/** Refused heartbeats are retried quickly for this long, as in a failover. Then the backoff grows, to limit load. */
const FAILOVER_MS = 2_000;
/** How long the coordinator must keep rejecting heartbeats before the first warning is logged. */
const WARN_MS = 5_000;
const WARN_AGAIN_MS = 30_000;

/** The heartbeat errors which mean that the member was removed from its group, and can rejoin. */
const REMOVED: ReadonlySet<ErrorCode> = new Set([
  'FENCED_MEMBER_EPOCH',
  'UNKNOWN_MEMBER_ID',
  'GROUP_ID_NOT_FOUND',
]);

export class ConsumerGroupMembership {
  /** While this consumer is trying to join its group: since when, and why it has not succeeded yet. */
  joining: OperationStall | undefined;
  readonly #deps: CoordinatorLinkDeps;
  readonly #events: ConsumerGroupMembershipEvents;
  readonly #state: GroupMemberStateMachine;
  readonly #link: CoordinatorLink;
  readonly #ignoreFailure: () => void;
  #intervalMs = FIRST_INTERVAL_MS;
  #timer: TimerHandle | undefined;
  #nextMs = 0;
  /** When the in-flight heartbeat was sent, in monotonic ms; undefined if none is in flight. */
  #heartbeatSentMs: number | undefined;
  #mustHeartbeat = false;
  #needsFullHeartbeat = true;
  #round = 0;
  #isStepping = false;
  #lastEpoch = 0;
  #reason = '';
  #refusedInARow = 0;
  #refusedSinceMs = 0;
  #warnedMs = -Infinity;
  #isOver = false;
  #leaving: PromiseWithResolvers<void> | undefined;
  readonly #joined = Promise.withResolvers<void>();

  constructor(
    facts: GroupMemberConfig,
    deps: CoordinatorLinkDeps,
    events: ConsumerGroupMembershipEvents,
  ) {
    this.#deps = deps;
    this.#events = events;
    this.#state = new GroupMemberStateMachine(facts);
    this.#joined.promise.catch(() => undefined);
    this.#ignoreFailure = deps.metadata.onFailure((error) => this.#fail(error));
    this.#link = new CoordinatorLink(facts.group, deps, {
      onOpened: () => this.#onOpened(),
      onEnded: (how) => {
        if (how === 'cut') this.#state.lease.shortenAfterDisconnect();
        this.#schedule();
      },
      onNewCoordinator: () => this.#state.lease.movedToNewCoordinator(),
      onNotice: () => this.#heartbeatSoon(),
      onFailed: (error) => this.#fail(error),
    });
  }

  /** The member epoch, or 0 while this consumer is not a member. */
  get epoch(): number {
    return this.#state.epoch;
  }

  /** The most recent member epoch. Unlike `epoch`, it is not reset to 0 when the member drops out of the group. */
  get lastEpoch(): number {
    return this.#lastEpoch;
  }

  /** How many times the member has dropped out of the group. Async code compares it to detect that it is outdated. */
  get round(): number {
    return this.#round;
  }

  get memberId(): string {
    return this.#state.facts.memberId;
  }

  get temporary(): boolean {
    return this.#state.facts.temporary === true;
  }

  get link(): CoordinatorLink {
    return this.#link;
  }

  /** Resolves when the member has its first partitions, or knows that there are none for it. */
  join(): Promise<void> {
    this.joining = { sinceMs: this.#now(), why: 'the coordinator of the group does not answer' };
    this.#link.start();
    this.#schedule();
    return this.#joined.promise;
  }

  /** Whether records may be returned to the application. If the group session has expired, this triggers `onLost`. */
  mayRead(): boolean {
    if (this.#isOver || !this.#state.isMember) return false;
    const state = this.#leaseState();
    if (state === 'held') return true;
    if (state === 'over') this.#onLeaseExpired();
    else this.#heartbeatSoon();
    return false;
  }

  /** Whether reading must wait for a heartbeat to confirm the assignment, because the process was blocked or suspended. */
  isUnsure(): boolean {
    return !this.mayRead() && !this.#isOver && this.#state.isMember;
  }

  /** Leaves the group, so that the others get its partitions at once. */
  async leave(): Promise<void> {
    if (this.#leaving !== undefined) return;
    this.#leaving = Promise.withResolvers();
    this.#end(new RelevoError('CLOSED', 'the consumer is closed'));
    if (this.#state.isMember) {
      const { timers } = this.#deps.ports;
      const timer = timers.after(this.#deps.connections.allowing(LEAVE_TIMEOUT_MS), () =>
        this.#leaving?.resolve(),
      );
      this.#sendLeaveHeartbeat();
      await isDoneBeforeAbort(this.#deps.deadline?.passed, this.#leaving.promise);
      timer.cancel();
    }
    this.#link.close();
  }

  /** Sends the heartbeat that leaves the group. If no stream is open, `onOpened` calls this again. */
  #sendLeaveHeartbeat(): void {
    if (!this.#link.isOpen) return;
    const value = groupHeartbeat(this.#state.leave());
    this.#link.send({ case: 'heartbeat', value }, (answer) => {
      const code = answer === undefined ? undefined : errorCodeFromWireNumber(answer.error);
      if (code === undefined) return;
      if (code === 'NOT_COORDINATOR') this.#link.reopen('another broker coordinates the group');
      else if (!ERROR_CODE_TABLE[code].retriable) this.#leaving?.resolve();
      else this.#deps.ports.timers.after(INTERVAL_MIN_MS, () => this.#sendLeaveHeartbeat());
    });
  }

  /** Sends a heartbeat soon. If `isRoutine` (it reports no change), it may be batched with those of other members. */
  #heartbeatSoon(isRoutine = false): void {
    if (this.#isOver) return;
    if (!this.#link.isOpen || this.#heartbeatSentMs !== undefined) {
      this.#mustHeartbeat = true;
      return;
    }
    this.#mustHeartbeat = false;
    const sentMs = this.#now();
    const round = this.#round;
    this.#heartbeatSentMs = sentMs;
    const report = this.#events.nextReport(this.#needsFullHeartbeat);
    const value = groupHeartbeat({ ...this.#state.heartbeat(this.#needsFullHeartbeat), report });
    this.#needsFullHeartbeat = false;
    this.#nextMs = this.#nextHeartbeatMs(sentMs);
    const isRenewal = isRoutine && value.owned === undefined && report === undefined;
    const onAnswer = (answer: MemberResponse | undefined): void => {
      this.#heartbeatSentMs = undefined;
      if (isRenewal && answer === undefined) this.#mustHeartbeat = true;
      if (answer !== undefined && !this.#isOver) this.#onResponse(answer, sentMs, round);
      this.#schedule();
      if (this.#mustHeartbeat) this.#heartbeatSoon();
    };
    if (isRenewal) this.#link.renew(value, onAnswer);
    else this.#link.send({ case: 'heartbeat', value }, onAnswer);
    this.#schedule();
  }

  #onOpened(): void {
    if (this.#leaving !== undefined) this.#sendLeaveHeartbeat();
    this.#needsFullHeartbeat = true;
    this.#heartbeatSoon();
  }

  #onResponse(answer: MemberResponse, sentMs: number, round: number): void {
    const code = errorCodeFromWireNumber(answer.error);
    if (code === 'NONE' && answer.heartbeat !== undefined) {
      this.#link.succeeded();
      if (round === this.#round) this.#onAccepted(answer.heartbeat, sentMs);
      else this.#mustHeartbeat = true;
      return;
    }
    // The heartbeat was rejected, so the next one must carry the member's full state, not just
    // changes.
    this.#needsFullHeartbeat = true;
    const { group } = this.#state.facts;
    const error = brokerError(`group "${group}"`, answer.error, answer.message);
    const wasJoining = round === this.#round && !this.#state.isMember;
    // A join creates the group if needed, so this error means that a group of another type has the
    // name.
    if (wasJoining && code === 'GROUP_ID_NOT_FOUND') this.#fail(error);
    else this.#onRefused(code, error);
  }

  #onAccepted(answer: GroupHeartbeatResponse, sentMs: number): void {
    this.#refusedInARow = 0;
    this.joining = undefined;
    const { heartbeatIntervalMs } = answer;
    this.#intervalMs = Math.min(INTERVAL_MAX_MS, Math.max(INTERVAL_MIN_MS, heartbeatIntervalMs));
    this.#nextMs = this.#nextHeartbeatMs(sentMs);
    this.#state.applyResponse({ ...answer, heartbeatIntervalMs: this.#intervalMs }, sentMs);
    this.#lastEpoch = answer.memberEpoch;
    if (answer.reason !== '') this.#reason = answer.reason;
    if (this.#leaseState() === 'unsure') this.#mustHeartbeat = true;
    else this.#events.onRenewed();
    void this.#reconcileAssignment();
    if (this.#state.hasUnreportedChanges) this.#mustHeartbeat = true;
  }

  #onRefused(code: ErrorCode, error: RelevoError): void {
    const { logger, random } = this.#deps.ports;
    const { group, instanceId } = this.#state.facts;
    const nowMs = this.#now();
    if (this.#refusedInARow++ === 0) this.#refusedSinceMs = nowMs;
    this.joining &&= { ...this.joining, why: error.message };
    logger.debug('heartbeat refused', { group, code, why: error.message });
    const isTaken = code === 'UNRELEASED_INSTANCE_ID';
    if (REMOVED.has(code)) this.#lose({ code, reason: error.message });
    else if (code === 'NOT_COORDINATOR') {
      // Either our metadata is stale, or the broker has not yet learned that it is the coordinator.
      this.#deps.metadata.refresh();
    } else if (isTaken && nowMs - this.#refusedSinceMs < INSTANCE_WAIT_MS) {
      if (this.#refusedInARow === 1) {
        const what = 'waiting until the last member with the same instance id is gone';
        logger.warn(what, { group, instanceId });
      }
    } else if (
      !ERROR_CODE_TABLE[code].retriable ||
      (code === 'DISK_FULL' && this.#lastEpoch === 0)
    ) {
      this.#lose({ code, reason: error.message });
      this.#fail(error);
      return;
    } else if (nowMs >= Math.max(this.#refusedSinceMs + WARN_MS, this.#warnedMs + WARN_AGAIN_MS)) {
      this.#warnedMs = nowMs;
      logger.warn('the coordinator refuses this member, still trying', {
        group,
        why: error.message,
      });
    }
    const isFirst = this.#refusedInARow === 1;
    const policy = nowMs - this.#refusedSinceMs < FAILOVER_MS ? FAILOVER_RETRY : DEFAULT_RETRY;
    const waitMs = isFirst ? 0 : backoffMs(policy, this.#refusedInARow - 2, random);
    this.#nextMs = nowMs + waitMs;
  }

  /** Gives up revoked partitions, then takes new ones, until the member owns what the coordinator has assigned. */
  async #reconcileAssignment(): Promise<void> {
    if (this.#isStepping) return;
    this.#isStepping = true;
    try {
      for (;;) {
        const step = this.#isOver ? undefined : this.#state.nextStep();
        if (step === undefined) break;
        const round = this.#round;
        const { kind, partitions } = step;
        if (kind === 'give up') {
          await this.#events.onGivenUp(partitions, this.#reason);
          if (round !== this.#round) continue;
        }
        this.#state.completeStep(step);
        this.#heartbeatSoon();
        if (kind === 'take') await this.#events.onTaken(partitions, this.#reason);
      }
      if (this.#state.isMember) this.#joined.resolve();
    } catch (error) {
      this.#fail(toRelevoError(`group "${this.#state.facts.group}"`, error));
    } finally {
      this.#isStepping = false;
    }
  }

  // --------------------------------------------------------------------------------------------- time

  /**
   * Returns when the next heartbeat is due. That is a multiple of the interval, so that all members
   * in this process are due together, and can share one request.
   */
  #nextHeartbeatMs(sentMs: number): number {
    return (Math.floor(sentMs / this.#intervalMs) + 1) * this.#intervalMs;
  }

  #schedule(): void {
    this.#timer?.cancel();
    if (this.#isOver) return;
    const nowMs = this.#now();
    // Wake up at least once per heartbeat interval, to notice when the process was blocked.
    let atMs = nowMs + this.#intervalMs;
    if (this.#link.isOpen && this.#heartbeatSentMs === undefined)
      atMs = Math.min(atMs, this.#nextMs);
    if (this.#state.isMember) atMs = Math.min(atMs, this.#state.lease.endMs);
    atMs = Math.max(atMs, nowMs);
    this.#state.lease.noteTimerFired(nowMs, atMs);
    this.#timer = this.#deps.ports.timers.after(atMs - nowMs, () => this.#onTimer());
  }

  #onTimer(): void {
    const nowMs = this.#now();
    if (this.#state.isMember && this.#state.lease.stateAt(nowMs) === 'over') this.#onLeaseExpired();
    if (this.#heartbeatSentMs !== undefined && nowMs - this.#heartbeatSentMs >= this.#intervalMs) {
      this.#deps.metadata.refresh();
      const isStuck =
        nowMs - this.#heartbeatSentMs >= this.#deps.connections.allowing(JOIN_TIMEOUT_MS) &&
        !this.#state.isMember;
      if (isStuck) this.#link.reopen('the coordinator does not answer');
    }
    if (this.#heartbeatSentMs === undefined && (this.#mustHeartbeat || nowMs >= this.#nextMs)) {
      this.#heartbeatSoon(!this.#mustHeartbeat);
    }
    this.#schedule();
  }

  #leaseState(): MemberLeaseState {
    const { lease } = this.#state;
    const nowMs = this.#now();
    lease.noteWallClock(nowMs, this.#deps.ports.clock.wallMs());
    return lease.stateAt(nowMs);
  }

  #onLeaseExpired(): void {
    const reason = 'the coordinator of the group did not answer in time';
    this.#lose({ code: 'TIMED_OUT', reason });
    this.#heartbeatSoon();
  }

  #lose(loss: GroupMembershipLoss): void {
    if (!this.#state.isMember) return;
    this.#round++;
    this.#state.lose();
    this.joining = { sinceMs: this.#now(), why: loss.reason };
    this.#mustHeartbeat = true;
    this.#events.onLost(loss);
  }

  #fail(error: RelevoError): void {
    if (this.#isOver) return;
    this.#end(error);
    this.#events.onFailed(error);
  }

  #end(error: RelevoError): void {
    this.#ignoreFailure();
    this.#isOver = true;
    this.#timer?.cancel();
    this.#joined.reject(error);
  }

  #now(): number {
    return this.#deps.ports.clock.monotonicMs();
  }
}
