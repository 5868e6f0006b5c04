/**
 * What operators do with queues (share groups). Any broker serves it: the group coordinator has the members, the share
 * coordinator the offsets, and the metadata the settings. All calls reject with an ApiError.
 */
import { ApiError } from '@relevo/base/errors';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import type { DescribedGroupSetting } from '@relevo/controller/group-config';
import type { ClusterImage } from '@relevo/controller/image';
import { topicNamed } from '@relevo/controller/refusals';
import { checkNameLength } from '@relevo/controller/topic-names';
import { checkGroupId, unknownGroup } from '@relevo/coordination/groups/heartbeat-checks';
import type { ShareGroupDescription } from '@relevo/coordination/groups/share-calls';
import type { GroupHost, ListedGroups } from '../../coordinators/group-host.ts';
import type { Refusal } from '../../partitions/partition-io.ts';
import type { ShareIo, SharePartitionDescription } from '../../shares/share-io.ts';
import type { LogOffsets } from '../groups/log-offsets.ts';
import { ResetPlanner, checkPlans } from '../groups/reset-planner.ts';
import type { OffsetReset, ResetPartition } from '../groups/reset-planner.ts';
import { checkCount, distinct } from '../request-limits.ts';
import { checkShareLevel } from '../../coordinators/share-level.ts';
import type { ShareLevelDeps } from '../../coordinators/share-level.ts';
import type { QueueSettings, QueueSettingsChange } from './queue-settings.ts';

const DEAD_LETTER_TOPIC = 'errors.deadletterqueue.topic.name';

export interface QueueAdminDeps extends ShareLevelDeps {
  readonly image: () => ClusterImage;
  readonly groups: Pick<GroupHost, 'call' | 'list' | 'locate'>;
  readonly shares: Pick<ShareIo, 'describe' | 'reset' | 'delete'>;
  readonly offsets: Pick<LogOffsets, 'find'>;
  readonly settings: QueueSettings;
}

export interface QueuePartition extends SharePartitionDescription {
  readonly topic: string;
}

export interface QueueDescription extends ShareGroupDescription {
  readonly coordinator: BrokerId;
  readonly settings: readonly DescribedGroupSetting[];
  readonly partitions: readonly QueuePartition[];
}

export interface QueueStart {
  readonly topic: string;
  readonly partition: number;
  readonly startOffset: number;
}

/** Empty: the settings name none. */
export const deadLetterTopicIn = (settings: ReadonlyMap<string, string>): string =>
  settings.get(DEAD_LETTER_TOPIC) ?? '';

/** Throws INVALID_CONFIG if the settings send dead letters to one of the `topics` that the queue reads. */
export function checkNotOwnTopic(
  settings: ReadonlyMap<string, string>,
  topics: readonly string[],
): void {
  const topic = deadLetterTopicIn(settings);
  if (!topics.includes(topic)) return;
  const message = `the queue reads "${topic}", so failed jobs would be redelivered forever: use another dead-letter topic`;
  throw new ApiError('INVALID_CONFIG', message);
}

export class QueueAdmin {
  readonly settings: QueueSettings;
  readonly #deps: QueueAdminDeps;
  readonly #planner: ResetPlanner;

  constructor(deps: QueueAdminDeps) {
    this.settings = deps.settings;
    this.#deps = deps;
    this.#planner = new ResetPlanner(deps);
  }

  /** Sorted by name. */
  async list(): Promise<ListedGroups> {
    const { groups, missingBrokers } = await this.#deps.groups.list();
    const queues = groups.filter(({ type }) => type === 'share');
    return { groups: queues.toSorted((a, b) => (a.group < b.group ? -1 : 1)), missingBrokers };
  }

  /** A group that only has settings is described as empty. Rejects with GROUP_ID_NOT_FOUND. */
  async describe(group: string): Promise<QueueDescription> {
    const { groups } = this.#deps;
    checkShareLevel(this.#deps);
    const settings = await this.settings.describe(group);
    const description = await groups
      .call('describeShareGroup', { group })
      .catch((error: unknown) => {
        const isUnknown = error instanceof ApiError && error.code === 'GROUP_ID_NOT_FOUND';
        if (!isUnknown || settings.every(({ isDefault }) => isDefault)) throw error;
        return { group, state: 'Empty', epoch: 0, members: [] } as const;
      });
    const { brokerId: coordinator } = await groups.locate(group);
    return { ...description, coordinator, settings, partitions: await this.offsets(group) };
  }

  /** Like `settings.change`, but also refuses a dead-letter topic that the queue has started to read. */
  async alter(change: QueueSettingsChange): Promise<void> {
    if (deadLetterTopicIn(change.set) !== '') {
      const topics = (await this.offsets(change.group)).map(({ topic }) => topic);
      checkNotOwnTopic(change.set, topics);
    }
    await this.settings.change(change);
  }

  /** The partitions that the group has started to read, sorted. None for an unknown group. */
  async offsets(group: string): Promise<readonly QueuePartition[]> {
    const { shares, image } = this.#deps;
    checkGroupId(group);
    checkShareLevel(this.#deps);
    const named = (await shares.describe(group)).flatMap((partition) => {
      const topic = image().topicsById.get(partition.topicId as Uuid)?.name;
      return topic === undefined ? [] : [{ ...partition, topic }];
    });
    return named.toSorted((a, b) =>
      a.topic === b.topic ? a.partition - b.partition : a.topic < b.topic ? -1 : 1,
    );
  }

  /**
   * Plans new start offsets, and sets them with `execute`. If one of them cannot be planned, none is set: the call then
   * fails. Without `execute`, each partition has its own error, and the group may have members.
   */
  async reset(reset: OffsetReset): Promise<readonly ResetPartition[]> {
    const { group, topics, to, execute } = reset;
    const present = await this.offsets(group);
    // Without topics, the group must exist.
    if (topics.length === 0 && to.kind !== 'exact') {
      await this.#deps.groups.call('describeShareGroup', { group });
    }
    const offsets = present.map((one) => ({ ...one, offset: one.startOffset }));
    const plans = await this.#planner.plan(reset, offsets);
    if (!execute) return plans;
    checkPlans(plans);
    const starts = plans.map((plan) => ({ ...plan, startOffset: plan.after }));
    await this.setStarts(group, starts);
    return plans;
  }

  /**
   * Sets start offsets, and forgets the attempts, delays and results in these partitions. Creates the group if needed.
   * Rejects with NON_EMPTY_GROUP.
   */
  async setStarts(group: string, starts: readonly QueueStart[]): Promise<void> {
    checkCount('partitions', starts.length);
    const checked = starts.map((start) => {
      const { partition, startOffset } = start;
      return { topicId: this.checkStart(start), partition, startOffset };
    });
    const topicIds = [...new Set(checked.map(({ topicId }) => topicId))];
    await this.#whileEmpty(group, topicIds, async () => {
      if (checked.length > 0) await this.#deps.shares.reset(group, checked);
    });
  }

  /** Returns the id of the topic. Throws if `setStarts` would refuse this entry. */
  checkStart(start: QueueStart): Uuid {
    checkNameLength(start.topic);
    const { id } = topicNamed(this.#deps.image(), start.topic);
    const refusal = this.refusalOfStart(start);
    if (refusal !== undefined) throw new ApiError(refusal.code, refusal.message);
    return id;
  }

  /** The same check for thousands of entries: it does not search for similar topic names. */
  refusalOfStart({ topic, partition, startOffset }: QueueStart): Refusal | undefined {
    const known = this.#deps.image().topicsByName.get(topic);
    const code = 'UNKNOWN_TOPIC_OR_PARTITION';
    if (known === undefined) return { code, message: 'the topic does not exist' };
    if (known.internal) {
      const message = `groups cannot read the internal topic ${topic}`;
      return { code: 'INVALID_TOPIC_EXCEPTION', message };
    }
    if (known.partitions[partition] === undefined) {
      const message = `topic "${topic}" has the partitions 0 to ${known.partitions.length - 1}, not ${partition}`;
      return { code, message };
    }
    if (Number.isSafeInteger(startOffset) && startOffset >= 0) return undefined;
    return { code: 'INVALID_REQUEST', message: `${startOffset} is not a valid start offset` };
  }

  /** The group starts these topics anew, as `share.auto.offset.reset` says. Rejects with NON_EMPTY_GROUP. */
  async deleteOffsets(group: string, topics: readonly string[]): Promise<void> {
    const { image, shares } = this.#deps;
    const topicIds = distinct('topics', topics).map((topic) => {
      checkNameLength(topic);
      return topicNamed(image(), topic).id;
    });
    await this.#whileEmpty(group, [], async (exists) => {
      if (!exists) throw unknownGroup(group);
      if (topicIds.length > 0) await shares.delete(group, topicIds);
    });
  }

  /**
   * Deletes the group with its offsets and settings. The group goes last, so a call that failed can be repeated. Rejects
   * with NON_EMPTY_GROUP or GROUP_ID_NOT_FOUND.
   */
  async delete(group: string, options: { readonly keepsSettings?: boolean } = {}): Promise<void> {
    const deletesSettings =
      options.keepsSettings !== true &&
      (await this.settings.describe(group)).some(({ isDefault }) => !isDefault);
    await this.#whileEmpty(group, [], async (exists) => {
      // A client that fetches without joining leaves offsets without a group.
      const isKnown = exists || deletesSettings || (await this.offsets(group)).length > 0;
      if (!isKnown) throw unknownGroup(group);
      await this.#deps.shares.delete(group);
      if (deletesSettings) await this.settings.change({ group, set: new Map(), unset: 'others' });
      return 'delete';
    });
  }

  /** No member can join while `work` runs. */
  async #whileEmpty(
    group: string,
    topicIds: readonly string[],
    work: (exists: boolean) => Promise<'delete' | void>,
  ): Promise<void> {
    const { groups } = this.#deps;
    checkShareLevel(this.#deps);
    const { exists } = await groups.call('lockShareGroup', { group, topicIds });
    let deletes = false;
    try {
      deletes = (await work(exists)) === 'delete';
    } finally {
      await groups.call('unlockShareGroup', { group, deletes }).catch((error: unknown) => {
        // The lock ends by itself.
        if (deletes || !(error instanceof ApiError)) throw error;
      });
    }
  }
}
