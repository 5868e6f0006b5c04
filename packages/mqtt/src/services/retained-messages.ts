/**
 * Lets any broker look up retained MQTT messages at their coordinator. On the coordinator's own
 * broker, it also scans the logs for new retained messages.
 */
import { errorMessageOf } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import type { Counter, InjectableIoPorts } from '@relevo/base/ports';
import { sleep } from '@relevo/base/sleep';
import type { ClusterImage } from '@relevo/controller/image';
import { topicStateVerdict } from '@relevo/controller/topics/topic-state';
import type {
  RetainedMessageScanPositions,
  RetainedMessageCalls,
  RetainedMessage,
  RetainedMessagesPage,
} from '@relevo/coordination/mqtt/retained-shard';
import type { PendingRetainedMessagesQuery } from '@relevo/coordination/mqtt/session-calls';
import type { InternalTopicCoordinatorRouter } from '@relevo/node/coordinators/internal-topic-coordinator-router';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { StoredMqttMessage } from '@relevo/node/peers/calls/mqtt';
import { findPartitionByTopicIdAndIndex, mqttLogPartitionsOf } from './mqtt-backing-topic-store.ts';
import type {
  MqttLogReadResult,
  MqttBackingTopicStore,
  MqttLogPartition,
} from './mqtt-backing-topic-store.ts';
import type { MqttTopicMapping } from './topic-mapping.ts';
import {
  mqttMessageExpiresMs,
  isRetained,
  recordToMqttMessage,
  packMqttRecord,
  unpackMqttRecord,
} from './messages.ts';

const RETRY_MS = 200;
/**
 * About how many bytes of retained messages the coordinator stores in one call. A larger read from
 * the log is split.
 */
const CHANGES_BYTES = 4 * 1024 * 1024;

export interface RetainedMessagesDeps extends Pick<
  InjectableIoPorts,
  'timers' | 'logger' | 'metrics'
> {
  readonly image: () => ClusterImage;
  readonly freshness: Pick<MetadataFreshness, 'untilCurrent'>;
  readonly retained: InternalTopicCoordinatorRouter<
    RetainedMessageCalls,
    RetainedMessageScanPositions
  >;
  readonly logs: MqttBackingTopicStore;
  readonly mapping: MqttTopicMapping;
}

/**
 * A page of retained messages. Pass `after` in the next query to get the next page; it is undefined
 * on the last page.
 */
export interface RetainedMessagePage {
  readonly messages: readonly StoredMqttMessage[];
  readonly after: string | undefined;
}

export class RetainedMessages {
  readonly #deps: RetainedMessagesDeps;
  /** The running readers that look for retained messages in the logs, by partition key. */
  readonly #readers = new Map<string, AbortController>();
  readonly #dropped: Counter;

  constructor(deps: RetainedMessagesDeps) {
    this.#deps = deps;
    this.#dropped = deps.metrics.counter(
      'relevo_mqtt_retained_dropped_total',
      'Retained MQTT messages that were not kept, because mqtt.retained.max.bytes was reached.',
    );
  }

  /**
   * Fetches one page of retained messages for `query` and, as far as they fit into the response,
   * for the topic filters in `more`. After an error it returns an empty page, so the caller
   * retries.
   */
  async find(
    query: PendingRetainedMessagesQuery,
    more: readonly string[] = [],
  ): Promise<[RetainedMessagePage, ...RetainedMessagePage[]]> {
    const { retained, image, timers, logger } = this.#deps;
    const existing = Object.entries(query.before).filter(([key]) =>
      findPartitionByTopicIdAndIndex(image(), key),
    );
    try {
      const page = await retained.call('', 'find', {
        ...query,
        more,
        before: Object.fromEntries(existing),
      });
      return [this.#unpack(page), ...(page.more ?? []).map((other) => this.#unpack(other))];
    } catch (error) {
      logger.warn('MQTT subscriptions wait for their retained messages', {
        reason: errorMessageOf(error),
      });
      await sleep(timers, RETRY_MS);
      return [{ messages: [], after: query.after }];
    }
  }

  /**
   * Starts scanning the topics' partitions for retained messages, where no scan is running. It is
   * called every second, which also restarts failed scans.
   */
  follow({ topicIds, positions, origins }: RetainedMessageScanPositions): void {
    const { image, logger } = this.#deps;
    const failed = (error: unknown): void =>
      logger.debug('retained messages were not stored', { reason: errorMessageOf(error) });
    for (const topicId of topicIds) {
      const topic = image().topicsById.get(topicId as Uuid);
      if (!image().storedTopics.has(topicId as Uuid)) this.#unfollow(topicId as Uuid).catch(failed);
      for (const partition of mqttLogPartitionsOf(topic)) {
        if (this.#awaitsImport(partition)) continue;
        if (this.#readers.get(partition.key)?.signal.aborted === false) continue;
        const reader = new AbortController();
        this.#readers.set(partition.key, reader);
        this.#read(
          partition,
          positions[partition.key] ?? 0,
          origins[partition.key] ?? 0,
          reader.signal,
        )
          .finally(() => reader.abort())
          .catch(failed);
      }
    }
  }

  /** Stops all log readers, as when the coordinator has moved or loads its state again. */
  stop(): void {
    for (const reader of this.#readers.values()) reader.abort();
    this.#readers.clear();
  }

  /** Whether scanning the topic must wait, because a mirror is replacing its retained messages or truncating it. */
  #awaitsImport({ topic }: MqttLogPartition): boolean {
    const image = this.#deps.image();
    const id = image.topicsByName.get(topic)?.id;
    return id !== undefined && topicStateVerdict(image, id, 'retain') !== 'allowed';
  }

  #unpack(page: RetainedMessagesPage): RetainedMessagePage {
    const messages = page.messages.flatMap((stored) => {
      const topic = findPartitionByTopicIdAndIndex(this.#deps.image(), stored.partition)?.topic;
      const record = unpackMqttRecord(stored.bytes);
      // A mirror imports messages under the names that its source has mapped to the topic.
      if (topic === undefined || !this.#deps.mapping.mayDeliverAs(topic, record.name)) return [];
      return [recordToMqttMessage(record, record.name, { ...stored, topic })];
    });
    return { messages, after: page.after };
  }

  async #read(
    partition: MqttLogPartition,
    start: number,
    origin: number,
    signal: AbortSignal,
  ): Promise<void> {
    const { image, logs, logger, retained } = this.#deps;
    const facts = { partition: partitionName(partition.topic, partition.number) };
    for (let from = start, chunk; (chunk = await logs.read(partition, from, signal));) {
      if (this.#awaitsImport(partition)) return;
      if (chunk.isGap && chunk.next > origin)
        logger.warn('records were deleted before their retained MQTT messages were stored', facts);
      const isBeforeOrigin = from < origin;
      const found = this.#changesIn(chunk, partition, isBeforeOrigin ? origin : Infinity);
      const liveTopics = image().topicsById;
      const step = { partition: partition.key, from, isBeforeOrigin, liveTopics, ...found };
      const dropped = await retained.callShard(0, 'index', step);
      from = step.to;
      if (dropped.length === 0) continue;
      this.#dropped.add(dropped.length);
      logger.warn('retained MQTT messages are not kept', {
        name: dropped[0],
        do: 'raise mqtt.retained.max.bytes, or the heap if its budget for them is full',
      });
    }
  }

  #changesIn(
    { records, next }: MqttLogReadResult,
    { topic, key: partition }: MqttLogPartition,
    end: number,
  ): Pick<RetainedMessageCalls['index'][0], 'changes' | 'to'> {
    const changes = new Map<string, RetainedMessage | undefined>();
    let size = 0;
    for (const record of records.filter(isRetained)) {
      const { offset, timestampMs } = record;
      if (size > CHANGES_BYTES || offset >= end) return { changes, to: offset };
      const name = this.#deps.mapping.nameOf(topic, record);
      if (name === undefined) continue;
      const message = recordToMqttMessage(record, name, { topic, partition, offset, timestampMs });
      const kept = {
        partition,
        offset,
        timestampMs,
        expiresMs: mqttMessageExpiresMs(message),
        bytes: packMqttRecord(name, record),
      };
      changes.set(name, message.payload.length === 0 ? undefined : kept);
      size += message.size + kept.bytes.length;
    }
    return { changes, to: next };
  }

  async #unfollow(topicId: Uuid): Promise<void> {
    const { freshness, image, retained } = this.#deps;
    await freshness.untilCurrent();
    if (!image().storedTopics.has(topicId)) await retained.callShard(0, 'unfollow', { topicId });
  }
}
