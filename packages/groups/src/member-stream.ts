/**
 * The stream between one group member and its coordinator. If the member closes it without leaving
 * the group, its partitions are reassigned after a short grace period. If the member only falls
 * silent, or this broker closes the stream, the full session timeout applies.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import type { Clock, Logger, RpcStreamSender, StreamEvents, Timers } from '@relevo/base/ports';
import type {
  ConsumerHeartbeat,
  MemberInEpoch,
  BatchedHeartbeatAnswers,
} from '@relevo/coordination/groups/group-calls';
import { checkGroupId } from '@relevo/coordination/groups/heartbeat-checks';
import type { GroupCoordinatorAccess } from '@relevo/node/coordinators/group-host';
import type { GroupMemberAnswer, GroupMemberCall } from '@relevo/node/peers/calls/groups';
import type { AccessControl } from '@relevo/services/core/access';
import { auditActorOf } from '@relevo/services/core/caller';
import type { Caller } from '@relevo/services/core/caller';
import { clientIdentityOf } from './group-service.ts';
import type { GroupService } from './group-service.ts';

/** A member's stream is paused while this many of its requests are unanswered. */
const REQUESTS_MAX = 16;
/**
 * If a member's stream ends after being idle for this long, a proxy or the transport may have timed
 * it out. The member may still be alive, so it is not treated as disconnected.
 */
export const MEMBER_STREAM_IDLE_MS = 4_000;
/**
 * The interval at which a member's disconnect is reported to the coordinator again, because a
 * coordinator forgets disconnects when it reloads its state.
 */
const TELL_EVERY_MS = 250;

export type { GroupMemberAnswer, GroupMemberCall };
export type MemberAnswerStream = Omit<RpcStreamSender<GroupMemberAnswer>, 'queuedBytes'>;

export interface MemberStreamDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly access: AccessControl;
  readonly groups: Pick<GroupCoordinatorAccess, 'callHere'>;
  readonly groupService: GroupService;
}

/** The group member that a stream belongs to. It is known from the first heartbeat on. */
export interface StreamedGroupMember {
  readonly group: string;
  readonly memberId: string;
}

export interface GroupMemberStreamRegistry {
  /** Registers the stream as the member's current one, when its first heartbeat has arrived. */
  joined(stream: MemberStream, member: StreamedGroupMember): void;
  /** Renews the sessions of these members. That counts as a heartbeat on each member's stream. */
  renew(caller: Caller, members: readonly MemberInEpoch[]): Promise<BatchedHeartbeatAnswers>;
  /**
   * Called when a group member's stream has ended. `isAway` is true if the member has disconnected,
   * rather than the broker closing the stream or a timeout.
   */
  ended(stream: MemberStream, member: StreamedGroupMember, isAway: boolean): void;
  /**
   * Whether the member that ended this stream is still disconnected. False if the member has
   * reconnected, or if this broker has stopped being the group's coordinator at any time since.
   */
  isAway(stream: MemberStream, member: StreamedGroupMember): boolean;
  /**
   * Called when a member's disconnect need not be reported to the coordinator any more, because the
   * member was removed or the group has a new coordinator.
   */
  told(stream: MemberStream, member: StreamedGroupMember): void;
}

export class MemberStream implements StreamEvents<GroupMemberCall> {
  readonly #deps: MemberStreamDeps;
  readonly #registry: GroupMemberStreamRegistry;
  readonly #stream: MemberAnswerStream;
  readonly #caller: Caller;
  readonly #client: Pick<ConsumerHeartbeat, 'caller' | 'actor'>;
  #member: StreamedGroupMember | undefined;
  /**
   * The member epoch from the last heartbeat answer, or undefined if the member is not in the
   * group.
   */
  #epoch: number | undefined;
  #lastMessageMs = 0;
  #inFlight = 0;
  #hasNotice = false;
  #isBlocked = false;
  #isPaused = false;
  #isHalfClosed = false;
  #isEnded = false;
  #isGone = false;

  constructor(
    caller: Caller,
    client: Caller,
    stream: MemberAnswerStream,
    deps: MemberStreamDeps,
    registry: GroupMemberStreamRegistry,
  ) {
    this.#stream = stream;
    this.#caller = caller;
    this.#client = { caller: clientIdentityOf(client), actor: auditActorOf(client) };
    this.#deps = deps;
    this.#registry = registry;
  }

  /**
   * Tells the member that the coordinator has a new assignment, once its pending requests are
   * answered.
   */
  notify(): void {
    this.#hasNotice = true;
    this.#sendAssignmentNotice();
  }

  #sendAssignmentNotice(): void {
    if (!this.#hasNotice || this.#inFlight > 0) return;
    this.#hasNotice = false;
    this.#send({ correlationId: 0 });
  }

  /** Ends the member's stream with NOT_COORDINATOR. The member keeps its partitions until its session times out. */
  close(message: string): void {
    this.#isEnded = true;
    this.#stream.cancel(new RpcError('FAILED_PRECONDITION', message, { code: 'NOT_COORDINATOR' }));
  }

  /** Records that the member is alive. Returns false instead if the caller is not on this stream's connection. */
  markAlive({ address }: Caller, nowMs: number): boolean {
    if (address !== this.#caller.address) return false;
    this.#lastMessageMs = nowMs;
    return true;
  }

  onMessage(call: GroupMemberCall): void {
    this.#lastMessageMs = this.#deps.clock.monotonicMs();
    this.#inFlight += 1;
    this.#updateBackpressure();
    this.#ask(call).then(
      (answer) => this.#answer(answer),
      (thrown: unknown) => this.#answer(this.#refusal(call.correlationId, thrown)),
    );
  }

  onDrain(): void {
    this.#isBlocked = false;
    this.#updateBackpressure();
  }

  onHalfClose(): void {
    this.#isHalfClosed = true;
    if (this.#inFlight === 0) this.#stream.end();
  }

  onEnd(): void {
    if (this.#member === undefined) return;
    const silentMs = this.#deps.clock.monotonicMs() - this.#lastMessageMs;
    this.#isGone = !this.#isEnded && silentMs < MEMBER_STREAM_IDLE_MS;
    this.#registry.ended(this, this.#member, this.#isGone);
    if (this.#isGone) this.#reportDisconnect();
  }

  /**
   * Tells the coordinator that the member has disconnected. Does nothing while requests are
   * pending, because a heartbeat response may still change the member epoch that must be reported.
   */
  #reportDisconnect(): void {
    const member = this.#member;
    if (this.#inFlight > 0 || member === undefined) return;
    if (this.#epoch === undefined || !this.#registry.isAway(this, member)) {
      this.#registry.told(this, member);
      return;
    }
    const request = { ...member, memberEpoch: this.#epoch };
    this.#deps.groups.callHere('memberDisconnected', request).then(
      (isStillThere) => this.#retryDisconnectReport(member, isStillThere),
      (error: unknown) => {
        // Retry reporting the member's disconnect, unless the group has a new coordinator, which
        // will remove the member when its session times out.
        const isLoading = error instanceof ApiError && error.code !== 'NOT_COORDINATOR';
        this.#retryDisconnectReport(member, isLoading);
      },
    );
  }

  #retryDisconnectReport(member: StreamedGroupMember, isNeeded: boolean): void {
    if (isNeeded) this.#deps.timers.after(TELL_EVERY_MS, () => this.#reportDisconnect());
    else this.#registry.told(this, member);
  }

  #answer(response: GroupMemberAnswer): void {
    this.#inFlight -= 1;
    this.#send(response);
    this.#sendAssignmentNotice();
    this.#updateBackpressure();
    if (this.#isGone) this.#reportDisconnect();
    else if (this.#isHalfClosed && this.#inFlight === 0) this.#stream.end();
  }

  async #ask({
    correlationId,
    heartbeat,
    commit,
    renewal,
  }: GroupMemberCall): Promise<GroupMemberAnswer> {
    const { groupService } = this.#deps;
    const caller = this.#caller;
    if (heartbeat !== undefined) {
      const request = { ...heartbeat, ...this.#memberOf(heartbeat), ...this.#client };
      const answer = await groupService.callHere(caller, 'consumerHeartbeat', request);
      this.#epoch = heartbeat.memberEpoch < 0 ? undefined : answer.memberEpoch;
      caller.allowSilence?.(answer.sessionTimeoutMs);
      return { correlationId, heartbeat: answer };
    }
    if (renewal !== undefined) {
      return { correlationId, renewal: await this.#registry.renew(caller, renewal) };
    }
    if (commit === undefined) {
      throw new ApiError('INVALID_REQUEST', 'the request has neither a heartbeat nor a commit');
    }
    const request = { ...commit, ...this.#memberOf(commit) };
    checkGroupId(request.group);
    return { correlationId, commit: await groupService.callHere(caller, 'commitOffsets', request) };
  }

  #refusal(correlationId: number, thrown: unknown): GroupMemberAnswer {
    if (!(thrown instanceof ApiError)) {
      const { group } = this.#member ?? {};
      this.#deps.logger.error('a call of a member failed', {
        group,
        error: errorMessageOf(thrown),
      });
    }
    const code = thrown instanceof ApiError ? thrown.code : 'UNKNOWN_SERVER_ERROR';
    return { correlationId, error: { code, message: errorMessageOf(thrown) } };
  }

  #memberOf({ group, memberId }: StreamedGroupMember): StreamedGroupMember {
    const member = this.#member;
    if (member === undefined) {
      // Check ACLs before registering this stream, or any client could replace a member's stream.
      this.#deps.access.check(this.#caller, 'joinGroup', 'group', group);
      this.#member = { group, memberId };
      this.#registry.joined(this, this.#member);
      return this.#member;
    }
    const isSame =
      (group === '' || group === member.group) && (memberId === '' || memberId === member.memberId);
    if (isSame) return member;
    const message = `this stream belongs to member "${member.memberId}" of group "${member.group}": open another one for "${memberId}" of "${group}"`;
    throw new ApiError('INVALID_REQUEST', message);
  }

  #send(response: GroupMemberAnswer): void {
    if (!this.#stream.send(response)) this.#isBlocked = true;
  }

  /** Pauses the member's stream while too many requests are unanswered, or it does not read the responses. */
  #updateBackpressure(): void {
    const isPaused = this.#isBlocked || this.#inFlight >= REQUESTS_MAX;
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    if (isPaused) this.#stream.pause();
    else this.#stream.resume();
  }
}
