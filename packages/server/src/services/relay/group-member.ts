/**
 * A member of a group on behalf of a caller without an SDK. It speaks to the coordinator as an SDK does, over a stream:
 * if this broker dies, the coordinator notices at once.
 *
 *     join ──> heartbeat ──> assignment ──> the owner takes and gives up partitions ──> heartbeat …
 *
 * The member may hand out records while it has a lease: see `base/src/group-lease.ts`.
 */
import { ApiError, ERRORS, errorCodeOf, messageOf } from '@relevo/base/errors';
import type { GrpcStatus } from '@relevo/base/errors';
import { Lease } from '@relevo/client-core/group/lease';
import { RpcError } from '@relevo/base/ports';
import type {
  Channel,
  Clock,
  MessageStream,
  Random,
  TimerHandle,
  Timers,
  Transport,
} from '@relevo/base/ports';
import { FAILOVER_RETRY, backoffMs } from '@relevo/base/retry';
import { uuidFromBytes } from '@relevo/base/ids';
import {
  GroupsService,
  assignedTopic,
  commitOffsetsRequest,
  fetchOffsetsRequest,
  groupAssignment,
  groupHeartbeat,
  memberRequest,
  type AssignedTopic,
  type CommittedOffset,
  type GroupHeartbeat,
  type GroupHeartbeatResponse,
  type GroupSubscription,
  type MemberRequest,
  type MemberResponse,
  type OffsetError,
} from '@relevo/rpc/gen/client/groups';

/** How long the caller may take to finish what it has before a partition moves: Kafka's `max.poll.interval.ms`. */
const REBALANCE_TIMEOUT_MS = 300_000;
/** A coordinator that answers no heartbeat for this long is replaced by another connection. */
const ANSWER_MS = 5_000;
const FETCH_OFFSETS_MS = 5_000;

const JOIN = 0;
const LEAVE = -1;
const LEAVE_FOR_A_MOMENT = -2;

export interface GroupMemberDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly transport: Pick<Transport, 'dial'>;
  /** The address of the broker that coordinates the group. Rejects with an ApiError. */
  readonly coordinator: (group: string) => Promise<string>;
}

export interface GroupMemberOptions {
  readonly group: string;
  readonly subscription: GroupSubscription;
  readonly instanceId: string;
  /** The beginning of the member id, for people: where the caller is. */
  readonly name: string;
}

export interface GroupMemberEvents {
  /** What the member should own from now on. It must take and give up partitions, then call `owns`. */
  assigned(topics: readonly AssignedTopic[]): void;
  /** The lease was renewed, or the coordinator can be reached again. */
  renewed(): void;
  /** The coordinator does not accept this member any more. Nothing may be handed out from now on. */
  lost(error: RpcError): void;
}

interface Connection {
  readonly channel: Channel;
  readonly stream: MessageStream<MemberRequest>;
}

export class GroupMember {
  readonly #deps: GroupMemberDeps;
  readonly #options: GroupMemberOptions;
  readonly #events: GroupMemberEvents;
  readonly #memberId: string;
  #epoch = JOIN;
  #connection: Connection | undefined;
  /** Calls that the coordinator has not answered yet, by their correlation id. */
  readonly #waiting = new Map<number, (answer: MemberResponse) => void>();
  #lastId = 0;
  #attempt = 0;
  #timer: TimerHandle | undefined;
  /** A heartbeat is under way. Another one follows if something has changed since. */
  #isBeating = false;
  #isDue = false;
  readonly #lease = new Lease();
  #intervalMs = 0;
  #owned: readonly AssignedTopic[] = [];
  #isOver = false;

  constructor(deps: GroupMemberDeps, options: GroupMemberOptions, events: GroupMemberEvents) {
    this.#deps = deps;
    this.#options = options;
    this.#events = events;
    this.#memberId = `${options.name}-${uuidFromBytes(deps.random.bytes(16))}`;
  }

  start(): void {
    void this.#connect();
  }

  /** Whether records may be handed out now. */
  get hasLease(): boolean {
    return !this.#isOver && this.#lease.at(this.#deps.clock.monotonicMs()) === 'held';
  }

  /** The member now owns exactly these partitions. */
  owns(topics: readonly AssignedTopic[]): void {
    this.#owned = topics;
    this.#beatNow();
  }

  /** Committed offsets of these partitions. Those without one are missing. Rejects with an RpcError. */
  async committed(topics: readonly AssignedTopic[]): Promise<readonly CommittedOffset[]> {
    const { channel } = this.#connection ?? {};
    if (channel === undefined) throw unreachable(this.#options.group);
    const { group } = this.#options;
    const claim = { group, memberId: this.#memberId, memberEpoch: this.#epoch };
    const request = fetchOffsetsRequest({ ...claim, topics, requireStable: true });
    const options = { deadlineMs: FETCH_OFFSETS_MS };
    return (await channel.call(GroupsService.fetchOffsets, request, options)).offsets;
  }

  /**
   * Resolves to the partitions that were refused. Rejects with an RpcError if it is not known whether the offsets were
   * committed, or the epoch of the member has changed meanwhile: commit again after `renewed`.
   */
  async commit(offsets: readonly CommittedOffset[]): Promise<readonly OffsetError[]> {
    const { group } = this.#options;
    const claim = { group, memberId: this.#memberId, memberEpoch: this.#epoch };
    const commit = commitOffsetsRequest({ ...claim, offsets });
    const answer = await this.#ask({ case: 'commit', value: commit });
    const refusal = refusalOf(answer);
    if (refusal !== undefined) throw refusal;
    return answer.commit?.errors ?? [];
  }

  /** The others get the partitions at once. */
  async leave(): Promise<void> {
    if (this.#isOver) return;
    const isStatic = this.#options.instanceId !== '';
    this.#isOver = true;
    this.#timer?.cancel();
    const memberEpoch = isStatic ? LEAVE_FOR_A_MOMENT : LEAVE;
    // If it is lost, the end of the stream has the same effect a little later.
    if (this.#epoch > JOIN) {
      await this.#ask({ case: 'heartbeat', value: this.#heartbeat({ memberEpoch }) }).catch(
        () => undefined,
      );
    }
    this.#disconnect();
  }

  /** The others get the partitions after a short grace, in which the caller can finish what it has. */
  abandon(): void {
    this.#isOver = true;
    this.#timer?.cancel();
    this.#disconnect();
  }

  async #connect(): Promise<void> {
    const { transport, coordinator } = this.#deps;
    const { group } = this.#options;
    let address: string;
    try {
      address = await coordinator(group);
    } catch (error) {
      this.#failed(asRpcError(error));
      return;
    }
    if (this.#isOver || this.#connection !== undefined) return;
    const channel = transport.dial(address);
    const stream = channel.open(GroupsService.member, {
      onMessage: (message) => this.#received(connection, message),
      onEnd: (error) => this.#ended(connection, error ?? unreachable(group)),
    });
    const connection: Connection = { channel, stream };
    this.#connection = connection;
    // The first heartbeat on a stream says everything.
    this.#beat(true);
  }

  #received(connection: Connection, message: MemberResponse): void {
    if (this.#connection !== connection) return;
    if (message.correlationId === 0) {
      this.#beatNow();
      return;
    }
    const waiting = this.#waiting.get(message.correlationId);
    this.#waiting.delete(message.correlationId);
    waiting?.(message);
  }

  /** The coordinator may only have moved. Until the lease ends, the owner goes on. */
  #ended(connection: Connection, error: RpcError): void {
    if (this.#connection !== connection) return;
    // The coordinator may have noticed the end of the stream long before.
    this.#lease.cut();
    this.#disconnect();
    this.#failed(error);
  }

  #disconnect(): void {
    const connection = this.#connection;
    this.#connection = undefined;
    this.#isBeating = false;
    // Others may use the connection, so closing the channel is not enough.
    connection?.stream.cancel(new RpcError('CANCELLED', 'the member has left'));
    connection?.channel.close();
    const waiting = [...this.#waiting.values()];
    this.#waiting.clear();
    const message = 'the connection to the coordinator has ended';
    const { number: error } = ERRORS.COORDINATOR_NOT_AVAILABLE;
    const answer = { correlationId: 0, error, message, heartbeat: undefined, commit: undefined };
    for (const answered of waiting) answered(answer);
  }

  /** Connects again after a moment, unless no coordinator would accept this member. */
  #failed(error: RpcError): void {
    if (this.#isOver) return;
    if (!isTemporary(error)) {
      this.abandon();
      this.#events.lost(error);
      return;
    }
    this.#disconnect();
    const waitMs = backoffMs(FAILOVER_RETRY, this.#attempt++, this.#deps.random);
    this.#after(waitMs, () => void this.#connect());
  }

  /** The lease learns from late timers that this process was frozen. */
  #after(waitMs: number, run: () => void): void {
    const { clock, timers } = this.#deps;
    const nowMs = clock.monotonicMs();
    this.#lease.awake(nowMs, nowMs + waitMs);
    this.#timer?.cancel();
    this.#timer = timers.after(waitMs, run);
  }

  #beatNow(): void {
    if (this.#isOver || this.#connection === undefined) return;
    if (this.#isBeating) this.#isDue = true;
    else this.#beat(false);
  }

  #beat(isFirst: boolean): void {
    this.#isBeating = true;
    this.#isDue = false;
    const sentMs = this.#deps.clock.monotonicMs();
    this.#after(ANSWER_MS, () => {
      if (this.#connection !== undefined) {
        this.#ended(this.#connection, unreachable(this.#options.group));
      }
    });
    const { subscription, instanceId } = this.#options;
    const all = { subscription, instanceId, rebalanceTimeoutMs: REBALANCE_TIMEOUT_MS };
    const value = this.#heartbeat({ ...(isFirst && all), owned: this.#ownedMessage() });
    void this.#ask({ case: 'heartbeat', value }).then((answer) => this.#beaten(sentMs, answer));
  }

  #ownedMessage(): GroupHeartbeat['owned'] {
    return groupAssignment({ topics: this.#owned.map((topic) => assignedTopic(topic)) });
  }

  #heartbeat(more: Partial<GroupHeartbeat>): GroupHeartbeat {
    const { group } = this.#options;
    return groupHeartbeat({
      ...{ group, memberId: this.#memberId, memberEpoch: this.#epoch },
      ...more,
    });
  }

  #beaten(sentMs: number, answer: MemberResponse): void {
    if (this.#isOver || this.#connection === undefined) return;
    this.#isBeating = false;
    const refusal = refusalOf(answer);
    const { heartbeat } = answer;
    if (refusal !== undefined || heartbeat === undefined) {
      this.#failed(refusal ?? unreachable(this.#options.group));
      return;
    }
    this.#attempt = 0;
    this.#renew(sentMs, heartbeat);
    const passedMs = this.#deps.clock.monotonicMs() - sentMs;
    this.#after(Math.max(0, this.#intervalMs - passedMs), () => this.#beatNow());
    if (heartbeat.assignment !== undefined) this.#events.assigned(heartbeat.assignment.topics);
    this.#events.renewed();
    if (this.#isDue) this.#beatNow();
  }

  #renew(sentMs: number, heartbeat: GroupHeartbeatResponse): void {
    this.#epoch = heartbeat.memberEpoch;
    this.#intervalMs = heartbeat.heartbeatIntervalMs;
    this.#lease.renew(sentMs, heartbeat);
  }

  /** If the connection ends first, the answer is COORDINATOR_NOT_AVAILABLE. */
  #ask(request: MemberRequest['request']): Promise<MemberResponse> {
    return new Promise((resolve, reject) => {
      const { stream } = this.#connection ?? {};
      if (stream === undefined) {
        reject(unreachable(this.#options.group));
        return;
      }
      const correlationId = ++this.#lastId;
      this.#waiting.set(correlationId, resolve);
      stream.send(memberRequest({ correlationId, request }));
    });
  }
}

/** Whether another attempt, perhaps at another broker, can help. */
export const isTemporary = ({ status, code }: RpcError): boolean =>
  code === undefined ? TEMPORARY.has(status) : ERRORS[code].retriable;

const TEMPORARY: ReadonlySet<GrpcStatus> = new Set([
  ...(['UNAVAILABLE', 'DEADLINE_EXCEEDED', 'CANCELLED', 'RESOURCE_EXHAUSTED'] as const),
]);

function refusalOf({ error, message }: MemberResponse): RpcError | undefined {
  if (error === 0) return undefined;
  const code = errorCodeOf(error);
  return new RpcError(ERRORS[code].status, message, { code });
}

function asRpcError(error: unknown): RpcError {
  if (error instanceof RpcError) return error;
  const code = error instanceof ApiError ? error.code : 'UNKNOWN_SERVER_ERROR';
  return new RpcError(ERRORS[code].status, messageOf(error), { code });
}

const unreachable = (group: string): RpcError =>
  new RpcError('UNAVAILABLE', `the coordinator of group "${group}" does not answer`, {
    code: 'COORDINATOR_NOT_AVAILABLE',
  });
