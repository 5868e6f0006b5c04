/** The coordinators of groups, with their state in `__consumer_offsets`. */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { MetadataDelta } from '@relevo/controller/replay';
import type {
  CommittedOffset,
  FetchOffsets,
  GroupCoordinatorCallTypes,
  HeartbeatNowNotice,
  GroupSummary,
  MemberInEpoch,
  MirrorOffsetSyncRound,
  BatchedHeartbeatAnswers,
} from '@relevo/coordination/groups/group-calls';
import type {
  GroupRequest,
  GroupResponse,
} from '@relevo/coordination/groups/group-coordinator-shard';
import { checkGroupId, checkOffsetsGroupId } from '@relevo/coordination/groups/heartbeat-checks';
import type {
  CoordinatorStateShard,
  ProducerIdAndEpochOfShardWrite,
} from '@relevo/coordination/shard';
import type { TransactionMarker } from '@relevo/replicas/partition-io';
import type { MetadataFreshness } from '../lifecycle/metadata-freshness.ts';
import type { InterBrokerCall } from '../peers/inter-broker-calls.ts';
import {
  FORWARDED_GROUP_CALL,
  GROUP_COORDINATOR_PLACEHOLDER_CALL,
  LIST_GROUPS_CALL,
} from '../peers/calls/groups.ts';
import type {
  ForwardedGroupCallKind,
  ForwardedGroupRequest,
  ForwardedGroupResponse,
} from '../peers/calls/groups.ts';
import { InternalTopicCoordinatorRouter } from './internal-topic-coordinator-router.ts';
import type {
  CoordinatorRouterDeps,
  LocalCoordinatorCallOptions,
  LocatedCoordinator,
} from './internal-topic-coordinator-router.ts';
import { minOffsetsOfCoordinators } from './min-offset-sender.ts';
import type { CoordinatorMinOffsets } from './min-offset-sender.ts';
import { GroupEvictor } from './group-evictor.ts';
import type { SingleGroupCallKind, GroupCoordinatorAccess, ListedGroups } from './group-host.ts';
import { TxnOffsetCommitGuards } from './marker-guards.ts';
import type { TxnOffsetCommitGuard } from './marker-guards.ts';

/** The estimated memory of each offset in a commit that waits for the coordinator's answer. */
const OFFSET_BYTES = 200;
const APPEND_ROUND_MS = 10;
/**
 * How long each broker may take to list its groups. One that hangs must not hold up the whole list.
 */
const LIST_DEADLINE_MS = 3_000;

export interface GroupCoordinatorsDeps extends CoordinatorRouterDeps {
  readonly freshness: Pick<MetadataFreshness, 'isCurrent' | 'untilCurrent'>;
  readonly newShard: () => CoordinatorStateShard<GroupRequest, GroupResponse, HeartbeatNowNotice>;
  readonly committed: (offsets: readonly CommittedOffset[]) => void;
}

export interface GroupCoordinatorsOptions {
  readonly brokerId: BrokerId;
  /** The number of partitions that `__consumer_offsets` is created with. */
  readonly partitions: number;
  readonly replicationFactor: number | undefined;
  readonly segmentBytes: number;
}

export interface GroupCoordinatorCallbacks {
  notify(notice: HeartbeatNowNotice): void;
  /**
   * Called when this broker stops coordinating the groups of this partition of
   * `__consumer_offsets`.
   */
  lost(partition: number): void;
}

export class GroupCoordinators implements GroupCoordinatorAccess {
  readonly #deps: GroupCoordinatorsDeps;
  readonly #coordinators: InternalTopicCoordinatorRouter<
    GroupCoordinatorCallTypes,
    HeartbeatNowNotice
  >;
  readonly #guards: TxnOffsetCommitGuards;
  readonly #evictor: GroupEvictor;
  readonly #watchers = new Set<GroupCoordinatorCallbacks>();
  readonly #callAt: InterBrokerCall<ForwardedGroupRequest, ForwardedGroupResponse>;
  readonly #listAt: InterBrokerCall<undefined, readonly GroupSummary[]>;

  constructor(deps: GroupCoordinatorsDeps, options: GroupCoordinatorsOptions) {
    this.#deps = deps;
    this.#guards = new TxnOffsetCommitGuards(deps.partitions);
    this.#coordinators = new InternalTopicCoordinatorRouter<
      GroupCoordinatorCallTypes,
      HeartbeatNowNotice
    >(deps, {
      ...options,
      call: GROUP_COORDINATOR_PLACEHOLDER_CALL,
      appendRoundMs: APPEND_ROUND_MS,
      names: {
        feature: 'groups',
        key: 'group',
        replicationSetting: 'offsets.topic.replication.factor',
      },
      sizeOf: (call) => offsetsIn(call).length * OFFSET_BYTES,
      newShard: deps.newShard,
      notify: (notice) => {
        for (const watcher of this.#watchers) watcher.notify(notice);
      },
      lost: (partition) => {
        for (const watcher of this.#watchers) watcher.lost(partition);
      },
    });
    this.#evictor = new GroupEvictor({ ...deps, coordinators: this.#coordinators });
    const { brokerCalls: calls } = deps;
    this.#callAt = calls.define(FORWARDED_GROUP_CALL, ({ kind, request }) =>
      this.callHere(kind, request),
    );
    this.#listAt = calls.define(LIST_GROUPS_CALL, () => this.listHere());
  }

  /**
   * Subscribes to events of this broker's group coordinators, such as a member getting a new
   * assignment, or groups moving to another broker's coordinator.
   */
  watch(watcher: GroupCoordinatorCallbacks): void {
    this.#watchers.add(watcher);
  }

  imageChanged(delta: MetadataDelta): void {
    this.#coordinators.imageChanged(delta);
  }

  rightsChanged(): void {
    this.#coordinators.rightsChanged();
  }

  stop(): void {
    this.#evictor.stop();
    this.#coordinators.stop();
  }

  async locate(group: string): Promise<LocatedCoordinator> {
    checkOffsetsGroupId(group);
    return this.#coordinators.locate(group);
  }

  /** The partition of `__consumer_offsets` that has the state of the group. */
  partitionOf(group: string): number | undefined {
    return this.#coordinators.partitionOf(group);
  }

  async callHere<Kind extends SingleGroupCallKind>(
    kind: Kind,
    request: GroupCoordinatorCallTypes[Kind][0],
    options?: LocalCoordinatorCallOptions,
  ): Promise<GroupCoordinatorCallTypes[Kind][1]> {
    // The cast is safe, because `GroupCoordinatorCallTypes` pairs each kind with its request.
    const call = { kind, request } as GroupRequest;
    const mayBeStale =
      (call.kind === 'fetchOffsets' && this.#mayMissRestore(call.request)) ||
      (call.kind === 'commitOffsets' && this.#mayMissNewPartition(call.request));
    if (mayBeStale) {
      await this.#deps.freshness.untilCurrent().catch((error: unknown) => {
        throw new ApiError('COORDINATOR_LOAD_IN_PROGRESS', errorMessageOf(error), { cause: error });
      });
    }
    const offsets = offsetsIn(call);
    try {
      const response = await this.#coordinators.callHere(request.group, kind, request, options);
      if (offsets.length > 0) this.#deps.committed(offsets);
      return response;
    } catch (error) {
      const isTooLarge = error instanceof ApiError && error.code === 'MESSAGE_TOO_LARGE';
      if (!isTooLarge || offsets.length === 0) throw error;
      throw new ApiError('INVALID_COMMIT_OFFSET_SIZE', error.message);
    }
  }

  /**
   * Whether this broker must refresh its metadata before answering an OffsetFetch, because a
   * deleted topic may just have been restored. With stale metadata, the broker would wrongly tell
   * the consumer that it has no committed offsets in that topic.
   */
  #mayMissRestore({ topics = [] }: FetchOffsets): boolean {
    const { hiddenTopics, topicsByName } = this.#deps.image();
    return hiddenTopics.size > 0 || topics.some(({ topic }) => !topicsByName.has(topic));
  }

  /**
   * Whether a commit from outside the group names a partition that this broker may not have heard of
   * yet, while its sender has, as the topic id shows. Resets and HTTP takes would fail with a final
   * error. Members are left out: they retry, and a wait could reorder their commits.
   */
  #mayMissNewPartition({
    memberId,
    offsets,
  }: GroupCoordinatorCallTypes['commitOffsets'][0]): boolean {
    if (memberId !== '') return false;
    const { topicsByName } = this.#deps.image();
    return offsets.some(({ topic, topicId = '', partition }) => {
      const known = topicsByName.get(topic);
      return topicId !== '' && (known?.id !== topicId || partition >= known.partitions.length);
    });
  }

  async call<Kind extends ForwardedGroupCallKind>(
    kind: Kind,
    request: GroupCoordinatorCallTypes[Kind][0],
    options: { readonly deadlineMs?: number } = {},
  ): Promise<GroupCoordinatorCallTypes[Kind][1]> {
    const { brokerId } = await this.locate(request.group);
    return this.#callAt(brokerId, { kind, request }, options.deadlineMs);
  }

  /**
   * Call this before a transactional offset commit. The returned object later tells whether the
   * producer's transaction may have ended meanwhile, in which case the offsets must not be written.
   * Throws NOT_COORDINATOR if another broker coordinates the group.
   */
  guard(group: string, producer: ProducerIdAndEpochOfShardWrite): TxnOffsetCommitGuard {
    checkGroupId(group);
    const topicId = this.#coordinators.topic?.id ?? '';
    return this.#guards.open({ topicId, partition: this.partitionOf(group) ?? 0 }, producer);
  }

  /**
   * Ends a transaction in a partition of `__consumer_offsets` that this broker leads. A repeated marker succeeds. Rejects
   * with a retriable ApiError, or with TRANSACTION_COORDINATOR_FENCED.
   */
  writeMarker(partition: number, marker: TransactionMarker): Promise<void> {
    this.#guards.arrived(marker);
    return this.#coordinators.callShard(partition, 'writeMarker', marker);
  }

  /**
   * Renews the sessions of several members, whose groups are all in this partition of
   * `__consumer_offsets`.
   */
  renewMembers(
    partition: number,
    members: readonly MemberInEpoch[],
  ): Promise<BatchedHeartbeatAnswers> {
    return this.#coordinators.callShard(partition, 'renewMembers', members);
  }

  beginOffsetRound(partition: number, round: MirrorOffsetSyncRound): Promise<void> {
    return this.#coordinators.callShard(partition, 'beginOffsetRound', round);
  }

  async listHere(): Promise<readonly GroupSummary[]> {
    const led = this.#coordinators.partitionsHere();
    const lists = led.map((partition) =>
      this.#coordinators.callShard(partition, 'listGroups', undefined),
    );
    return (await Promise.all(lists)).flat();
  }

  /**
   * Returns the lowest offsets that groups have committed in the partitions of `topics`, from each
   * coordinator on this broker that answers.
   */
  lowestOffsets(topics: ReadonlySet<string>): Promise<readonly CoordinatorMinOffsets[]> {
    return minOffsetsOfCoordinators(this.#coordinators.topic, this.#deps.partitions, (partition) =>
      this.#coordinators.callShard(partition, 'lowestOffsets', { topics }),
    );
  }

  async list(): Promise<ListedGroups> {
    const brokers = new Set(this.#coordinators.topic?.partitions.map(({ leader }) => leader));
    const missingBrokers: BrokerId[] = [];
    const lists = [...brokers].map(async (coordinator) => {
      if (coordinator === NO_BROKER) {
        missingBrokers.push(coordinator);
        return [];
      }
      try {
        const found = await this.#listAt(coordinator, undefined, LIST_DEADLINE_MS);
        return found.map((summary) => ({ ...summary, coordinator }));
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
        missingBrokers.push(coordinator);
        return [];
      }
    });
    return { groups: (await Promise.all(lists)).flat(), missingBrokers };
  }
}

/** The offsets that a call commits. */
const offsetsIn = ({ kind, request }: GroupRequest): readonly CommittedOffset[] =>
  kind === 'commitOffsets' || kind === 'commitInTransaction' ? request.offsets : [];
