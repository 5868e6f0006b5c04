/**
 * A group member that this broker runs on behalf of a client that does not use the SDK. It keeps a
 * stream open to the coordinator, so that the coordinator notices at once if this broker dies.
 * `GroupMemberStateMachine` decides the content of the heartbeats.
 */
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import { partitionName, uuidFromBytes } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { Clock, Random, TimerHandle, Timers } from '@relevo/base/ports';
import { FAILOVER_RETRY, backoffMs } from '@relevo/base/retry';
import { unadjustedMachineClock } from '@relevo/base/time-ports';
import {
  GroupMemberStateMachine,
  assignmentFromPartitions,
} from '@relevo/client-core/group/group-member-state-machine';
import type {
  AssignedTopicPartition,
  GroupMemberHeartbeat,
  HeartbeatResult,
  GroupMemberConfig,
  RebalanceStep,
} from '@relevo/client-core/group/group-member-state-machine';
import type {
  CommittedOffset,
  ClaimedMembership,
  OffsetCommitRefusal,
  OffsetToCommit,
} from '@relevo/coordination/groups/group-calls';
import type { InterBrokerStreamOpener } from '@relevo/node/peers/inter-broker-calls';
import type { GroupMemberAnswer, GroupMemberCall } from '@relevo/node/peers/calls/groups';
import { MultiplexedLink } from '@relevo/node/peers/multiplexed-link';
import type { TopicLookupDeps } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import { asApiError } from '@relevo/services/relay/proxy-consumer';
import { clientIdentityOf, offsetLifetimeOf } from '../group-service.ts';
import type { GroupService } from '../group-service.ts';

/**
 * How long a consumer may take to finish the records that it has received, before its partition
 * goes to another member: Kafka's `max.poll.interval.ms`.
 */
const REBALANCE_TIMEOUT_MS = 300_000;
/** Timeout for an answer of the coordinator. After it, the member opens a new stream. */
const ANSWER_MS = 5_000;

export interface BrokerHostedGroupMemberDeps extends TopicLookupDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly groupService: Pick<GroupService, 'locate' | 'call' | 'callWith'>;
  readonly openMember: InterBrokerStreamOpener<Caller, GroupMemberCall, GroupMemberAnswer>;
}

export interface BrokerHostedGroupMemberEvents {
  /** Called after each heartbeat response. The member may keep reading, and its assignment may have changed. */
  renewed(): void;
  /**
   * The coordinator does not accept this member any more. No records may be delivered from now on.
   */
  lost(error: ApiError): void;
}

export class BrokerHostedGroupMember {
  readonly #deps: BrokerHostedGroupMemberDeps;
  readonly #caller: Caller;
  readonly #events: BrokerHostedGroupMemberEvents;
  readonly #state: GroupMemberStateMachine;
  readonly #link: MultiplexedLink<GroupMemberCall, GroupMemberAnswer>;
  /** The coordinator that the member's stream goes to, or undefined if there is no stream. */
  #coordinator: BrokerId | undefined;
  #attempt = 0;
  #timer: TimerHandle | undefined;
  /** Whether a heartbeat is in flight. */
  #isHeartbeatInFlight = false;
  #isDue = false;
  #isEnded = false;

  constructor(
    deps: BrokerHostedGroupMemberDeps,
    caller: Caller,
    facts: Pick<GroupMemberConfig, 'group' | 'subscription' | 'instanceId' | 'temporary'>,
    events: BrokerHostedGroupMemberEvents,
  ) {
    this.#deps = deps;
    this.#caller = caller;
    this.#events = events;
    const memberId = `${caller.address}-${uuidFromBytes(deps.random.bytes(16))}`;
    const defaults = { rack: '', assignor: '', rebalanceTimeoutMs: REBALANCE_TIMEOUT_MS };
    this.#state = new GroupMemberStateMachine({ ...facts, ...defaults, memberId });
    this.#link = new MultiplexedLink(
      deps.timers,
      (broker, on) => deps.openMember(broker, caller, on),
      {
        idOf: ({ correlationId }) => correlationId,
        onNotice: () => void this.#beat(),
        onEnd: () => {
          // The stream to the coordinator has ended, so shorten the time for which this member may
          // keep reading. The coordinator may have noticed the disconnect much earlier, and may be
          // about to give the partitions to another member.
          this.#state.lease.shortenAfterDisconnect();
          this.#coordinator = undefined;
          if (!this.#isHeartbeatInFlight) this.#scheduleHeartbeat();
        },
      },
    );
  }

  start(): void {
    void this.#beat();
  }

  /**
   * Whether this member may deliver records now: the coordinator has confirmed a heartbeat so
   * recently that it cannot have reassigned the member's partitions.
   */
  get hasLease(): boolean {
    const { clock } = this.#deps;
    const nowMs = clock.monotonicMs();
    this.#state.lease.noteWallClock(nowMs, unadjustedMachineClock(clock).wallMs());
    return !this.#isEnded && this.#state.lease.stateAt(nowMs) === 'held';
  }

  nextStep(): RebalanceStep | undefined {
    return this.#state.nextStep();
  }

  completeStep(step: RebalanceStep): void {
    this.#state.completeStep(step);
    if (this.#state.hasUnreportedChanges) void this.#beat();
  }

  /**
   * Fetches the group's committed offsets. Partitions without one are left out. Rejects with an
   * ApiError.
   */
  async committed(
    partitions: readonly AssignedTopicPartition[],
  ): Promise<readonly CommittedOffset[]> {
    const request = {
      ...this.#claim,
      ...assignmentFromPartitions(partitions),
      requireStable: true,
    };
    const offsets = await this.#deps.groupService.call(this.#caller, 'fetchOffsets', request);
    const unstable = offsets.find(({ isUnstable }) => isUnstable);
    if (unstable === undefined) return offsets.filter(({ offset }) => offset >= 0);
    const message = `an open transaction has an offset for ${partitionName(unstable.topic, unstable.partition)}`;
    throw new ApiError('UNSTABLE_OFFSET_COMMIT', message);
  }

  /** Whether the group has committed an offset in any topic. Rejects with an ApiError. */
  async hasOffsets(): Promise<boolean> {
    const request = { ...this.#claim, topics: undefined };
    return (await this.#deps.groupService.call(this.#caller, 'fetchOffsets', request)).length > 0;
  }

  /**
   * Commits offsets, and resolves to those that were refused. Rejects with an ApiError if the
   * outcome is unknown or the member epoch has changed; then retry after the next heartbeat.
   */
  commit(offsets: readonly OffsetToCommit[]): Promise<readonly OffsetCommitRefusal[]> {
    return this.#deps.groupService.callWith(
      this.#caller,
      'commitOffsets',
      { ...this.#claim, offsets, lifetime: offsetLifetimeOf(this.#state.facts.temporary) },
      async (commit) => (await this.#ask({ commit })).commit ?? [],
    );
  }

  /** Leaves the group, so that the other members get the partitions at once. */
  async leave(): Promise<void> {
    if (this.#isEnded) return;
    this.#isEnded = true;
    // Errors of the heartbeat that leaves the group are ignored: the coordinator also removes the
    // member shortly after its stream closes.
    if (this.#state.isMember) await this.#heartbeat(this.#state.leave()).catch(() => undefined);
    this.abandon();
  }

  /**
   * Disconnects from the coordinator without leaving the group. The partitions are then reassigned
   * only after a short grace period, in which the client can finish processing its records.
   */
  abandon(): void {
    this.#isEnded = true;
    this.#timer?.cancel();
    this.#disconnect();
  }

  get #claim(): ClaimedMembership {
    const { facts, epoch: memberEpoch } = this.#state;
    return { group: facts.group, memberId: facts.memberId, memberEpoch, instanceId: undefined };
  }

  async #beat(): Promise<void> {
    this.#isDue = this.#isHeartbeatInFlight;
    if (this.#isEnded || this.#isHeartbeatInFlight) return;
    this.#isHeartbeatInFlight = true;
    this.#after(ANSWER_MS, () => undefined);
    try {
      await this.#renew();
    } catch (thrown) {
      this.#onHeartbeatFailed(asApiError(thrown));
      return;
    }
    if (!this.#isEnded) this.#events.renewed();
    if (!this.#isHeartbeatInFlight && (this.#isDue || this.#state.hasUnreportedChanges))
      void this.#beat();
  }

  async #renew(): Promise<void> {
    const { clock, groupService } = this.#deps;
    const isFirst = this.#coordinator === undefined;
    if (isFirst) {
      const { brokerId } = await groupService.locate(this.#caller, this.#state.facts.group);
      if (!this.#isEnded) this.#coordinator = brokerId;
    }
    const sentMs = clock.monotonicMs();
    const answer = await this.#heartbeat(this.#state.heartbeat(isFirst));
    // Ignore the heartbeat response if the stream to the coordinator has closed since. The
    // coordinator may soon reassign the partitions, so the time for which this member may keep
    // reading them must not be extended.
    if (this.#coordinator === undefined) throw this.#unreachableError();
    this.#state.applyResponse(answer, sentMs);
    this.#caller.allowSilence?.(answer.sessionTimeoutMs);
    this.#attempt = 0;
    this.#isHeartbeatInFlight = false;
    const waitMs = Math.max(0, sentMs + answer.heartbeatIntervalMs - clock.monotonicMs());
    this.#after(waitMs, () => void this.#beat());
  }

  async #heartbeat(told: GroupMemberHeartbeat): Promise<HeartbeatResult> {
    const { group, memberId, memberEpoch, rebalanceTimeoutMs, subscription } = told;
    const request = {
      group,
      memberId,
      memberEpoch,
      rebalanceTimeoutMs,
      subscription,
      instanceId: this.#state.facts.instanceId,
      rack: undefined,
      assignor: undefined,
      owned: told.owned?.topics,
      caller: clientIdentityOf(this.#caller),
    };
    const answer = await this.#deps.groupService.callWith(
      this.#caller,
      'consumerHeartbeat',
      request,
      async (heartbeat) =>
        defined((await this.#ask({ heartbeat })).heartbeat, 'the answer to a heartbeat'),
    );
    const topics = answer.assignment;
    return { ...answer, assignment: topics && { topics } };
  }

  async #ask(call: Omit<GroupMemberCall, 'correlationId'>): Promise<GroupMemberAnswer> {
    if (this.#coordinator === undefined) throw this.#unreachableError();
    const request = (correlationId: number): GroupMemberCall => ({ ...call, correlationId });
    const answer = await this.#link.call(this.#coordinator, request, ANSWER_MS);
    if (answer.error !== undefined) throw new ApiError(answer.error.code, answer.error.message);
    return answer;
  }

  /**
   * Handles a failed heartbeat: reconnects to the coordinator after a short delay, unless the error
   * means that no coordinator would accept this member.
   */
  #onHeartbeatFailed(error: ApiError): void {
    if (this.#isEnded) return;
    this.#disconnect();
    this.#isHeartbeatInFlight = false;
    // Do not retry DISK_FULL while joining the group: the client would wait without learning why.
    if (error.retriable && (error.code !== 'DISK_FULL' || this.#state.isMember)) {
      this.#scheduleHeartbeat();
      return;
    }
    this.abandon();
    this.#events.lost(error);
  }

  #disconnect(): void {
    this.#coordinator = undefined;
    this.#link.close('the member has left');
  }

  #scheduleHeartbeat(): void {
    const waitMs = backoffMs(FAILOVER_RETRY, this.#attempt++, this.#deps.random);
    this.#after(waitMs, () => void this.#beat());
  }

  /**
   * Schedules `run`, replacing the previous timer. The due time is recorded, because a late timer
   * shows that this process was frozen, and that the member may have lost its partitions.
   */
  #after(waitMs: number, run: () => void): void {
    if (this.#isEnded) return;
    const { clock, timers } = this.#deps;
    const nowMs = clock.monotonicMs();
    this.#state.lease.noteTimerFired(nowMs, nowMs + waitMs);
    this.#timer?.cancel();
    this.#timer = timers.after(waitMs, run);
  }

  #unreachableError(): ApiError {
    const message = `the coordinator of group "${this.#state.facts.group}" does not answer`;
    return new ApiError('COORDINATOR_NOT_AVAILABLE', message);
  }
}
