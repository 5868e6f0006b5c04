/**
 * A member of a group in the classic protocol: it joins, the leader shares out the partitions, and heartbeats tell
 * when to join again.
 */
import { decodeAssignment, encodeAssignment } from '@relevo/kafka-protocol/consumer-protocol';
import {
  HeartbeatApi,
  JoinGroupApi,
  LeaveGroupApi,
  OffsetCommitApi,
  OffsetFetchApi,
  SyncGroupApi,
} from '@relevo/kafka-protocol/gen/apis';
import {
  ConsumerProtocolSubscriptionCodec,
  consumerProtocolSubscription,
} from '@relevo/kafka-protocol/gen/consumer-protocol-subscription';
import { heartbeatRequest } from '@relevo/kafka-protocol/gen/heartbeat-request';
import {
  joinGroupRequest,
  joinGroupRequestProtocol,
} from '@relevo/kafka-protocol/gen/join-group-request';
import type { JoinGroupResponse } from '@relevo/kafka-protocol/gen/join-group-response';
import { leaveGroupRequest, memberIdentity } from '@relevo/kafka-protocol/gen/leave-group-request';
import {
  offsetCommitRequest,
  offsetCommitRequestPartition,
  offsetCommitRequestTopic,
} from '@relevo/kafka-protocol/gen/offset-commit-request';
import {
  offsetFetchRequest,
  offsetFetchRequestGroup,
  offsetFetchRequestTopic,
  offsetFetchRequestTopics,
} from '@relevo/kafka-protocol/gen/offset-fetch-request';
import {
  syncGroupRequest,
  syncGroupRequestAssignment,
} from '@relevo/kafka-protocol/gen/sync-group-request';
import { findCoordinator } from './find-coordinator.ts';
import type { SimulatedKafkaClient } from './simulated-kafka-client.ts';
import { KafkaDisconnected } from './kafka-broker-connection.ts';
import type { SimulatedKafkaApiCodecs } from './kafka-broker-connection.ts';

const PROTOCOL_TYPE = 'consumer';
const ASSIGNOR = 'range';
const SUBSCRIPTION_VERSION = 1;
const BACKOFF_MS = 100;
/** The API keys of JoinGroup and SyncGroup. They wait for other members, and so need a longer timeout. */
const WAITING: ReadonlySet<number> = new Set([11, 14]);
const WAITING_MORE_MS = 5_000;

/** COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR */
const OTHER_COORDINATOR: ReadonlySet<number> = new Set([14, 15, 16]);
const UNKNOWN_MEMBER_ID = 25;
const MEMBER_ID_REQUIRED = 79;

export interface SimulatedKafkaGroupMembershipOptions {
  readonly group: string;
  readonly topic: string;
  readonly sessionTimeoutMs: number;
  readonly rebalanceTimeoutMs: number;
  /** Whether OffsetFetch fails while an open transaction has pending offsets (KIP-447). Default: false. */
  readonly requireStable?: boolean;
}

export interface MemberIdentity {
  readonly groupId: string;
  readonly generationId: number;
  readonly memberId: string;
}

export class SimulatedKafkaGroupMembership {
  readonly #client: SimulatedKafkaClient;
  readonly #options: SimulatedKafkaGroupMembershipOptions;
  #coordinator: number | undefined;
  #memberId = '';
  #generation = -1;
  /** When the last request was sent that has renewed the session. */
  #renewedMs = -Infinity;

  constructor(client: SimulatedKafkaClient, options: SimulatedKafkaGroupMembershipOptions) {
    this.#client = client;
    this.#options = options;
  }

  get generation(): number {
    return this.#generation;
  }

  /** True while the session is certainly valid, so that no other member can have been given the partitions. */
  get isSessionValid(): boolean {
    const { sessionTimeoutMs, rebalanceTimeoutMs } = this.#options;
    return this.#nowMs() < this.#renewedMs + Math.min(sessionTimeoutMs, rebalanceTimeoutMs);
  }

  /** Returns the partitions that this member gets; undefined: try again. */
  async join(): Promise<readonly number[] | undefined> {
    const { group: groupId, topic, sessionTimeoutMs, rebalanceTimeoutMs } = this.#options;
    const subscription = consumerProtocolSubscription({ topics: [topic] });
    const metadata = ConsumerProtocolSubscriptionCodec.encodeAfter(
      SUBSCRIPTION_VERSION,
      subscription,
      SUBSCRIPTION_VERSION,
    );
    const joined = await this.#callCoordinator(
      JoinGroupApi,
      joinGroupRequest({
        groupId,
        sessionTimeoutMs,
        rebalanceTimeoutMs,
        memberId: this.#memberId,
        protocolType: PROTOCOL_TYPE,
        protocols: [joinGroupRequestProtocol({ name: ASSIGNOR, metadata })],
      }),
    );
    if (joined?.errorCode === MEMBER_ID_REQUIRED) this.#memberId = joined.memberId;
    if (joined?.errorCode !== 0) return undefined;
    this.#memberId = joined.memberId;
    this.#generation = joined.generationId;
    // A group leader that knows no partitions would assign none, so refresh the metadata and retry.
    if (joined.leader === joined.memberId && this.#client.partitions(topic).length === 0) {
      await this.#client.refresh([topic]);
      return undefined;
    }
    const sentMs = this.#nowMs();
    const synced = await this.#callCoordinator(
      SyncGroupApi,
      syncGroupRequest({
        ...this.identity(),
        protocolType: PROTOCOL_TYPE,
        protocolName: joined.protocolName ?? ASSIGNOR,
        assignments: this.#assign(joined),
      }),
    );
    if (synced?.errorCode !== 0) return undefined;
    this.#renewedMs = sentMs;
    const { assignedPartitions } = decodeAssignment(synced.assignment);
    return assignedPartitions.find((each) => each.topic === topic)?.partitions ?? [];
  }

  /** Sends a heartbeat. Returns false if the member must join the group again. */
  async heartbeat(): Promise<boolean> {
    const sentMs = this.#nowMs();
    const answer = await this.#callCoordinator(HeartbeatApi, heartbeatRequest(this.identity()));
    if (answer?.errorCode === 0) this.#renewedMs = sentMs;
    return (
      answer === undefined || answer.errorCode === 0 || OTHER_COORDINATOR.has(answer.errorCode)
    );
  }

  /** Fetches each partition's committed offset, which is -1 if there is none. Returns undefined on failure. */
  async committed(partitions: readonly number[]): Promise<ReadonlyMap<number, number> | undefined> {
    const { group: groupId, topic: name } = this.#options;
    // The request needs the topic id, so refresh the metadata if it lacks the topic.
    if (this.#client.leaders(name).size === 0) await this.#client.refresh([name]);
    const names = { name, topicId: this.#client.topicId(name) };
    const partitionIndexes = partitions;
    const answer = await this.#callCoordinator(
      OffsetFetchApi,
      offsetFetchRequest({
        requireStable: this.#options.requireStable ?? false,
        groupId,
        topics: [offsetFetchRequestTopic({ name, partitionIndexes })],
        groups: [
          offsetFetchRequestGroup({
            groupId,
            topics: [offsetFetchRequestTopics({ ...names, partitionIndexes })],
          }),
        ],
      }),
      ({ errorCode, groups }) => groups[0]?.errorCode ?? errorCode,
    );
    const [group] = answer?.groups ?? [];
    const found = (group?.topics ?? answer?.topics ?? []).flatMap((each) => [...each.partitions]);
    const isWhole =
      found.length === partitions.length && found.every((each) => each.errorCode === 0);
    if (!isWhole) return undefined;
    return new Map(found.map((each) => [each.partitionIndex, each.committedOffset]));
  }

  /** Commits an offset for each partition, and returns the partitions for which that succeeded. */
  async commit(offsets: ReadonlyMap<number, number>): Promise<readonly number[]> {
    const { topic: name } = this.#options;
    const partitions = [...offsets].map(([partitionIndex, committedOffset]) =>
      offsetCommitRequestPartition({ partitionIndex, committedOffset, committedMetadata: '' }),
    );
    const { groupId, generationId, memberId } = this.identity();
    const answer = await this.#callCoordinator(
      OffsetCommitApi,
      offsetCommitRequest({
        groupId,
        memberId,
        generationIdOrMemberEpoch: generationId,
        topics: [
          offsetCommitRequestTopic({ name, topicId: this.#client.topicId(name), partitions }),
        ],
      }),
      ({ topics }) => topics[0]?.partitions[0]?.errorCode ?? 0,
    );
    const outcomes = answer?.topics.flatMap((each) => [...each.partitions]) ?? [];
    return outcomes.flatMap((each) => (each.errorCode === 0 ? [each.partitionIndex] : []));
  }

  async leave(): Promise<void> {
    if (this.#memberId === '') return;
    const { groupId, memberId } = this.identity();
    const members = [memberIdentity({ memberId })];
    await this.#callCoordinator(LeaveGroupApi, leaveGroupRequest({ groupId, memberId, members }));
  }

  #nowMs(): number {
    return this.#client.ports.clock.monotonicMs();
  }

  identity(): MemberIdentity {
    const { group: groupId } = this.#options;
    return { groupId, generationId: this.#generation, memberId: this.#memberId };
  }

  /** Computes a range assignment if this member leads the group. It includes partitions without a leader. */
  #assign({ leader, memberId, members, skipAssignment }: JoinGroupResponse) {
    if (leader !== memberId || skipAssignment) return [];
    const { topic } = this.#options;
    const partitions = this.#client.partitions(topic);
    const ids = members.map((member) => member.memberId).toSorted();
    return ids.map((id, at) => {
      const from = Math.ceil((at * partitions.length) / ids.length);
      const to = Math.ceil(((at + 1) * partitions.length) / ids.length);
      const assignedPartitions = [{ topic, partitions: partitions.slice(from, to) }];
      const assignment = encodeAssignment(
        { assignedPartitions, userData: null },
        SUBSCRIPTION_VERSION,
      );
      return syncGroupRequestAssignment({ memberId: id, assignment });
    });
  }

  /** Calls the coordinator. Undefined: it has not answered. */
  async #callCoordinator<Request, Response>(
    api: SimulatedKafkaApiCodecs<Request, Response>,
    request: Request,
    errorOf: (response: Response) => number = errorCodeOfResponse,
  ): Promise<Response | undefined> {
    try {
      this.#coordinator ??= await this.#findCoordinator();
      if (this.#coordinator === undefined) return undefined;
      const timeoutMs = WAITING.has(api.key)
        ? this.#options.rebalanceTimeoutMs + WAITING_MORE_MS
        : undefined;
      const response = await this.#client.call(this.#coordinator, api, request, timeoutMs);
      const errorCode = errorOf(response);
      if (OTHER_COORDINATOR.has(errorCode)) this.#coordinator = undefined;
      if (errorCode === UNKNOWN_MEMBER_ID) this.#memberId = '';
      return response;
    } catch (error) {
      if (!(error instanceof KafkaDisconnected)) throw error;
      this.#coordinator = undefined;
      return undefined;
    }
  }

  async #findCoordinator(): Promise<number | undefined> {
    const { group: key } = this.#options;
    await this.#client.pause(BACKOFF_MS);
    // Refresh the metadata, from which the client learns the coordinator's address.
    await this.#client.refresh([this.#options.topic]);
    return findCoordinator(this.#client, 'group', key);
  }
}

const errorCodeOfResponse = (response: unknown): number =>
  (response as { readonly errorCode?: number }).errorCode ?? 0;
