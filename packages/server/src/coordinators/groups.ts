/**
 * The coordinators of groups on this broker, and the way to those on others. A group belongs to a
 * partition of `__consumer_offsets` by the hash of its id, as in Kafka, and the leader of that
 * partition coordinates it.
 */
import { ApiError } from '@relevo/base/errors';
import { GROUPS_TOPIC, groupPartition } from '@relevo/base/groups-topic';
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { DECISION_BYTES_MAX } from '@relevo/base/limits';
import { GROUPS_LEVEL, METADATA_VERSION, levelOf } from '@relevo/controller/features';
import type { ClusterImage, TopicImage } from '@relevo/controller/image';
import type { MetadataDelta } from '@relevo/controller/replay';
import type {
  CommittedOffset,
  GroupCalls,
  GroupNotice,
  GroupSummary,
} from '@relevo/coordination/groups/group-calls';
import type { GroupRequest, GroupResponse } from '@relevo/coordination/groups/group-shard';
import { checkGroupId } from '@relevo/coordination/groups/heartbeat-checks';
import type { Shard } from '@relevo/coordination/shard';
import { whyNoLeader } from '../metadata/no-leader.ts';
import type { InternalTopics } from '../services/internal-topics.ts';
import type { CoordinatorOffsets } from './floor-sender.ts';
import type {
  CallOfGroup,
  GroupCallOptions,
  GroupHost,
  ListedGroups,
  LocatedCoordinator,
  PassedOnCall,
} from './group-host.ts';
import { changedTopics } from './image-catalog.ts';
import type { OtherCoordinators } from './other-coordinators.ts';
import { ShardHost } from './shard-host.ts';
import type { ShardHostDeps } from './shard-host.ts';

/** About the memory that a waiting call needs, and that each of its offsets adds. */
const CALL_BYTES = 1024;
const OFFSET_BYTES = 200;

export interface GroupsDeps extends ShardHostDeps {
  readonly image: () => ClusterImage;
  readonly internalTopics: InternalTopics;
  readonly others: OtherCoordinators;
  readonly newShard: () => Shard<GroupRequest, GroupResponse, GroupNotice>;
  readonly committed: (offsets: readonly CommittedOffset[]) => void;
}

export interface GroupsOptions {
  readonly brokerId: BrokerId;
  /** The number of partitions that `__consumer_offsets` is created with. */
  readonly partitions: number;
  readonly replicationFactor: number;
  readonly segmentBytes: number;
}

export interface GroupEvents {
  notify(notice: GroupNotice): void;
  /** This broker no longer coordinates the groups of this partition. */
  lost(partition: number): void;
}

export class Groups implements GroupHost {
  readonly #deps: GroupsDeps;
  readonly #options: GroupsOptions;
  readonly #host: ShardHost<GroupRequest, GroupResponse, GroupNotice>;
  readonly #watchers = new Set<GroupEvents>();
  #creating: Promise<void> | undefined;

  constructor(deps: GroupsDeps, options: GroupsOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#host = new ShardHost(deps, {
      topic: GROUPS_TOPIC,
      newShard: deps.newShard,
      notify: (notice) => {
        for (const watcher of this.#watchers) watcher.notify(notice);
      },
      lost: (partition) => {
        for (const watcher of this.#watchers) watcher.lost(partition);
      },
    });
  }

  /** For the doors that members are connected to. */
  watch(watcher: GroupEvents): void {
    this.#watchers.add(watcher);
  }

  imageChanged(delta: MetadataDelta): void {
    const names = changedTopics(delta);
    if (names.size > 0) this.#host.topicsChanged(names);
  }

  stop(): void {
    this.#host.stop();
  }

  async locate(group: string): Promise<LocatedCoordinator> {
    checkGroupId(group);
    const topic = this.#topic ?? (await this.#create());
    const partition = groupPartition(group, topic.partitions.length);
    const known = topic.partitions[partition];
    if (known !== undefined && known.leader !== NO_BROKER) {
      return { brokerId: known.leader, partition };
    }
    const why = known === undefined ? 'it does not exist' : whyNoLeader(known);
    const message = `group "${group}" has no coordinator, because ${GROUPS_TOPIC}-${partition} has no leader: ${why}`;
    throw new ApiError('COORDINATOR_NOT_AVAILABLE', message);
  }

  /** The partition of `__consumer_offsets` that has the state of the group. */
  partitionOf(group: string): number | undefined {
    const topic = this.#topic;
    return topic && groupPartition(group, topic.partitions.length);
  }

  callHere<Kind extends CallOfGroup>(
    kind: Kind,
    request: GroupCalls[Kind][0],
    { onStart }: GroupCallOptions = {},
  ): Promise<GroupCalls[Kind][1]> {
    const partition = this.partitionOf(request.group);
    if (partition === undefined) {
      const message =
        'no broker coordinates the group yet: find its coordinator first (FindCoordinator)';
      return Promise.reject(new ApiError('NOT_COORDINATOR', message));
    }
    return this.#ask(partition, kind, request, onStart);
  }

  async call<Kind extends PassedOnCall>(
    kind: Kind,
    request: GroupCalls[Kind][0],
    options: { readonly deadlineMs?: number } = {},
  ): Promise<GroupCalls[Kind][1]> {
    const { brokerId } = await this.locate(request.group);
    if (brokerId === this.#options.brokerId) return this.callHere(kind, request);
    return this.#deps.others.call(brokerId, kind, request, options.deadlineMs);
  }

  async listHere(): Promise<readonly GroupSummary[]> {
    const { brokerId } = this.#options;
    const led = (this.#topic?.partitions ?? []).flatMap(({ leader }, partition) =>
      leader === brokerId ? [partition] : [],
    );
    const lists = led.map((partition) => this.#ask(partition, 'listGroups', undefined));
    return (await Promise.all(lists)).flat();
  }

  /** From the coordinators here that answer. */
  async lowestOffsets(topics: ReadonlySet<string>): Promise<readonly CoordinatorOffsets[]> {
    const { id: topicId = '', partitions = [] } = this.#topic ?? {};
    const answers = [...partitions.keys()].map(async (partition) => {
      const led = this.#deps.partitions.led({ topicId, partition });
      if (led === undefined) return [];
      try {
        const lowest = await this.#ask(partition, 'lowestOffsets', { topics });
        return [{ partition, leaderEpoch: led.leaderEpoch, lowest }];
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
        return [];
      }
    });
    return (await Promise.all(answers)).flat();
  }

  async list(): Promise<ListedGroups> {
    const brokers = new Set(this.#topic?.partitions.map(({ leader }) => leader));
    const missingBrokers: BrokerId[] = [];
    const lists = [...brokers].map(async (coordinator) => {
      if (coordinator === NO_BROKER) return [];
      try {
        const isHere = coordinator === this.#options.brokerId;
        const found = await (isHere ? this.listHere() : this.#deps.others.list(coordinator));
        return found.map((summary) => ({ ...summary, coordinator }));
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
        missingBrokers.push(coordinator);
        return [];
      }
    });
    return { groups: (await Promise.all(lists)).flat(), missingBrokers };
  }

  #ask<Kind extends keyof GroupCalls>(
    partition: number,
    kind: Kind,
    request: GroupCalls[Kind][0],
    onStart?: (forget: () => void) => void,
  ): Promise<GroupCalls[Kind][1]> {
    return new Promise((resolve, reject) => {
      // `GroupCalls` pairs each kind with its request and its response.
      const asked = { kind, request } as GroupRequest;
      const forget = this.#host.call(partition, asked, sizeOf(asked), (outcome) => {
        const isCommitted = 'response' in outcome && asked.kind === 'commitOffsets';
        if (isCommitted) this.#deps.committed(asked.request.offsets);
        if ('response' in outcome) resolve(outcome.response as GroupCalls[Kind][1]);
        else reject(refusalOf(kind, outcome.refusal));
      });
      if (forget !== undefined) onStart?.(forget);
    });
  }

  get #topic(): TopicImage | undefined {
    return this.#deps.internalTopics.find(GROUPS_TOPIC);
  }

  /** Waits for enough brokers: the replication factor cannot be raised later (KIP-115). */
  async #create(): Promise<TopicImage> {
    const { image, internalTopics } = this.#deps;
    const { partitions, replicationFactor, segmentBytes } = this.#options;
    if (levelOf(image().features, METADATA_VERSION) < GROUPS_LEVEL) {
      const message = `groups need metadata.version ${GROUPS_LEVEL}: they work as soon as all nodes run a version that supports it`;
      throw new ApiError('COORDINATOR_NOT_AVAILABLE', message);
    }
    const config = new Map([
      ['cleanup.policy', 'compact'],
      ['segment.bytes', String(segmentBytes)],
      // The default of the brokers may be less than a coordinator needs.
      ['max.message.bytes', String(DECISION_BYTES_MAX)],
    ]);
    const topic = { name: GROUPS_TOPIC, partitions, replicationFactor, config };
    this.#creating ??= internalTopics.ensure(topic).finally(() => (this.#creating = undefined));
    let reason = 'it was just created';
    try {
      await this.#creating;
      const created = this.#topic;
      if (created !== undefined) return created;
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      reason = error.message;
      if (error.code === 'INVALID_REPLICATION_FACTOR') {
        reason += ' (offsets.topic.replication.factor)';
      }
    }
    const message = `${GROUPS_TOPIC}, the topic with the state of all groups, is not available yet: ${reason}`;
    throw new ApiError('COORDINATOR_NOT_AVAILABLE', message);
  }
}

const sizeOf = ({ kind, request }: GroupRequest): number =>
  kind === 'commitOffsets' ? CALL_BYTES + request.offsets.length * OFFSET_BYTES : CALL_BYTES;

function refusalOf(
  kind: keyof GroupCalls,
  { code, message }: { readonly code: ApiError['code']; readonly message: string },
): ApiError {
  const isTooLarge = code === 'MESSAGE_TOO_LARGE' && kind === 'commitOffsets';
  return new ApiError(isTooLarge ? 'INVALID_COMMIT_OFFSET_SIZE' : code, message);
}
