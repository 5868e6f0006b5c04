/**
 * Keeps each key of a source in one partition while its topic grows. A key that moved could
 * overtake its earlier records, so keys are spread over the count of partitions that the source
 * first used. Only the setting `keyPartitions` changes that count, once no group is behind.
 *
 * The counts are a header of the newest position, so they commit and fail over with the positions.
 * They have no record of their own, because earlier releases hand every record to the connector.
 */
import type { Admin } from '@relevo/client';
import type { SinkRecord } from '../connector.ts';
import type { SourcePipeline } from '../pipeline/pipeline.ts';
import { undefinedIfNotFound } from '../status.ts';
import { bufferOf } from '../values.ts';
import { topicIdsAndPartitionCountOf } from './topics.ts';
import type { TopicIdsAndPartitionCount } from './topics.ts';

const HEADER = 'key-partitions';

/** For each topic, its id and the count of partitions that its keys use. */
type Counts = Map<string, readonly [topicId: string | undefined, count: number]>;

export class PinnedKeyPartitionCounts {
  /** Whether a count has changed since `takeHeaders`. */
  hasChanged = false;
  readonly #pipeline: SourcePipeline;
  readonly #admin: Admin;
  readonly #counts: Counts;
  readonly #isStored: boolean;

  /** `newest` has the headers of the position that was stored last. */
  constructor(pipeline: SourcePipeline, admin: Admin, newest: SinkRecord['headers']) {
    const stored = newest.find(([name]) => name === HEADER)?.[1];
    this.#pipeline = pipeline;
    this.#admin = admin;
    this.#isStored = stored !== undefined;
    this.#counts = new Map(stored ? JSON.parse(bufferOf(stored).toString()) : []);
  }

  /**
   * An earlier release stored no counts, and used all partitions. Takes the counts from the topics
   * that are named for the source, because they may grow before it has another record for them.
   */
  async adopt(): Promise<void> {
    if (this.#isStored) return;
    const { name, topic: own } = this.#pipeline;
    for (const { topic } of await this.#admin.listTopics()) {
      const isOwn = own === undefined ? `${topic}.`.startsWith(`${name}.`) : topic === own;
      const described =
        isOwn && (await this.#admin.describeTopic(topic).catch(undefinedIfNotFound));
      if (!described) continue;
      const { ids, partitions } = topicIdsAndPartitionCountOf(described);
      this.#set(topic, ids, partitions);
    }
  }

  /** Returns the count of partitions for a topic's keys. Rejects while it must change, and a group is behind. */
  async countFor(topic: string, { ids, partitions }: TopicIdsAndPartitionCount): Promise<number> {
    const { keyPartitions, logger } = this.#pipeline;
    const [id = '', stored = partitions] = this.#counts.get(topic) ?? [];
    // A topic that was created again has no earlier records to overtake.
    const used = ids.includes(id) ? stored : undefined;
    const count = Math.min(keyPartitions ?? used ?? partitions, partitions);
    if (used !== undefined && used !== count && used <= partitions)
      await this.#requireCaughtUp(topic, count);
    if (keyPartitions === undefined && count < partitions)
      logger.warn(
        `"${topic}" has grown to ${partitions} partitions, but its keys stay in the first ${count}, to keep their order. To use all, set "keyPartitions: ${partitions}"`,
        {},
      );
    if (used !== count || id !== ids.at(-1)) this.#set(topic, ids, count);
    return count;
  }

  takeHeaders(): SinkRecord['headers'] {
    this.hasChanged = false;
    return [[HEADER, bufferOf(JSON.stringify([...this.#counts]))]];
  }

  #set(topic: string, ids: readonly string[], count: number): void {
    this.#counts.set(topic, [ids.at(-1), count]);
    this.hasChanged = true;
  }

  async #requireCaughtUp(topic: string, count: number): Promise<void> {
    const waiting = `the keys of "${topic}" move to ${count} partitions once its readers have caught up`;
    const { groups, missingBrokers } = await this.#admin.listGroups();
    if (missingBrokers.length > 0)
      throw new Error(`${waiting}, but broker ${missingBrokers.join(', ')} does not answer`);
    for (const { group } of groups.filter(({ type }) => type !== 'share')) {
      const described = await this.#admin.describeGroup(group).catch(undefinedIfNotFound);
      const isBehind = described?.partitions.some(
        (each) => each.topic === topic && (each.lag ?? each.maxLag) !== 0,
      );
      if (isBehind)
        throw new Error(
          `${waiting}, and the group ${group} is behind. Let it run, or take "keyPartitions" out again`,
        );
    }
  }
}
