/**
 * Admin operations on queues (share groups). Any broker serves them, by calling the group
 * coordinator for members and the share coordinator for offsets. Failures are reported as
 * ApiErrors.
 */
import { ApiError, ignoreApiError } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import type { JobCopyOffsetLink } from '@relevo/client-core/work/job-copy';
import { redriveTransactionalAndGroupId } from '@relevo/client-core/work/redrive-id';
import type {
  DescribedGroupSetting,
  ShareOffsetReset,
} from '@relevo/controller/settings/group-config';
import { checkGroupId, unknownGroupError } from '@relevo/coordination/groups/heartbeat-checks';
import type { ShareGroupDescription } from '@relevo/coordination/groups/share-calls';
import type { FailedJob } from '@relevo/coordination/shares/share-calls';
import { LISTABLE_OR_DELETED_STATES } from '@relevo/domain/queue-headers';
import { healthReportWithoutForbiddenTopics } from '@relevo/domain/reader-report';
import { deleteRedriveGroupOf } from '@relevo/groups/redrive-groups';
import { OffsetResetPlanner, checkOffsetResetPlans } from '@relevo/groups/reset-planner';
import type {
  NamedTopicPartitions,
  GroupOffsetResetRequest,
  PartitionOffsetResetPlan,
  OffsetResetPlannerDeps,
} from '@relevo/groups/reset-planner';
import { retryWhile } from '@relevo/node/coordinators/retries';
import type { PeekedJob, SharePartitionDescription } from '@relevo/node/peers/calls/queues';
import type { PartitionAddress, Refusal } from '@relevo/replicas/partition-io';
import type { AccessControl } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import {
  checkRequestEntryCount,
  distinctRequestEntries,
} from '@relevo/services/core/request-limits';
import type {
  CurrentSettingValues,
  ResolvedSettingChange,
} from '@relevo/services/core/setting-changes';
import type { SharePartitionStartOffset } from '../shares/share-io.ts';
import { withoutStrayQueues } from '../shares/stray-queues.ts';
import { deadLetterWriterPrincipal } from '@relevo/services/core/owners';
import { RetriedJobCopyTracker } from './retried-job-copy-tracker.ts';
import type { RetriedJobCopyTrackerDeps } from './retried-job-copy-tracker.ts';
import {
  authorizeDeadLetters,
  checkNoDeadLetterLoop,
  checkQueueCanReadPartition,
  deadLetterTopicOfSettings,
  whyQueueCannotRead,
} from './queue-checks.ts';
import { storeQueueDefaults } from './store-queue-defaults.ts';
import type { QueueSettingsService } from './queue-settings-service.ts';
import type { QueueWorkerServiceDeps } from './queue-stream.ts';

const ORDERING = 'share.ordering';
const PEEK_MAX = 1_000;
const COORDINATOR_WAIT_MS = 10_000;
/** The values reported for a partition that the group has not read, or that does not exist. */
const NO_STATE = { startOffset: -1, leaderEpoch: -1, lag: -1 };
const UNKNOWN_TOPIC: Refusal = {
  code: 'UNKNOWN_TOPIC_OR_PARTITION',
  message: 'the topic does not exist',
};

export type QueueAdminDeps = OffsetResetPlannerDeps &
  QueueWorkerServiceDeps &
  RetriedJobCopyTrackerDeps;

/** See `CancelJobResponse` in `queue_admin.proto`. */
export interface CancelJobResult {
  readonly outcome: 'cancelled' | 'running' | 'finished';
}

/** See `CreateQueueRequest` in `queue_admin.proto`. */
interface NewQueue {
  readonly group: string;
  readonly topics: readonly string[];
  readonly set: ReadonlyMap<string, string>;
}

export interface QueuePartition extends SharePartitionDescription {
  readonly topic: string;
}

interface QueueSetting extends DescribedGroupSetting {
  /** Why the value may not have the effect that its user expects. */
  readonly warning: string | undefined;
}

export interface QueueDescription extends ShareGroupDescription {
  readonly isPaused: boolean;
  readonly settings: readonly QueueSetting[];
  readonly partitions: readonly QueuePartition[];
}

/**
 * The outcome for one topic of a request. `topicId` is missing if the topic is unknown or refused.
 */
export interface QueueAdminPerTopicResult {
  readonly topic: string;
  readonly topicId?: string;
  readonly refusal?: Refusal;
}

export interface QueueTopicOffsets extends QueueAdminPerTopicResult {
  readonly partitions: readonly Pick<QueuePartition, 'partition' | keyof typeof NO_STATE>[];
}

export interface QueueTopicStartOffsets {
  readonly topic: string;
  readonly partitions: readonly Omit<SharePartitionStartOffset, 'topicId'>[];
}

export interface SetQueueStartOffsetsOutcome extends QueueAdminPerTopicResult {
  readonly partitions: readonly { partition: number; refusal: Refusal | undefined }[];
}

interface InQueue {
  readonly group: string;
  readonly topic: string;
  readonly partition: number;
}

export class QueueAdmin {
  readonly copies: RetriedJobCopyTracker;
  readonly #deps: QueueAdminDeps;
  readonly #access: AccessControl;
  readonly #settings: QueueSettingsService;
  readonly #planner: OffsetResetPlanner;

  constructor(deps: QueueAdminDeps) {
    this.#deps = deps;
    this.#access = deps.access;
    this.#settings = deps.queueSettings;
    this.copies = new RetriedJobCopyTracker(deps);
    this.#planner = new OffsetResetPlanner(deps);
  }

  /**
   * Gives a queue what its first worker would: its settings, and start offsets in `topics`. What
   * the queue has read already stays as it is, so the call is safe to repeat.
   */
  async create(caller: Caller, { group, topics, set }: NewQueue): Promise<void> {
    this.#access.check(caller, 'takeJobs', 'group', group);
    const names = distinctRequestEntries('topics', topics);
    if (names.length === 0) throw new ApiError('INVALID_REQUEST', "name the queue's topics");
    for (const topic of names) this.#access.check(caller, 'takeJobs', 'topic', topic);
    checkGroupId(group);
    await this.#deps.freshness.untilCurrent();
    const topicIds = names.map((topic) => checkQueueCanReadPartition(this.#deps, caller, topic));
    checkNoDeadLetterLoop(set, names);
    const change = (): ResolvedSettingChange => ({ set, unset: [] });
    const configure = async (): Promise<void> => {
      if (set.size > 0) await this.alter(caller, group, change);
      await storeQueueDefaults(this.#deps, group);
    };
    const attempt = async (): Promise<void> => {
      if (set.size > 0) await this.alter(caller, group, change, true);
      try {
        await this.#whileEmpty(group, topicIds, async () => {
          await configure();
          for (const topic of names) await this.#startIn(caller, group, topic);
        });
      } catch (error) {
        if (!(error instanceof ApiError) || error.code !== 'NON_EMPTY_GROUP') throw error;
        // Workers give the queue its start offsets themselves, but only in their own topics.
        for (const topic of names) if (!(await this.#reads(group, topic))) throw error;
        await configure();
      }
    };
    const created = this.#patiently(attempt);
    await this.#access.audited(caller, 'createQueue', { group, topics: names }, created);
  }

  /** Rejects with RESOURCE_NOT_FOUND unless the queue exists, so that a misspelt name creates none. */
  async checkExists(
    caller: Caller,
    operation: 'alterSettings' | 'commitOffsets',
    group: string,
  ): Promise<void> {
    this.#access.check(caller, operation, 'group', group);
    const exists =
      (await this.#settings.describe(group)).some(({ isDefault }) => !isDefault) ||
      (await this.#deps.shares.starts(group)).length > 0 ||
      (await this.#membersOf(group)) !== undefined;
    if (!exists) throw unknownQueueError(`there is no queue "${group}"`, group, 'TOPIC');
  }

  /** Rejects with RESOURCE_NOT_FOUND unless the queue reads the topic. The caller checks the rights. */
  async checkReads(group: string, topic: string): Promise<void> {
    if (await this.#reads(group, topic)) return;
    throw unknownQueueError(`no queue "${group}" reads the topic "${topic}"`, group, topic);
  }

  /**
   * Describes a share group and its members. Rejects with GROUP_ID_NOT_FOUND. As in Kafka, the
   * caller must be allowed to see the topics of all members.
   */
  async members(caller: Caller, group: string): Promise<ShareGroupDescription> {
    this.#access.check(caller, 'describeGroup', 'group', group);
    const description = await this.#deps.groups.call('describeShareGroup', { group });
    const all = description.members.flatMap(({ topics }) => topics);
    if (all.every((topic) => this.#mayDescribe(caller, topic))) return description;
    const message = `group "${group}" reads a topic that you may not describe: ask an operator for that right`;
    throw new ApiError('TOPIC_AUTHORIZATION_FAILED', message);
  }

  /**
   * Describes a queue's members, settings and offsets. A group that only has settings is described
   * as empty. Rejects like `members`.
   */
  async describe(caller: Caller, group: string): Promise<QueueDescription> {
    this.#access.check(caller, 'describeGroup', 'group', group);
    const all = await this.#settings.describe(group);
    const description = await this.members(caller, group).catch((error: unknown) => {
      const isUnknown = error instanceof ApiError && error.code === 'GROUP_ID_NOT_FOUND';
      if (!isUnknown || all.every(({ isDefault }) => isDefault)) throw error;
      return { group, state: 'Empty', epoch: 0, members: [] } as const;
    });
    const settings = this.#access.allows(caller, 'describeSettings', 'group', group) ? all : [];
    const partitions = await this.#visibleOffsets(caller, group);
    return {
      ...description,
      isPaused: this.#settings.of(group).paused,
      members: description.members.map((one) =>
        healthReportWithoutForbiddenTopics(one, (topic) => this.#mayDescribe(caller, topic)),
      ),
      settings: this.#withWarnings(group, settings, partitions),
      partitions,
    };
  }

  /** Returns the settings of a share group. The group need not exist. */
  async describeSettings(caller: Caller, group: string): Promise<readonly DescribedGroupSetting[]> {
    this.#access.check(caller, 'describeSettings', 'group', group);
    return this.#settings.describe(group);
  }

  /**
   * Changes a share group's settings atomically, and returns all its settings. The group need not
   * exist.
   */
  async alter(
    caller: Caller,
    group: string,
    changeOf: (present: CurrentSettingValues) => ResolvedSettingChange,
    validateOnly = false,
  ): Promise<readonly QueueSetting[]> {
    this.#access.check(caller, 'alterSettings', 'group', group);
    const { set, unset } = changeOf(await this.#settings.describe(group));
    authorizeDeadLetters(this.#access, caller, set);
    let read: readonly QueuePartition[] | undefined = [];
    if (deadLetterTopicOfSettings(set) !== '') {
      read = await this.#offsets(group);
      checkNoDeadLetterLoop(
        set,
        read.map(({ topic }) => topic),
      );
    } else if (set.has(ORDERING)) read = await this.#offsets(group).catch(ignoreApiError);
    const change = { group, set, unset, validateOnly };
    const owner = deadLetterWriterPrincipal(this.#access, caller);
    await this.#access.audited(
      caller,
      'alterGroupSettings',
      change,
      this.#settings.change({ ...change, owner }, caller),
    );
    const settings = this.#withWarnings(group, this.#settings.known(group), read);
    // Most Kafka clients hide the message of a successful change, so the broker logs it too.
    for (const { warning } of settings) if (warning) this.#deps.logger.warn(warning, { group });
    return settings;
  }

  /**
   * Returns the group's start offsets and lag in `topics`. Without `topics`, it returns them for
   * all partitions that the group has started to read, sorted.
   */
  async offsets(
    caller: Caller,
    group: string,
    topics?: readonly NamedTopicPartitions[],
  ): Promise<readonly QueueTopicOffsets[]> {
    this.#access.check(caller, 'describeGroup', 'group', group);
    const all = await this.#visibleOffsets(caller, group);
    const byName = new Map(all.map((one) => [partitionName(one.topic, one.partition), one]));
    return (topics ?? topicsOf(all)).map(({ topic, partitions }) => ({
      ...this.#find(caller, 'describeGroup', topic),
      partitions: partitions.map(
        (partition) => byName.get(partitionName(topic, partition)) ?? { partition, ...NO_STATE },
      ),
    }));
  }

  /** The first `limit` unfinished jobs of a partition, or the first in `state`. Nothing is locked. */
  async peek(
    caller: Caller,
    request: InQueue & {
      readonly limit: number;
      readonly state?: string | undefined;
      readonly fromOffset?: number | undefined;
    },
  ): Promise<readonly PeekedJob[]> {
    const { group, limit, fromOffset: from = 0 } = request;
    checkLimit(limit);
    const state = LISTABLE_OR_DELETED_STATES.find((one) => one === request.state);
    if (request.state && state === undefined)
      throw new ApiError(
        'INVALID_REQUEST',
        `the state must be one of ${LISTABLE_OR_DELETED_STATES.join(', ')}`,
      );
    const at = await this.#authorizePartitionAccess(caller, request);
    return this.#deps.shares.peek(group, at, limit, { state, from });
  }

  /** Checks that the caller may retry jobs in this partition, and returns its address. */
  async admitRetry(caller: Caller, request: InQueue): Promise<PartitionAddress> {
    const at = await this.#authorizePartitionAccess(caller, request, 'cancelJobs');
    this.#access.check(caller, 'produce', 'topic', request.topic);
    await this.checkReads(request.group, request.topic);
    return at;
  }

  /** Stores the links of a client that redrives dead letters. It needs only rights that the redrive needs anyway. */
  async linkCopies(
    caller: Caller,
    {
      group,
      links,
      isCommitted,
    }: { group: string; links: readonly JobCopyOffsetLink[]; isCommitted: boolean },
  ): Promise<void> {
    this.#access.check(caller, 'commitOffsets', 'group', redriveTransactionalAndGroupId(group));
    checkLimit(links.length);
    for (const { topic } of links) this.#access.check(caller, 'produce', 'topic', topic);
    await this.copies.link(group, links, isCommitted);
  }

  /** The status of a job. After a retry or a redrive, it is that of the newest copy, with the copy's offset. */
  async job(caller: Caller, request: InQueue & { readonly offset: number }): Promise<PeekedJob> {
    const { group, offset } = request;
    if (offset < 0) throw new ApiError('INVALID_REQUEST', `offset ${offset} is below 0`);
    const at = await this.#authorizePartitionAccess(caller, request);
    return this.copies.newest(group, at, offset);
  }

  async cancel(
    caller: Caller,
    request: InQueue & { readonly offset: number },
  ): Promise<CancelJobResult> {
    const { shares } = this.#deps;
    const { group } = request;
    const at = await this.#authorizePartitionAccess(caller, request, 'cancelJobs');
    await this.checkReads(group, request.topic);
    const { offset } = await this.copies.newest(group, at, request.offset);
    const { state, isCancelled = false } = await shares.cancel(group, at, offset);
    return { outcome: state === 'held' ? 'running' : isCancelled ? 'cancelled' : 'finished' };
  }

  /** Lists the jobs that have failed for good in the topics that the caller may read, newest first. */
  async failed(
    caller: Caller,
    {
      group,
      skip,
      limit,
    }: { readonly group: string; readonly skip: number; readonly limit: number },
  ): Promise<{ jobs: (FailedJob & { topic: string })[]; total: number }> {
    this.#access.check(caller, 'peekJobs', 'group', group);
    checkLimit(limit);
    const all = await this.#offsets(group);
    // Describing the group throws if there is none, so that a mistyped name does not look like a healthy queue.
    if (all.length === 0) await this.#deps.groups.call('describeShareGroup', { group });
    const readable = all.filter(({ topic }) =>
      this.#access.allows(caller, 'peekJobs', 'topic', topic),
    );
    const names = new Map(readable.map(({ topicId, topic }) => [topicId, topic]));
    const { jobs, total } = await this.#deps.shares.failed({
      group,
      topicIds: [...names.keys()],
      skip,
      limit,
      logStarts: readable.map(({ topicId, partition, logStartOffset = 0 }) => ({
        topicId,
        partition,
        startOffset: logStartOffset,
      })),
    });
    return { jobs: jobs.map((job) => ({ ...job, topic: names.get(job.topicId) ?? '' })), total };
  }

  /**
   * Resets a share group's start offsets, or only previews the reset if `execute` is false. A real
   * reset changes nothing and fails if one offset cannot be determined. A preview reports errors
   * per partition, and also works while the group has members.
   */
  async reset(
    caller: Caller,
    reset: GroupOffsetResetRequest,
  ): Promise<readonly PartitionOffsetResetPlan[]> {
    const { group, topics, to, execute } = reset;
    this.#access.check(caller, 'commitOffsets', 'group', group);
    const present = await this.#visibleOffsets(caller, group);
    const moved = topics.length > 0 ? topics : to.kind === 'exact' ? to.offsets : present;
    for (const { topic } of moved) this.#access.check(caller, 'commitOffsets', 'topic', topic);
    // A reset that names no topics needs an existing group. Describing the group throws if there is
    // none.
    if (moved === present) await this.#deps.groups.call('describeShareGroup', { group });
    const offsets = present.map((one) => ({ ...one, offset: one.startOffset }));
    const plans = await this.#planner.plan(reset, offsets);
    if (!execute) return plans;
    checkOffsetResetPlans(plans);
    const starts = plans.map(({ topic, partition, after: startOffset }) => {
      const topicId = checkQueueCanReadPartition(this.#deps, caller, topic, partition);
      return { topicId, partition, startOffset };
    });
    await this.#access.audited(
      caller,
      'resetOffsets',
      reset,
      this.#resetStartOffsets(group, starts, async () => {
        const isNew = (await this.#deps.shares.starts(group)).length === 0;
        if (isNew) await storeQueueDefaults(this.#deps, group);
      }),
    );
    return plans;
  }

  /**
   * Sets the start offsets that are valid and authorized, and forgets the attempts, delays and
   * results in these partitions. Creates the group if needed. Rejects with NON_EMPTY_GROUP.
   */
  async setStarts(
    caller: Caller,
    group: string,
    topics: readonly QueueTopicStartOffsets[],
  ): Promise<readonly SetQueueStartOffsetsOutcome[]> {
    this.#access.check(caller, 'commitOffsets', 'group', group);
    const count = topics.reduce((sum, { partitions }) => sum + partitions.length, 0);
    checkRequestEntryCount('partitions', count);
    const starts: SharePartitionStartOffset[] = [];
    const outcomes = topics.map(({ topic, partitions: wanted }) => {
      const found = this.#find(caller, 'commitOffsets', topic);
      const { topicId = '' } = found;
      const partitions = wanted.map(({ partition, startOffset }) => {
        const refusal =
          found.refusal ??
          whyQueueCannotRead(this.#deps.image(), topic, partition) ??
          whyNoOffset(startOffset);
        if (refusal === undefined) starts.push({ topicId, partition, startOffset });
        return { partition, refusal };
      });
      return { ...found, partitions };
    });
    await this.#access.audited(
      caller,
      'resetOffsets',
      { group, starts },
      this.#resetStartOffsets(group, starts),
    );
    return outcomes;
  }

  /**
   * Deletes the group's offsets in these topics, so that it starts them anew, as
   * `share.auto.offset.reset` says. Rejects with NON_EMPTY_GROUP.
   */
  async deleteOffsets(
    caller: Caller,
    group: string,
    topics: readonly string[],
  ): Promise<readonly QueueAdminPerTopicResult[]> {
    this.#access.check(caller, 'deleteGroup', 'group', group);
    const found = distinctRequestEntries('topics', topics).map((name) =>
      this.#find(caller, 'deleteGroup', name),
    );
    const topicIds = found.flatMap(({ topicId }) => topicId ?? []);
    await this.#whileEmpty(group, [], async (exists) => {
      if (!exists) throw unknownGroupError(group);
      if (topicIds.length > 0)
        await this.#access.audited(
          caller,
          'deleteOffsets',
          { group, topics },
          this.#deps.shares.delete(group, topicIds),
        );
    });
    return found.map((one) =>
      one.topicId === undefined ? { refusal: UNKNOWN_TOPIC, ...one } : one,
    );
  }

  /**
   * Deletes the group with its offsets and settings. The group goes last, so a call that failed can be repeated. Rejects
   * with NON_EMPTY_GROUP or GROUP_ID_NOT_FOUND.
   */
  async delete(
    caller: Caller,
    group: string,
    options: { readonly keepsSettings?: boolean } = {},
  ): Promise<void> {
    this.#access.check(caller, 'deleteGroup', 'group', group);
    const deletesSettings =
      options.keepsSettings !== true &&
      (await this.#settings.describe(group)).some(({ isDefault }) => !isDefault);
    await this.#whileEmpty(group, [], async (exists) => {
      // Offsets can exist without the group, if a client has fetched without joining it.
      const isKnown = exists || deletesSettings || (await this.#offsets(group)).length > 0;
      if (!isKnown) throw unknownGroupError(group);
      await this.#access.audited(caller, 'deleteGroup', { group }, this.#deps.shares.delete(group));
      if (deletesSettings)
        await this.#settings.change({ group, set: new Map(), unset: 'others' }, caller);
      return 'delete';
    });
    await deleteRedriveGroupOf(this.#deps.groups, group);
  }

  /** Gives a locked queue start offsets in those partitions of the topic that have none. */
  async #startIn(caller: Caller, group: string, topic: string): Promise<void> {
    const { shares, clock } = this.#deps;
    const topicId = checkQueueCanReadPartition(this.#deps, caller, topic);
    const present = (await shares.starts(group)).filter((one) => one.topicId === topicId);
    const started = new Set(present.map(({ partition }) => partition));
    const partitions = this.#planner.allOf(topic).filter((one) => !started.has(one));
    if (partitions.length === 0) return;
    // A partition that was added to a topic of the queue is read from its beginning.
    const from: ShareOffsetReset =
      started.size > 0 ? { kind: 'earliest' } : this.#settings.of(group).autoOffsetReset;
    const to: GroupOffsetResetRequest['to'] =
      from.kind === 'byDuration'
        ? { kind: 'time', timestampMs: Math.max(0, Math.floor(clock.wallMs() - from.durationMs)) }
        : from;
    const plans = await this.#planner.plan({ topics: [{ topic, partitions }], to }, []);
    checkOffsetResetPlans(plans);
    await shares.reset(
      group,
      plans.map(({ partition, after: startOffset }) => ({ topicId, partition, startOffset })),
    );
  }

  /** Whether the queue has start offsets in the topic and is not stray, or has a worker that is about to get some. */
  async #reads(group: string, topic: string): Promise<boolean> {
    const topicId = this.#deps.image().topicsByName.get(topic)?.id;
    if ((await this.#deps.shares.starts(group)).some((one) => one.topicId === topicId))
      return (await withoutStrayQueues(this.#deps, [{ group, topic }])).length > 0;
    return (await this.#membersOf(group))?.some(({ topics }) => topics.includes(topic)) === true;
  }

  /** Returns undefined if no share group has this name. */
  async #membersOf(group: string): Promise<ShareGroupDescription['members'] | undefined> {
    const { groups } = this.#deps;
    try {
      return (await this.#patiently(() => groups.call('describeShareGroup', { group }))).members;
    } catch (error) {
      if (error instanceof ApiError && error.code === 'GROUP_ID_NOT_FOUND') return undefined;
      throw error;
    }
  }

  /** Repeats `work` while coordinators start or move, because clients over HTTP do not. */
  #patiently<Result>(work: () => Promise<Result>): Promise<Result> {
    const { clock } = this.#deps;
    const endMs = clock.monotonicMs() + COORDINATOR_WAIT_MS;
    const shouldContinue = ({ code }: ApiError): boolean =>
      code !== 'DISK_FULL' && clock.monotonicMs() < endMs;
    return retryWhile(this.#deps, shouldContinue, work);
  }

  /** `read` are the queue's partitions. If they are unknown, the queue is taken to have several topics. */
  #withWarnings(
    group: string,
    settings: readonly DescribedGroupSetting[],
    read: readonly QueuePartition[] | undefined,
  ): QueueSetting[] {
    const [warning] = this.#settings.warnings(group, read ? topicsOf(read).length : Infinity);
    return settings.map((one) => ({
      ...one,
      warning: one.name === ORDERING ? warning : undefined,
    }));
  }

  #mayDescribe(caller: Caller, topic: string): boolean {
    return this.#access.allows(caller, 'describeGroup', 'topic', topic);
  }

  #find(
    caller: Caller,
    operation: 'describeGroup' | 'commitOffsets' | 'deleteGroup',
    topic: string,
  ): QueueAdminPerTopicResult {
    const refusal = this.#access.refusal(caller, operation, 'topic', topic);
    if (refusal !== undefined) return { topic, refusal };
    const known = this.#deps.image().topicsByName.get(topic);
    return known === undefined || known.internal ? { topic } : { topic, topicId: known.id };
  }

  async #authorizePartitionAccess(
    caller: Caller,
    { group, topic, partition }: InQueue,
    operation: 'peekJobs' | 'cancelJobs' = 'peekJobs',
  ): Promise<PartitionAddress> {
    const { image, freshness } = this.#deps;
    this.#access.check(caller, operation, 'group', group);
    this.#access.check(caller, operation, 'topic', topic);
    // The partition may just have been created through another broker.
    if (image().topicsByName.get(topic)?.partitions[partition] === undefined)
      await freshness.untilCurrent();
    checkGroupId(group);
    return { topicId: checkQueueCanReadPartition(this.#deps, caller, topic, partition), partition };
  }

  async #visibleOffsets(caller: Caller, group: string): Promise<readonly QueuePartition[]> {
    return (await this.#offsets(group))
      .filter(({ topic }) => this.#mayDescribe(caller, topic))
      .map((one) =>
        one.stall === undefined || this.#access.allows(caller, 'fetch', 'topic', one.topic)
          ? one
          : { ...one, stall: { ...one.stall, key: undefined } },
      );
  }

  /** The partitions that the group has started to read, sorted. None for an unknown group. */
  async #offsets(group: string): Promise<readonly QueuePartition[]> {
    const { shares, image } = this.#deps;
    checkGroupId(group);
    const named = (await shares.describe(group)).flatMap((partition) => {
      const topic = image().topicsById.get(partition.topicId as Uuid)?.name;
      return topic === undefined ? [] : [{ ...partition, topic }];
    });
    return named.toSorted((a, b) =>
      a.topic === b.topic ? a.partition - b.partition : a.topic < b.topic ? -1 : 1,
    );
  }

  async #resetStartOffsets(
    group: string,
    starts: readonly SharePartitionStartOffset[],
    prepare?: () => Promise<void>,
  ): Promise<void> {
    const topicIds = [...new Set(starts.map(({ topicId }) => topicId))];
    await this.#whileEmpty(group, topicIds, async () => {
      if (starts.length === 0) return;
      await prepare?.();
      await this.#deps.shares.reset(group, starts);
    });
  }

  /**
   * Locks an empty group at its coordinator, so that no member can join while `work` runs. If
   * `work` returns `delete`, the group is deleted.
   */
  async #whileEmpty(
    group: string,
    topicIds: readonly string[],
    work: (exists: boolean) => Promise<'delete' | void>,
  ): Promise<void> {
    const { groups } = this.#deps;
    const { exists } = await groups.call('lockShareGroup', { group, topicIds });
    let deletes = false;
    try {
      deletes = (await work(exists)) === 'delete';
    } finally {
      await groups.call('unlockShareGroup', { group, deletes }).catch((error: unknown) => {
        // Ignore a failed unlock, as the lock times out, unless this call was also to delete the
        // group.
        if (deletes || !(error instanceof ApiError)) throw error;
      });
    }
  }
}

const unknownQueueError = (what: string, group: string, topic: string): ApiError =>
  new ApiError(
    'RESOURCE_NOT_FOUND',
    `${what}: check the name with "relevo queue list", or run "relevo queue create ${group} --topic ${topic}" first`,
  );

function checkLimit(limit: number): void {
  if (limit >= 1 && limit <= PEEK_MAX) return;
  throw new ApiError('INVALID_REQUEST', `the limit must be 1 to ${PEEK_MAX}, not ${limit}`);
}

const whyNoOffset = (offset: number): Refusal | undefined =>
  Number.isSafeInteger(offset) && offset >= 0
    ? undefined
    : { code: 'INVALID_REQUEST', message: `${offset} is not a valid start offset` };

/** Groups partitions by topic. `all` must be sorted by topic. */
function topicsOf(all: readonly QueuePartition[]): NamedTopicPartitions[] {
  const topics: { topic: string; partitions: number[] }[] = [];
  for (const { topic, partition } of all) {
    const last = topics.at(-1);
    if (last?.topic === topic) last.partitions.push(partition);
    else topics.push({ topic, partitions: [partition] });
  }
  return topics;
}
