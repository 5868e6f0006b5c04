/**
 * Creates and reads the topics that store MQTT messages. It acts with the cluster's own rights, so
 * callers must authorize each message.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import type { RetainedMessageCalls } from '@relevo/coordination/mqtt/retained-shard';
import type { MqttPartitionOffsets } from '@relevo/coordination/mqtt/session-calls';
import { EARLIEST_TIMESTAMP, LATEST_TIMESTAMP } from '@relevo/groups/log-offset-lookup';
import type { LogOffsetLookup } from '@relevo/groups/log-offset-lookup';
import type { InternalTopicCoordinatorRouter } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import { TopicAutoCreator } from '@relevo/services/core/topic-auto-creator';
import type { TopicAutoCreatorDeps } from '@relevo/services/core/topic-auto-creator';
import { withFailoverRetries } from '@relevo/services/core/failover-retries';
import type { RetryDeps } from '@relevo/services/core/failover-retries';
import type { ProduceConsumeProxy } from '@relevo/services/relay/produce-consume-proxy';
import type { MqttTopicMapping } from './topic-mapping.ts';
import { topicNameAtCreation, isDeletedTopicRestorable } from './restored-topics.ts';

const RETRY_MS = 500;

export interface MqttLogPartition {
  /**
   * The partition's key in `MqttPartitionOffsets`: topic id and number. A topic that is deleted and created
   * again has other keys.
   */
  readonly key: string;
  readonly topic: string;
  readonly number: number;
}

export interface MqttLogReadResult {
  readonly records: readonly ConsumedRecord[];
  /**
   * The next offset to read. If it is below the requested offset, the log has lost its end in an
   * unclean election.
   */
  readonly next: number;
  /** True if the read started at a deleted offset. `next` is then the log start offset. */
  readonly isGap?: boolean;
}

export interface MqttBackingTopicStoreDeps extends RetryDeps, TopicAutoCreatorDeps {
  readonly logger: Logger;
  readonly mapping: MqttTopicMapping;
  readonly relay: ProduceConsumeProxy;
  readonly freshness: Pick<MetadataFreshness, 'untilCurrent'>;
  readonly offsets: LogOffsetLookup;
  readonly retained: Pick<InternalTopicCoordinatorRouter<RetainedMessageCalls>, 'call'>;
}

export const mqttLogPartitionsOf = (topic: LiveTopic | undefined): MqttLogPartition[] =>
  topic?.partitions.map((_, number) => ({
    key: `${topic.id}/${number}`,
    topic: topic.name,
    number,
  })) ?? [];

/** Finds the partition with this key. Returns undefined if its topic is deleted. */
export function findPartitionByTopicIdAndIndex(
  image: ClusterImage,
  key: string,
): MqttLogPartition | undefined {
  const slash = key.lastIndexOf('/');
  const topic = image.topicsById.get(key.slice(0, slash) as Uuid);
  const number = Number(key.slice(slash + 1));
  return topic?.partitions[number] && { key, topic: topic.name, number };
}

export class MqttBackingTopicStore {
  readonly #deps: MqttBackingTopicStoreDeps;
  readonly #creator: TopicAutoCreator;
  readonly #opened = new Map<
    string,
    { readonly id: string; readonly origins: MqttPartitionOffsets }
  >();
  readonly #opening = new Map<string, Promise<LiveTopic>>();

  constructor(deps: MqttBackingTopicStoreDeps) {
    this.#deps = deps;
    this.#creator = new TopicAutoCreator(deps);
  }

  /** Returns the topic if it is ready for MQTT, or undefined if `open` must be called first. */
  opened(name: string): LiveTopic | undefined {
    const topic = this.#deps.image().topicsByName.get(name);
    return topic?.id === this.#opened.get(name)?.id ? topic : undefined;
  }

  /** Creates the topic if needed, and makes sure that its retained messages are kept. */
  async open(name: string): Promise<LiveTopic> {
    const known = this.opened(name) ?? this.#opening.get(name);
    if (known !== undefined) return known;
    const opening = withFailoverRetries(this.#deps, () => this.#open(name)).finally(() =>
      this.#opening.delete(name),
    );
    this.#opening.set(name, opening);
    return opening;
  }

  partitions(topic: string): MqttLogPartition[] {
    return mqttLogPartitionsOf(this.#deps.image().topicsByName.get(topic));
  }

  /** Returns the end offset that the partition had when MQTT first used its topic. */
  origin({ topic, key }: MqttLogPartition): number {
    return this.#opened.get(topic)?.origins[key] ?? 0;
  }

  /**
   * Returns the offset at which an MQTT session starts to read a restored partition, if the session
   * has no stored offset for it. Normally this skips the records that came from the backup.
   */
  async restoredStart(partition: MqttLogPartition): Promise<number> {
    const { offsets, mapping } = this.#deps;
    const topic = await this.open(partition.topic);
    const firstName = topicNameAtCreation(topic);
    if (firstName === topic.name && topic.history.origin === 'creation') return 0;
    const epoch = topic.history.restores[0]?.[partition.number] ?? -1;
    const restoredAt = Math.max(await offsets.epochEnd(topic.name, partition.number, epoch), 0);
    const wasOfOtherRule = firstName !== topic.name && mapping.isMapped(firstName);
    return wasOfOtherRule ? restoredAt : Math.min(restoredAt, this.origin(partition));
  }

  /** Returns the end offsets of the topics' partitions. Missing topics are created, or skipped if that fails. */
  async ends(topics: Iterable<string>): Promise<MqttPartitionOffsets> {
    const opened = await Promise.all(
      [...topics].map(async (name) =>
        (await this.#tryToCreate(name)) ? this.open(name) : undefined,
      ),
    );
    return this.#endsOf(opened.flatMap(mqttLogPartitionsOf));
  }

  /**
   * Returns the end offsets of the soft-deleted topics that could be restored under one of `names`.
   * Offline partitions are left out, because a deleted topic must not make a SUBSCRIBE fail.
   */
  async softDeletedEndOffsets(names: ReadonlySet<string>): Promise<MqttPartitionOffsets> {
    const { image, offsets, logger } = this.#deps;
    const ends: Record<string, number> = {};
    const topics = [...image().storedTopics.values()].filter((topic) =>
      isDeletedTopicRestorable(topic, names),
    );
    const lookUps = topics.flatMap(({ id, storageName, partitions }) =>
      partitions.map(async (_, number) => {
        try {
          ends[`${id}/${number}`] = await offsets.hiddenEnd(id, number);
        } catch (error) {
          logger.warn(
            'if this deleted partition is restored, a new MQTT subscription gets its old messages',
            {
              partition: partitionName(storageName, number),
              reason: errorMessageOf(error),
            },
          );
        }
      }),
    );
    await Promise.all(lookUps);
    return ends;
  }

  /**
   * Reads from the offset `from`, waiting for records and retrying after errors. Returns undefined
   * if the signal has aborted, or the topic is deleted.
   */
  async read(
    partition: MqttLogPartition,
    from: number,
    signal: AbortSignal,
  ): Promise<MqttLogReadResult | undefined> {
    const { logger, timers } = this.#deps;
    while (!signal.aborted && this.#exists(partition)) {
      try {
        return await this.#fetch(partition, from, signal).catch((error: unknown) => {
          if (error instanceof ApiError && error.code === 'OFFSET_OUT_OF_RANGE')
            return this.#clampToLogRange(partition, from);
          throw error;
        });
      } catch (error) {
        const facts = {
          partition: partitionName(partition.topic, partition.number),
          reason: errorMessageOf(error),
        };
        if (this.#exists(partition))
          logger.warn('MQTT messages cannot be read, still trying', facts);
        await sleep(timers, RETRY_MS);
      }
    }
    return undefined;
  }

  async #tryToCreate(name: string): Promise<boolean> {
    const { image, freshness } = this.#deps;
    // If the creation fails, the topic may exist all the same, so catch up on metadata.
    await this.#creator
      .ensure(INTERNAL_CALLER, name)
      .catch(() => withFailoverRetries(this.#deps, () => freshness.untilCurrent()));
    return image().topicsByName.has(name);
  }

  async #open(name: string): Promise<LiveTopic> {
    const { relay, retained } = this.#deps;
    await this.#creator.ensure(INTERNAL_CALLER, name);
    const topic = await relay.producer.topic(name);
    const follow = (ends?: MqttPartitionOffsets): Promise<MqttPartitionOffsets | null> =>
      retained.call(name, 'follow', { topicId: topic.id, ends });
    // Register the topic with the coordinator of retained messages. If the topic is new to the
    // coordinator, it answers null and needs a second call with the partitions' end offsets. The
    // first call omits those offsets, because looking them up fails if any partition has no leader.
    const origins =
      (await follow()) ?? (await follow(await this.#endsOf(mqttLogPartitionsOf(topic))));
    this.#opened.set(name, { id: topic.id, origins: origins ?? {} });
    return topic;
  }

  async #endsOf(partitions: readonly MqttLogPartition[]): Promise<MqttPartitionOffsets> {
    const ends = partitions.map(
      async ({ key, topic, number }) =>
        [key, await this.#deps.offsets.find(topic, number, LATEST_TIMESTAMP, 'stable')] as const,
    );
    return Object.fromEntries(await Promise.all(ends));
  }

  #exists({ key }: MqttLogPartition): boolean {
    return findPartitionByTopicIdAndIndex(this.#deps.image(), key) !== undefined;
  }

  #fetch(
    { topic, number }: MqttLogPartition,
    offset: number,
    signal: AbortSignal,
  ): Promise<MqttLogReadResult | undefined> {
    return new Promise((resolve, reject) => {
      let records: readonly ConsumedRecord[] = [];
      const finish = (chunk?: MqttLogReadResult): void => {
        signal.removeEventListener('abort', abort);
        consumer.stop();
        resolve(chunk);
      };
      const abort = (): void => finish();
      const request = { topic, partitions: [number], from: { offset, leaderEpoch: -1 } };
      const consumer = this.#deps.relay.consume(INTERNAL_CALLER, request, {
        records: (more) => {
          records = records.concat(more);
          return true;
        },
        advanced: ({ offset: next }) => {
          if (next > offset) finish({ records, next });
        },
        end: (error) => {
          reject(error);
          finish();
        },
      });
      signal.addEventListener('abort', abort);
    });
  }

  async #clampToLogRange(
    { topic, number }: MqttLogPartition,
    from: number,
  ): Promise<MqttLogReadResult> {
    const { offsets } = this.#deps;
    const start = await offsets.find(topic, number, EARLIEST_TIMESTAMP);
    if (from < start) return { records: [], next: start, isGap: true };
    return {
      records: [],
      next: Math.min(from, await offsets.find(topic, number, LATEST_TIMESTAMP)),
    };
  }
}
