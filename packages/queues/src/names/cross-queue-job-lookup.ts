/** Looks up jobs in all queues of their topic, because a name belongs to the topic and not to one queue. */
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER } from '@relevo/base/ids';
import type { RpcRoute } from '@relevo/base/ports';
import type { LiveTopic } from '@relevo/controller/image';
import type { JobStatus } from '@relevo/coordination/shares/share-types';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import { fetchQueuesOfTopic, listQueuesOfTopicRoute } from '@relevo/node/peers/topic-queue-calls';
import type { SharePartitionDeps } from '../shares/share-deps.ts';
import type { BrokerShareGroupApi } from '../shares/share-io.ts';
import { withoutStrayQueues } from '../shares/stray-queues.ts';
import type { StrayQueueDeps } from '../shares/stray-queues.ts';

const UNKNOWN_JOB: JobStatus = { state: 'unknown', deliveryCount: 0 };

interface Place {
  readonly partition: number;
  readonly offset: number;
}

export interface CrossQueueJobLookupDeps extends StrayQueueDeps {
  readonly nodeId: number;
  readonly freshness: Pick<MetadataFreshness, 'untilCurrent'>;
  readonly brokerCalls: InterBrokerCalls;
  readonly shares: BrokerShareGroupApi;
  readonly shareCoordinators: SharePartitionDeps['coordinators'];
}

export class CrossQueueJobLookup {
  readonly #deps: CrossQueueJobLookupDeps;

  constructor(deps: CrossQueueJobLookupDeps) {
    this.#deps = deps;
  }

  routes(): RpcRoute[] {
    return [listQueuesOfTopicRoute(({ shard, topicId }) => this.#listHere(shard, topicId))];
  }

  /** Returns those of `jobs` that any queue has cancelled, even if they still run. */
  async cancelled<Job extends Place>(topic: LiveTopic, jobs: readonly Job[]): Promise<Set<Job>> {
    const statuses = await this.statuses(topic, jobs);
    return new Set(jobs.filter((job) => statuses.get(job)?.some((one) => one.isCancelled)));
  }

  /** Returns those of `jobs` whose names a new job may take: the cancelled ones, and those that were deleted for all queues. */
  async replaceable<Job extends Place>(topic: LiveTopic, jobs: readonly Job[]): Promise<Set<Job>> {
    const isLost = (all: readonly JobStatus[]): boolean =>
      all.some(({ isDeleted }) => isDeleted) &&
      all.every(({ isDeleted, state }) => isDeleted === true || state === 'unknown');
    const found = [...(await this.statuses(topic, jobs))].filter(
      ([, all]) => isLost(all) || all.some(({ isCancelled }) => isCancelled),
    );
    return new Set(found.map(([job]) => job));
  }

  /**
   * Returns the statuses of each job and its copies in all queues that read the topic. It leaves out
   * a failure for which its queue has a copy.
   */
  async statuses<Job extends Place>(
    { id: topicId, name: topic }: LiveTopic,
    jobs: readonly Job[],
  ): Promise<Map<Job, JobStatus[]>> {
    const statuses = new Map(jobs.map((job): [Job, JobStatus[]] => [job, []]));
    const listed = jobs.length === 0 ? [] : await this.#list(topicId);
    const queues = await withoutStrayQueues(
      this.#deps,
      listed.map((group) => ({ group, topic })),
    );
    const lookUp = async (partition: number): Promise<void> => {
      let asked = jobs.flatMap((job) =>
        job.partition === partition ? { job, offset: job.offset } : [],
      );
      // Each copy has a higher offset than its job, so the loop ends.
      while (asked.length > 0) {
        const offsets = asked.map(({ offset }) => offset);
        const copies: typeof asked = [];
        for (const { group } of queues) {
          const found = await this.#deps.shares.statuses(group, { topicId, partition }, offsets);
          for (const [at, { job }] of asked.entries()) {
            const status = found[at] ?? UNKNOWN_JOB;
            if (status.copy) copies.push({ job, offset: status.copy.offset });
            if (status.state !== 'failed' || !status.copy?.isCommitted)
              statuses.get(job)?.push(status);
          }
        }
        asked = copies;
      }
    };
    await Promise.all([...new Set(jobs.map(({ partition }) => partition))].map(lookUp));
    return statuses;
  }

  async #list(topicId: string): Promise<string[]> {
    const { shareCoordinators, freshness, brokerCalls, nodeId } = this.#deps;
    if (shareCoordinators.topic === undefined) await freshness.untilCurrent();
    const lists = (shareCoordinators.topic?.partitions ?? []).map(async ({ leader }, shard) => {
      if (leader === nodeId) return this.#listHere(shard, topicId);
      if (leader !== NO_BROKER) return fetchQueuesOfTopic(brokerCalls, leader, { shard, topicId });
      const message = 'a coordinator of queues has no leader: try again shortly';
      throw new ApiError('COORDINATOR_NOT_AVAILABLE', message);
    });
    return (await Promise.all(lists)).flat();
  }

  async #listHere(shard: number, topicId: string): Promise<string[]> {
    const all = await this.#deps.shareCoordinators.callShard(shard, 'stores', null);
    return [...new Set(all.flatMap((one) => (one.topicId === topicId ? one.group : [])))];
  }
}
