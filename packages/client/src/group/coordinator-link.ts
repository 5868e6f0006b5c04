/**
 * A member's stream to the coordinator of its group. It is opened again whenever it ends, and at a new coordinator as soon
 * as the metadata names one.
 *
 *   searching --found--> open --end--> waiting (backoff) --> searching
 *                        open --new coordinator--> open
 */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import type { RpcChannel, RpcStreamSender, Method, TimerHandle } from '@relevo/base/ports';
import { CLIENT_STREAM_RETRY, backoffMs } from '@relevo/base/retry';
import { HeartbeatBatcher } from '@relevo/client-core/group/heartbeat-batcher';
import type { HeartbeatingGroupMember } from '@relevo/client-core/group/heartbeat-batcher';
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import { GroupsService, memberResponse } from '@relevo/rpc/gen/client/groups';
import type {
  GroupHeartbeatResponse,
  MemberRequest,
  MemberRequestRequest,
  MemberResponse,
} from '@relevo/rpc/gen/client/groups';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import type { BrokerConnectionPool } from '@relevo/client-connection/broker-connection-pool';
import { toRelevoError } from '@relevo/client-connection/errors';
import type { RelevoError } from '@relevo/client-connection/errors';
import type { ClientMetadataManager } from '@relevo/client-connection/client-metadata-manager';
import type { CloseDeadline } from '../close-deadline.ts';
import { findCoordinatorInMetadata } from './coordinator.ts';
import type { CoordinatorAddress } from './coordinator.ts';

export interface CoordinatorLinkDeps {
  readonly ports: ClientPorts;
  readonly metadata: ClientMetadataManager;
  readonly connections: BrokerConnectionPool;
  readonly deadline?: CloseDeadline;
}

/** How the stream to the coordinator ended. `cut` is a disconnect, after which the member may soon be evicted. */
export type CoordinatorLinkEnd = 'cut' | 'ended by the coordinator';

export interface CoordinatorLinkEvents {
  /** Called for each new stream. Its first message must be a heartbeat with the member's full state. */
  onOpened(): void;
  onEnded(how: CoordinatorLinkEnd): void;
  /** Called when the coordinator changes to a broker that this member has not already tried during this outage. */
  onNewCoordinator(): void;
  /** The coordinator asks for a heartbeat. */
  onNotice(): void;
  /** There will never be a coordinator, for example because the name of the group is invalid. */
  onFailed(error: RelevoError): void;
}

/** Receives the answer to a request, or undefined if the stream ended first and the outcome is unknown. */
type AnswerHandler = (answer: MemberResponse | undefined) => void;

const SEARCH_TIMEOUT_MS = 5_000;
const CALL_TIMEOUT_MS = 5_000;
/** How long the coordinator must be unreachable before the first warning is logged. */
const REPORT_MS = 5_000;
const REPORT_AGAIN_MS = 30_000;

/** For each connection, combines the routine heartbeats of all group members that use it into one request. */
const RENEWALS = new WeakMap<RpcChannel, HeartbeatBatcher<GroupHeartbeatResponse>>();

export class CoordinatorLink {
  readonly #group: string;
  readonly #deps: CoordinatorLinkDeps;
  readonly #events: CoordinatorLinkEvents;
  readonly #answers = new Map<number, AnswerHandler>();
  #stream: RpcStreamSender<MemberRequest> | undefined;
  #heartbeatBatcher: HeartbeatBatcher<GroupHeartbeatResponse> | undefined;
  /** Resolves when the next stream to the coordinator is opened. */
  #nextStream: PromiseWithResolvers<void> | undefined;
  #coordinator: CoordinatorAddress | undefined;
  /** The addresses of the last coordinator that answered, and of all brokers tried since. */
  readonly #tried = new Set<string>();
  #nextId = 1;
  #failedInARow = 0;
  #retryTimer: TimerHandle | undefined;
  #isSearching = false;
  #stopListening: () => void = () => undefined;
  #isClosed = false;
  #aloneSinceMs: number | undefined;
  #reportMs = 0;

  constructor(group: string, deps: CoordinatorLinkDeps, events: CoordinatorLinkEvents) {
    this.#group = group;
    this.#deps = deps;
    this.#events = events;
  }

  start(): void {
    this.#stopListening = this.#deps.metadata.onChange(() => this.#onMetadata());
    this.#connect();
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#stopListening();
    this.#retryTimer?.cancel();
    const stream = this.#stream;
    this.#stream = undefined;
    stream?.end();
    stream?.cancel(new RpcError('CANCELLED', 'the consumer was closed'));
    this.#failPendingRequests();
    this.#nextStream?.resolve();
  }

  get isOpen(): boolean {
    return this.#stream !== undefined;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Resolves when there is a stream, or when the link is closed. */
  async opened(): Promise<void> {
    if (this.#stream !== undefined || this.#isClosed) return;
    this.#nextStream ??= Promise.withResolvers();
    await this.#nextStream.promise;
  }

  /** Sends a request to the coordinator. If no stream is open, `onAnswer` is called at once with undefined. */
  send(request: MemberRequestRequest, onAnswer: AnswerHandler): void {
    const stream = this.#stream;
    if (stream === undefined) {
      onAnswer(undefined);
      return;
    }
    const correlationId = this.#nextId++;
    this.#answers.set(correlationId, onAnswer);
    stream.send({ correlationId, request });
  }

  /**
   * Sends a heartbeat that has no changes to report, in one request with those of other members on
   * this connection. If `onAnswer` gets undefined, the caller must send a normal heartbeat.
   */
  renew(member: HeartbeatingGroupMember, onAnswer: AnswerHandler): void {
    const correlationId = this.#nextId++;
    this.#answers.set(correlationId, onAnswer);
    this.#heartbeatBatcher?.add({
      member,
      carry: (members, onAnswers) => {
        // Do not send the queued heartbeats if our stream has ended meanwhile, because the
        // coordinator may have changed.
        if (!this.#answers.has(correlationId)) return onAnswers([]);
        this.send({ case: 'renewal', value: { members } }, (answer) =>
          onAnswers(answer?.renewal?.members ?? []),
        );
      },
      done: (heartbeat) => {
        // Ignore the response if our stream has ended since the request. The coordinator may soon
        // evict a disconnected member, so the response must not extend our session.
        if (this.#answers.delete(correlationId))
          onAnswer(heartbeat && memberResponse({ heartbeat }));
      },
    });
  }

  /** Makes a unary gRPC call to the coordinator, separate from the member's stream. Rejects with an RpcError. */
  call<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
  ): Promise<Response> {
    const address = this.#coordinator?.address;
    if (address === undefined) {
      const more = { code: 'COORDINATOR_NOT_AVAILABLE' } as const;
      return Promise.reject(new RpcError('UNAVAILABLE', 'no coordinator is known', more));
    }
    const channel = this.#deps.connections.channel(address);
    return channel.call(method, request, {
      deadlineMs: this.#deps.connections.allowing(CALL_TIMEOUT_MS),
    });
  }

  /** The broker has served a request of this member. */
  succeeded(): void {
    this.#failedInARow = 0;
    this.#tried.clear();
    if (this.#coordinator !== undefined) this.#tried.add(this.#coordinator.address);
    if (this.#aloneSinceMs === undefined) return;
    if (this.#reportMs > this.#aloneSinceMs + REPORT_MS) {
      this.#deps.ports.logger.info('the coordinator answers again', { group: this.#group });
    }
    this.#aloneSinceMs = undefined;
  }

  /** Cancels the stream, then looks up the group's coordinator again and reconnects. */
  reopen(why: string): void {
    const stream = this.#stream;
    if (stream === undefined) return;
    stream.cancel(new RpcError('CANCELLED', why));
    this.#onEnd(stream, new RpcError('CANCELLED', why));
  }

  #connect(): void {
    if (this.#isClosed || this.#stream !== undefined || this.#retryTimer !== undefined) return;
    const { view } = this.#deps.metadata;
    const found = findCoordinatorInMetadata(view, this.#group);
    if (found !== undefined) this.#open(found);
    else if (view.topic(GROUPS_TOPIC) === undefined) void this.#findCoordinator();
    else this.#retryLater('the partition with the state of the group has no leader');
  }

  /** Sends FindCoordinator to any broker. That also creates the internal topic for group state, if it is missing. */
  async #findCoordinator(): Promise<void> {
    if (this.#isSearching) return;
    this.#isSearching = true;
    const { metadata } = this.#deps;
    const what = `finding the coordinator of group "${this.#group}"`;
    const options = { what, timeoutMs: this.#deps.connections.allowing(SEARCH_TIMEOUT_MS) };
    let failure: RelevoError | undefined;
    try {
      const request = { group: this.#group };
      await metadata.anyBroker.call(GroupsService.findCoordinator, request, options);
      await metadata.waitForTopic(GROUPS_TOPIC, options);
    } catch (error) {
      failure = toRelevoError(what, error);
    }
    this.#isSearching = false;
    if (this.#isClosed) return;
    if (failure === undefined) this.#connect();
    else if (failure.retriable || isMissing(failure)) this.#retryLater(failure.message);
    else this.#events.onFailed(failure);
  }

  #open(coordinator: CoordinatorAddress): void {
    this.#coordinator = coordinator;
    this.#tried.add(coordinator.address);
    const channel = this.#deps.connections.channel(coordinator.address);
    const stream: RpcStreamSender<MemberRequest> = channel.open(GroupsService.member, {
      onMessage: (answer) => {
        if (this.#stream === stream) this.#onResponse(answer);
      },
      onEnd: (error) => this.#onEnd(stream, error),
    });
    this.#stream = stream;
    this.#heartbeatBatcher = RENEWALS.get(channel) ?? new HeartbeatBatcher(this.#deps.ports.timers);
    RENEWALS.set(channel, this.#heartbeatBatcher);
    this.#events.onOpened();
    this.#nextStream?.resolve();
    this.#nextStream = undefined;
  }

  #onResponse(answer: MemberResponse): void {
    this.#deps.connections.answers++;
    if (answer.correlationId === 0) {
      this.#events.onNotice();
      return;
    }
    const onAnswer = this.#answers.get(answer.correlationId);
    this.#answers.delete(answer.correlationId);
    onAnswer?.(answer);
  }

  #onEnd(stream: RpcStreamSender<MemberRequest>, error: RpcError | undefined): void {
    if (this.#stream !== stream) return;
    this.#stream = undefined;
    const code = error?.code;
    // The coordinator disconnects a member that loses the right to read a topic. That is not fatal:
    // if the topic only matched a subscription pattern, the member can reconnect without it.
    const isRevocation = code === 'TOPIC_AUTHORIZATION_FAILED';
    // The broker ended the stream if there is no error, or one with a code. Network errors have
    // none.
    const isByBroker = error === undefined || (code !== undefined && !isRevocation);
    this.#events.onEnded(isByBroker ? 'ended by the coordinator' : 'cut');
    this.#failPendingRequests();
    if (code !== undefined && !isRevocation && !ERROR_CODE_TABLE[code].retriable) {
      this.#events.onFailed(toRelevoError(`group "${this.#group}"`, error));
      return;
    }
    this.#deps.metadata.refresh();
    this.#retryLater(error?.message ?? 'the coordinator ended the stream');
  }

  #failPendingRequests(): void {
    const waiting = [...this.#answers.values()];
    this.#answers.clear();
    for (const onAnswer of waiting) onAnswer(undefined);
  }

  #onMetadata(): void {
    if (this.#isClosed) return;
    const { view } = this.#deps.metadata;
    if (view.topic(GROUPS_TOPIC) === undefined) this.reopen('the cluster was replaced');
    const found = findCoordinatorInMetadata(view, this.#group);
    const before = this.#coordinator;
    if (found === undefined || found.address === before?.address) return;
    if (before !== undefined && !this.#tried.has(found.address)) this.#events.onNewCoordinator();
    const old = this.#stream;
    this.#stream = undefined;
    this.#retryTimer?.cancel();
    this.#retryTimer = undefined;
    this.#failPendingRequests();
    this.#open(found);
    old?.cancel(new RpcError('CANCELLED', 'the group has a new coordinator'));
  }

  #retryLater(why: string): void {
    if (this.#isClosed || this.#retryTimer !== undefined) return;
    const { logger, random, timers, clock } = this.#deps.ports;
    const nowMs = clock.monotonicMs();
    if (this.#aloneSinceMs === undefined) {
      this.#aloneSinceMs = nowMs;
      this.#reportMs = nowMs + REPORT_MS;
    }
    if (nowMs >= this.#reportMs) {
      this.#reportMs = nowMs + REPORT_AGAIN_MS;
      const forMs = Math.round(nowMs - this.#aloneSinceMs);
      logger.warn('no coordinator answers, still trying', { group: this.#group, forMs, why });
    }
    // Streams also end for harmless reasons, so the first retry is immediate.
    const attempt = this.#failedInARow++;
    const waitMs = attempt === 0 ? 0 : backoffMs(CLIENT_STREAM_RETRY, attempt - 1, random);
    this.#retryTimer = timers.after(waitMs, () => {
      this.#retryTimer = undefined;
      if (attempt > 0) this.#deps.metadata.refresh();
      this.#connect();
    });
  }
}

/** Whether the groups' state topic is still unknown, which happens just after it is created. */
const isMissing = ({ code }: RelevoError): boolean => code === 'UNKNOWN_TOPIC_OR_PARTITION';
