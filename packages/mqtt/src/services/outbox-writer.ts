/**
 * Writes wills and QoS 2 messages to their topics, exactly once. Until then they wait in the
 * outboxes of this broker's session coordinators: see `coordination/src/mqtt/outbox.ts`.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { partitionName, producerEpoch, producerId } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import { PRODUCER_EPOCH_MAX } from '@relevo/client-core/partition-producer';
import type { LiveTopic } from '@relevo/controller/image';
import { topicStateVerdict } from '@relevo/controller/topics/topic-state';
import type {
  MqttOutboxProducerIdentity,
  MqttOutboxTargetPartition,
  PendingWillOrQos2Message,
} from '@relevo/coordination/mqtt/session-calls';
import { BATCH_OVERHEAD } from '@relevo/record/batch-header';
import type { ProducerIdAllocator } from '@relevo/services/core/producer-id-allocator';
import { SEND_TIMEOUT_DEFAULT_MS } from '@relevo/services/relay/proxy-producer';
import { splitIntoBatches } from '@relevo/services/relay/portions';
import { unpackMqttRecord } from './messages.ts';
import type { SessionPublisherDeps } from './publisher.ts';

const BATCH_BYTES = 1024 * 1024;

export interface MqttWillAndQos2TopicWriterDeps extends SessionPublisherDeps {
  readonly logger: Logger;
  readonly producerIds: Pick<ProducerIdAllocator, 'take'>;
}

interface Writer {
  isBusy: boolean;
  hasMore: boolean;
  /**
   * The producer id and epoch last used to write wills and QoS 2 messages to the partition. Each
   * batch gets the next epoch. The id is not shared, so that no other writer can fence a batch.
   */
  producer?: MqttOutboxProducerIdentity;
}

export class MqttWillAndQos2TopicWriter {
  readonly #deps: MqttWillAndQos2TopicWriterDeps;
  readonly #writers = new Map<string, Writer>();

  constructor(deps: MqttWillAndQos2TopicWriterDeps) {
    this.#deps = deps;
  }

  /**
   * Starts writing the MQTT wills and QoS 2 messages that a session coordinator holds for one
   * partition. A failed write is not retried here, because the coordinator repeats this call as
   * long as messages are waiting.
   */
  wake({ topic, partition }: MqttOutboxTargetPartition, shard: number): void {
    const image = this.#deps.image();
    const id = image.topicsByName.get(topic)?.id;
    // Write nothing while the topic is read-only, for example because it mirrors another cluster.
    if (id !== undefined && topicStateVerdict(image, id, 'append') !== 'allowed') return;
    const name = partitionName(topic, partition);
    const key = `${shard} ${name}`;
    const writer = this.#writers.getOrInsertComputed(key, () => ({ isBusy: false, hasMore: true }));
    writer.hasMore = true;
    if (writer.isBusy) return;
    writer.isBusy = true;
    this.#run(writer, { topic, partition }, shard).catch((error: unknown) => {
      writer.isBusy = false;
      this.#deps.logger.warn('wills and QoS 2 messages wait for the log', {
        partition: name,
        reason: errorMessageOf(error),
      });
    });
  }

  async #run(writer: Writer, lane: MqttOutboxTargetPartition, shard: number): Promise<void> {
    const { coordinators, producerIds, logs, relay } = this.#deps;
    let isRefused = false;
    for (
      let written: MqttOutboxProducerIdentity | undefined;
      writer.hasMore || written !== undefined;
    ) {
      const last = writer.producer;
      const producer =
        last && last.epoch < PRODUCER_EPOCH_MAX
          ? { id: last.id, epoch: last.epoch + 1 }
          : await producerIds.take({ isLasting: true });
      const topic = await logs.open(lane.topic);
      const bytesMax =
        Math.min(BATCH_BYTES, relay.producer.layoutOf(topic).batchBytes) - BATCH_OVERHEAD;
      writer.producer = producer;
      writer.hasMore = false;
      const batch = await coordinators.callShard(shard, 'nextBatch', {
        lane,
        written,
        isRefused,
        producer,
        bytesMax,
      });
      isRefused = false;
      if (batch !== null)
        await this.#write(
          await relay.producer.topic(lane.topic, [lane]),
          lane,
          batch.producer,
          batch.entries,
        ).catch((error: unknown) => {
          // A batch with a `rowId` got its producer id in another cluster, before a failover to
          // this one. If the batch had been written there and mirrored here, the partition would
          // know that id. So UNKNOWN_PRODUCER_ID means that it is safe to write the records under a
          // new id.
          isRefused =
            'rowId' in batch.producer &&
            error instanceof ApiError &&
            error.code === 'UNKNOWN_PRODUCER_ID';
          if (!isRefused) throw error;
        });
      written = batch?.producer;
    }
    writer.isBusy = false;
  }

  async #write(
    topic: LiveTopic,
    lane: MqttOutboxTargetPartition,
    { id, epoch }: MqttOutboxProducerIdentity,
    entries: readonly PendingWillOrQos2Message[],
  ): Promise<void> {
    const { relay, clock } = this.#deps;
    // The topic may have been re-created with fewer partitions since the message was queued.
    const partition = lane.partition % topic.partitions.length;
    const records = entries.map(({ bytes }) => ({ ...unpackMqttRecord(bytes), partition }));
    const [portion] = splitIntoBatches(topic.name, records, {
      ...relay.producer.layoutOf(topic),
      batchBytes: Infinity,
    });
    const writers = entries.map((entry) => [entry.clientId, entry.epoch ?? 0] as const);
    const fence = { writers };
    const call = { acks: -1, fence, endMs: clock.monotonicMs() + SEND_TIMEOUT_DEFAULT_MS };
    const numbers = {
      partition,
      producerId: producerId(id),
      producerEpoch: producerEpoch(epoch),
      baseSequence: 0,
    };
    if (portion !== undefined) await relay.producer.writeNumbered(topic, call, portion, numbers);
  }
}
