/** Finds who reads a topic. Readers without a group leave no trace, so they are not found. */
import { ApiError } from '@relevo/base/errors';
import { totalLag, type PartitionLag, type TotalLag } from '@relevo/domain/group-lag';
import {
  PIPELINE_GROUP_SUFFIX,
  PIPELINE_STATUS_TOPIC_SUFFIX,
} from '@relevo/domain/pipeline-status';
import { summarizeQueue, type QueueSummary } from '@relevo/domain/queue-summary';
import { STREAM_TOPOLOGY_TOPIC_SUFFIX } from '@relevo/domain/stream-topology';
import type { GroupAdmin } from '@relevo/groups/group-admin';
import type { GroupService } from '@relevo/groups/group-service';
import type { QueueAdmin } from '@relevo/queues/services/queue-admin';
import { INTERNAL_CALLER, type TopicLookupDeps } from '@relevo/services/core/access';
import type { Caller } from '@relevo/services/core/caller';
import type { BrokerStatsCollector } from './broker-stats-collector.ts';

const GROUPS_AT_ONCE = 32;

interface TopicConsumer extends TotalLag {
  readonly kind: 'group' | 'queue' | 'application' | 'pipeline';
  readonly name: string;
  readonly state: string;
  readonly status: QueueSummary['status'] | undefined;
  readonly members: number;
}

export interface TopicConsumerFinderDeps extends TopicLookupDeps {
  readonly overview: BrokerStatsCollector;
  readonly groupService: GroupService;
  readonly groupAdmin: GroupAdmin;
  readonly queues: QueueAdmin;
}

export class TopicConsumerFinder {
  readonly #deps: TopicConsumerFinderDeps;

  constructor(deps: TopicConsumerFinderDeps) {
    this.#deps = deps;
  }

  /** Lists the consumer groups and share groups that read a topic, with their lag in that topic. */
  async list(
    caller: Caller,
    topic: string,
  ): Promise<{ readonly consumers: TopicConsumer[]; readonly notes: string[] }> {
    const { access, groupService, overview } = this.#deps;
    access.check(caller, 'describeGroup', 'topic', topic);
    const [{ groups, missingBrokers }, measured, { offsets }] = await Promise.all([
      groupService.list(caller),
      overview.lags(INTERNAL_CALLER),
      overview.offsetsIn(topic),
    ]);
    const committed = new Set(offsets.map(({ group }) => group));
    // Describing every group would be slow, so skip groups that are known to read only other
    // topics.
    const candidates = groups.filter(({ group }) => {
      const { topics = [] } = measured.get(group) ?? {};
      const mayRead = committed.has(group) || topics.length === 0 || topics.includes(topic);
      return mayRead && access.allows(caller, 'describeGroup', 'group', group);
    });
    const notes = missingBrokers.map((id) =>
      id < 0
        ? 'Some groups have no coordinator, so they are missing.'
        : `Broker ${id} did not answer, so its groups are missing.`,
    );
    const consumers: TopicConsumer[] = [];
    while (candidates.length > 0) {
      const some = candidates
        .splice(0, GROUPS_AT_ONCE)
        .map(async ({ group, type, state, memberCount }) => {
          try {
            const { partitions, status } = await this.#lagIn(topic, group, type);
            if (partitions.length === 0) return;
            consumers.push({
              ...this.#identify(group, type),
              state,
              status,
              members: memberCount,
              ...totalLag(partitions),
            });
          } catch (error) {
            if (!(error instanceof ApiError)) throw error;
            if (error.code !== 'GROUP_ID_NOT_FOUND')
              notes.push(`Group "${group}": ${error.message}`);
          }
        });
      await Promise.all(some);
    }
    return { consumers: consumers.sort((a, b) => (a.name < b.name ? -1 : 1)), notes };
  }

  async #lagIn(
    topic: string,
    group: string,
    type: string,
  ): Promise<{ partitions: readonly PartitionLag[]; status?: QueueSummary['status'] }> {
    const { groupAdmin, queues } = this.#deps;
    const isOfTopic = (at: { readonly topic: string }): boolean => at.topic === topic;
    if (type !== 'share') {
      const { partitions } = await groupAdmin.describe(INTERNAL_CALLER, group);
      return { partitions: partitions.filter(isOfTopic) };
    }
    const queue = await queues.describe(INTERNAL_CALLER, group);
    const own = queue.partitions.filter(isOfTopic);
    return {
      // A share group's lag is an upper bound: it counts all offsets that the group has not reached,
      // including those without a record to deliver.
      partitions: own.map(({ lag }) => (lag < 0 ? {} : { lag, maxLag: lag })),
      status: summarizeQueue({ ...queue, partitions: own, workers: queue.members }).status,
    };
  }

  #identify(group: string, type: string): Pick<TopicConsumer, 'kind' | 'name'> {
    const { topicsByName } = this.#deps.image();
    if (type === 'share') return { kind: 'queue', name: group };
    const pipeline = group.slice(0, -PIPELINE_GROUP_SUFFIX.length);
    if (
      group.endsWith(PIPELINE_GROUP_SUFFIX) &&
      topicsByName.has(pipeline + PIPELINE_STATUS_TOPIC_SUFFIX)
    )
      return { kind: 'pipeline', name: pipeline };
    return {
      kind: topicsByName.has(group + STREAM_TOPOLOGY_TOPIC_SUFFIX) ? 'application' : 'group',
      name: group,
    };
  }
}
