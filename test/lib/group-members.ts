/** Members of groups that use the service `Groups` directly, without the SDK. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import type { RpcChannel, RpcStreamSender, Transport } from '@relevo/base/ports';
import { HeartbeatBatcher } from '@relevo/client-core/group/heartbeat-batcher';
import {
  GroupsService,
  commitOffsetsRequest,
  committedOffset,
  fetchOffsetsRequest,
  groupHeartbeat,
  memberRequest,
  memberResponse,
} from '@relevo/rpc/gen/client/groups';
import type {
  AssignedTopic,
  GroupHeartbeatResponse,
  MemberRequest,
  MemberResponse,
  OffsetError,
} from '@relevo/rpc/gen/client/groups';
import { NodeTimers } from '@relevo/runtime/clock';
import { nowMs } from './cluster.ts';
import { pause } from './wait.ts';

const DEADLINE_MS = 5_000;
const RETRY_MS = 20;
const REBALANCE_TIMEOUT_MS = 60_000;

const RENEWALS = new WeakMap<RpcChannel, HeartbeatBatcher<GroupHeartbeatResponse>>();

/** Finds coordinators, and keeps a few connections to each broker. */
export class GroupConnections {
  readonly #transport: Transport;
  readonly #bootstrap: readonly string[];
  readonly #perBroker: number;
  readonly #channels = new Map<string, RpcChannel[]>();
  #next = 0;

  constructor(transport: Transport, bootstrap: readonly string[], perBroker = 1) {
    this.#transport = transport;
    this.#bootstrap = bootstrap;
    this.#perBroker = perBroker;
  }

  /** Tries all brokers until one of them knows the coordinator. */
  async find(group: string, deadlineMs = 30_000): Promise<string> {
    const endMs = nowMs() + deadlineMs;
    for (let attempt = 0; ; attempt++) {
      const address = this.#bootstrap[attempt % this.#bootstrap.length] ?? '';
      try {
        const options = { deadlineMs: DEADLINE_MS };
        const found = await this.to(address).call(
          GroupsService.findCoordinator,
          { group },
          options,
        );
        return found.address;
      } catch (error) {
        if (nowMs() > endMs) throw error;
        await pause(RETRY_MS);
      }
    }
  }

  to(address: string): RpcChannel {
    const channels = this.#channels.get(address) ?? [];
    this.#channels.set(address, channels);
    const at = this.#next++ % this.#perBroker;
    const channel = (channels[at] ??= this.#transport.dial(address));
    return channel;
  }

  close(): void {
    for (const channel of [...this.#channels.values()].flat()) channel.close();
  }
}

export interface MemberOptions {
  readonly group: string;
  readonly memberId: string;
  readonly topics: readonly string[];
}

export class GroupMember {
  readonly #connections: GroupConnections;
  readonly #options: MemberOptions;
  readonly #waiting = new Map<number, (response: MemberResponse | undefined) => void>();
  #stream: RpcStreamSender<MemberRequest> | undefined;
  #renewals: HeartbeatBatcher<GroupHeartbeatResponse> | undefined;
  #lastId = 0;
  #timer: NodeJS.Timeout | undefined;
  #closed = false;
  /** The coordinator has got everything about the member on this stream. */
  #isIntroduced = false;
  /** The partitions that the coordinator knows it to have. */
  #told: readonly AssignedTopic[] | undefined;
  #isBeating = false;
  #beatsAgain = false;
  epoch = 0;
  assignment: readonly AssignedTopic[] = [];
  /** How often the member was removed from the group against its will. */
  fenced = 0;
  heartbeats = 0;
  /** The longest time between two answered heartbeats. */
  longestGapMs = 0;
  #answeredMs: number | undefined;

  constructor(connections: GroupConnections, options: MemberOptions) {
    this.#connections = connections;
    this.#options = options;
    void this.#run();
  }

  get group(): string {
    return this.#options.group;
  }

  /** `orders-0`, … */
  get partitions(): readonly string[] {
    return this.assignment
      .flatMap(({ topic, partitions }) => partitions.map((number) => `${topic}-${number}`))
      .toSorted();
  }

  /** Starts to measure again. */
  forgetGaps(): void {
    this.longestGapMs = 0;
  }

  /** Commits through the stream, again and again until the coordinator has answered. */
  async commit(
    topic: string,
    offsets: ReadonlyMap<number, number>,
  ): Promise<readonly OffsetError[]> {
    const { group, memberId } = this.#options;
    for (const endMs = nowMs() + DEADLINE_MS * 4; nowMs() < endMs;) {
      const value = commitOffsetsRequest({
        group,
        memberId,
        memberEpoch: this.epoch,
        offsets: [...offsets].map(([partition, offset]) =>
          committedOffset({ topic, partition, offset }),
        ),
      });
      const response = await this.#ask({ case: 'commit', value });
      if (response?.commit !== undefined) return response.commit.errors;
      await pause(RETRY_MS);
    }
    throw new Error(`${memberId} could not commit`);
  }

  async committed(topic: string): Promise<ReadonlyMap<number, number>> {
    const { group, memberId } = this.#options;
    const request = fetchOffsetsRequest({ group, memberId, memberEpoch: this.epoch });
    const channel = this.#connections.to(await this.#connections.find(group));
    const { offsets } = await channel.call(GroupsService.fetchOffsets, request, {
      deadlineMs: DEADLINE_MS,
    });
    const own = offsets.filter((offset) => offset.topic === topic);
    return new Map(own.map(({ partition, offset }) => [partition, offset]));
  }

  async leave(): Promise<void> {
    const { group, memberId } = this.#options;
    const value = groupHeartbeat({ group, memberId, memberEpoch: -1 });
    await this.#ask({ case: 'heartbeat', value });
    this.vanish();
  }

  /** Ends the stream without leaving, as when the process is killed. */
  vanish(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
    this.#stream?.cancel(new RpcError('CANCELLED', 'the member is gone'));
  }

  async #run(): Promise<void> {
    while (!this.#closed) {
      await this.#connect();
      if (!this.#closed) await pause(RETRY_MS);
    }
  }

  /** Resolves when the stream has ended. */
  async #connect(): Promise<void> {
    const address = await this.#connections.find(this.#options.group).catch(() => undefined);
    if (address === undefined || this.#closed) return;
    const channel = this.#connections.to(address);
    this.#renewals = RENEWALS.get(channel) ?? new HeartbeatBatcher(new NodeTimers());
    RENEWALS.set(channel, this.#renewals);
    await new Promise<void>((ended) => {
      this.#stream = channel.open(GroupsService.member, {
        onMessage: (response) => {
          const { correlationId } = response;
          if (correlationId === 0) this.#heartbeatIn(0);
          this.#waiting.get(correlationId)?.(response);
          this.#waiting.delete(correlationId);
        },
        onEnd: () => {
          clearTimeout(this.#timer);
          this.#stream = undefined;
          for (const answer of this.#waiting.values()) answer(undefined);
          this.#waiting.clear();
          ended();
        },
      });
      this.#isIntroduced = false;
      void this.#heartbeat();
    });
  }

  #heartbeatIn(delayMs: number): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => void this.#heartbeat(), delayMs);
  }

  /** One at a time, because each answer has the epoch for the next one. */
  async #heartbeat(): Promise<void> {
    if (this.#isBeating) {
      this.#beatsAgain = true;
      return;
    }
    this.#isBeating = true;
    const { group, memberId, topics } = this.#options;
    const isFirst = !this.#isIntroduced;
    const owned = { topics: this.assignment };
    const value = groupHeartbeat({
      group,
      memberId,
      memberEpoch: this.epoch,
      ...((isFirst || this.#told !== this.assignment) && { owned }),
      ...(isFirst && {
        rebalanceTimeoutMs: REBALANCE_TIMEOUT_MS,
        subscription: { topics, topicPattern: '' },
      }),
    });
    const renewed = value.owned === undefined ? await this.#renew() : undefined;
    const response = renewed ?? (await this.#ask({ case: 'heartbeat', value }));
    this.#isBeating = false;
    if (response === undefined || this.#closed) return;
    const { heartbeat, error } = response;
    if (heartbeat !== undefined) {
      this.#told = owned.topics;
      this.#answered(heartbeat);
    } else if (isOneOf(error, 'FENCED_MEMBER_EPOCH', 'UNKNOWN_MEMBER_ID')) {
      this.fenced += 1;
      this.epoch = 0;
      this.assignment = [];
      this.#isIntroduced = false;
      this.#heartbeatIn(0);
    } else if (isOneOf(error, 'NOT_COORDINATOR')) {
      this.#stream?.end();
    } else {
      // The refused heartbeat may have taken effect.
      this.#isIntroduced = false;
      this.#heartbeatIn(RETRY_MS);
    }
  }

  /** Together with the others on the connection, as the SDK does. Undefined: a heartbeat is needed. */
  #renew(): Promise<MemberResponse | undefined> {
    const { group, memberId } = this.#options;
    return new Promise((resolve) => {
      this.#renewals?.add({
        member: { group, memberId, memberEpoch: this.epoch },
        carry: (members, onAnswers) =>
          void this.#ask({ case: 'renewal', value: { members } }).then((response) =>
            onAnswers(response?.renewal?.members ?? []),
          ),
        done: (heartbeat) => resolve(heartbeat && memberResponse({ heartbeat })),
      });
    });
  }

  #answered({ memberEpoch, assignment, heartbeatIntervalMs }: GroupHeartbeatResponse): void {
    const now = nowMs();
    if (this.#answeredMs !== undefined) {
      this.longestGapMs = Math.max(this.longestGapMs, now - this.#answeredMs);
    }
    this.#answeredMs = now;
    this.#isIntroduced = true;
    this.heartbeats += 1;
    this.epoch = memberEpoch;
    // It gives up partitions at once, and says so.
    if (assignment !== undefined) this.assignment = assignment.topics;
    const isEager = assignment !== undefined || this.#beatsAgain;
    this.#beatsAgain = false;
    // Together with the other members of this process, as the SDK does.
    this.#heartbeatIn(isEager ? 0 : heartbeatIntervalMs - (nowMs() % heartbeatIntervalMs));
  }

  /** Undefined: the stream ended first. */
  #ask(request: MemberRequest['request']): Promise<MemberResponse | undefined> {
    const stream = this.#stream;
    if (stream === undefined) return Promise.resolve(undefined);
    const correlationId = ++this.#lastId;
    return new Promise((resolve) => {
      this.#waiting.set(correlationId, resolve);
      stream.send(memberRequest({ correlationId, request }));
    });
  }
}

const isOneOf = (error: number, ...codes: readonly ErrorCode[]): boolean =>
  codes.some((code) => ERROR_CODE_TABLE[code].number === error);
