/**
 * An idempotent producer of the Kafka protocol. It numbers its batches and has several of a partition under way, as
 * Kafka's Java client does.
 *
 *     waiting ──> batches, at most 5: [acknowledged] [under way] [under way]
 *
 * After an error, the first unacknowledged batch is sent again, with its number, before any other. A record without an
 * acknowledgement at its deadline may be in the log or not. Then nothing new is sent until the other batches are
 * settled, and the next ones begin a new producer epoch, so that brokers refuse late copies of what was given up.
 *
 * A client that calls itself librdkafka follows that library's rule for new epochs. When it hears of a gap before any
 * batch but the first, it waits for all answers. Then it renumbers the unacknowledged batches of all partitions under a
 * new epoch, even those that a broker may have written.
 */
import { ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import type { ProducerEpoch, ProducerId } from '@relevo/base/ids';
import { RelevoError } from '@relevo/client';
import { InitProducerIdApi, ProduceApi } from '@relevo/kafka-protocol/gen/apis';
import { initProducerIdRequest } from '@relevo/kafka-protocol/gen/init-producer-id-request';
import {
  partitionProduceData,
  produceRequest,
  topicProduceData,
} from '@relevo/kafka-protocol/gen/produce-request';
import type { PartitionProduceResponse } from '@relevo/kafka-protocol/gen/produce-response';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import type { SimulatedKafkaClient } from './simulated-kafka-client.ts';
import { KafkaDisconnected } from './kafka-broker-connection.ts';

/** `max.in.flight.requests.per.connection` */
const UNDER_WAY_MAX = 5;
const BATCH_RECORDS_MAX = 50;
const BACKOFF_MS = 100;
const TURN_MS = 2;

export interface WorkloadRecordToSend {
  readonly topic: string;
  readonly partition: number;
  readonly key: string;
  readonly value: string;
  readonly timestamp?: number;
}

export interface RecordReceipt {
  readonly partition: number;
  readonly offset: number;
  readonly leaderEpoch: number;
}

/** What the workloads need of a producer, whichever protocol it speaks. */
export interface WorkloadProducer {
  /** Rejects with a RelevoError. */
  send(record: WorkloadRecordToSend): Promise<RecordReceipt>;
  /** Resolves when all records have an outcome. */
  flush(): Promise<void>;
}

interface Pending {
  readonly record: WorkloadRecordToSend;
  readonly deadlineMs: number;
  readonly done: (outcome: number | RelevoError) => void;
}

interface Batch {
  readonly records: readonly Pending[];
  bytes: Uint8Array;
  sends: number;
  isUnderWay: boolean;
  /** True if this was the partition's oldest unacknowledged batch when it was last sent. */
  wasFirst: boolean;
  retryAtMs: number;
}

interface PartitionQueue {
  readonly topic: string;
  readonly partition: number;
  readonly waiting: Pending[];
  readonly batches: Batch[];
  epoch: number;
  sequence: number;
  /** True if a batch was abandoned, so that the next sequence is unknown and a new producer epoch is needed. */
  isUnsure: boolean;
}

export interface SimulatedKafkaProducerOptions {
  readonly lingerMs: number;
  readonly deliveryTimeoutMs: number;
  /** Whether retention may have deleted this producer's records, and with them the broker's sequence state. */
  readonly mayBeForgotten?: (topic: string) => boolean;
}

export class SimulatedKafkaProducer implements WorkloadProducer {
  readonly #client: SimulatedKafkaClient;
  readonly #options: SimulatedKafkaProducerOptions;
  readonly #queues = new Map<string, PartitionQueue>();
  #id = -1;
  #unsettled = 0;
  #isRunning = false;
  #mustRenumber = false;

  constructor(client: SimulatedKafkaClient, options: SimulatedKafkaProducerOptions) {
    this.#client = client;
    this.#options = options;
  }

  send(record: WorkloadRecordToSend): Promise<RecordReceipt> {
    const { topic, partition } = record;
    const deadlineMs = this.#nowMs() + this.#options.deliveryTimeoutMs;
    this.#unsettled += 1;
    return new Promise((resolve, reject) => {
      const done = (outcome: number | RelevoError): void => {
        this.#unsettled -= 1;
        // Kafka's Produce response has no leader epoch, so report -1.
        if (typeof outcome === 'number') resolve({ partition, offset: outcome, leaderEpoch: -1 });
        else reject(outcome);
      };
      this.#queue(topic, partition).waiting.push({ record, deadlineMs, done });
      this.#run();
    });
  }

  async flush(): Promise<void> {
    while (this.#unsettled > 0) await this.#client.pause(TURN_MS);
  }

  #nowMs(): number {
    return this.#client.ports.clock.monotonicMs();
  }

  #queue(topic: string, partition: number): PartitionQueue {
    const key = `${topic} ${partition}`;
    return this.#queues.getOrInsertComputed(key, () => ({
      topic,
      partition,
      waiting: [],
      batches: [],
      epoch: 0,
      sequence: 0,
      isUnsure: false,
    }));
  }

  #run(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#loop()
      .catch((error: unknown) => this.#client.reportViolation(error))
      .finally(() => (this.#isRunning = false));
  }

  async #loop(): Promise<void> {
    if (this.#id < 0) {
      const answer = await this.#client.callAny(InitProducerIdApi, initProducerIdRequest());
      if (answer.errorCode !== 0) throw new Error(`no producer id: error ${answer.errorCode}`);
      this.#id = answer.producerId;
    }
    while (this.#unsettled > 0) {
      this.#sendReadyBatches();
      await this.#client.pause(Math.max(TURN_MS, this.#options.lingerMs));
    }
  }

  /** Sends at most one batch of each partition, those for one broker in one request. */
  #sendReadyBatches(): void {
    if (this.#mustRenumber) return this.#renumberWhenDrained();
    const byNode = new Map<number, Map<PartitionQueue, Batch>>();
    for (const queue of this.#queues.values()) {
      this.#failExpiredRecords(queue);
      const leader = this.#client.leaders(queue.topic).get(queue.partition);
      if (leader === undefined) {
        if (queue.waiting.length + queue.batches.length > 0) this.#refresh();
        continue;
      }
      const batch = this.#next(queue);
      if (batch === undefined) continue;
      const entries = byNode.get(leader.node) ?? new Map<PartitionQueue, Batch>();
      byNode.set(leader.node, entries.set(queue, batch));
    }
    for (const [node, entries] of byNode) void this.#produce(node, entries);
  }

  #renumberWhenDrained(): void {
    const queues = [...this.#queues.values()];
    if (queues.some(({ batches }) => batches.some(({ isUnderWay }) => isUnderWay))) return;
    this.#mustRenumber = false;
    for (const queue of queues) {
      queue.epoch += 1;
      queue.sequence = 0;
      for (const batch of queue.batches) {
        batch.bytes = this.#encode(queue, batch.records);
        queue.sequence += batch.records.length;
      }
    }
  }

  #refresh(): void {
    const topics = [...this.#queues.values()].flatMap(({ topic, waiting, batches }) =>
      waiting.length + batches.length > 0 ? [topic] : [],
    );
    void this.#client.refresh([...new Set(topics)]);
  }

  #failExpiredRecords(queue: PartitionQueue): void {
    const nowMs = this.#nowMs();
    const isLate = ({ deadlineMs }: Pending): boolean => deadlineMs < nowMs;
    for (const pending of queue.waiting.filter(isLate)) {
      queue.waiting.splice(queue.waiting.indexOf(pending), 1);
      pending.done(new RelevoError('DELIVERY_TIMED_OUT', 'it was never sent'));
    }
    for (const batch of queue.batches.filter(({ isUnderWay }) => !isUnderWay)) {
      if (!batch.records.some(isLate)) continue;
      queue.isUnsure = true;
      settle(queue, batch, unknown('DELIVERY_TIMED_OUT', 'it has no acknowledgement'));
    }
    if (queue.isUnsure && queue.batches.length === 0) {
      queue.isUnsure = false;
      queue.epoch += 1;
      queue.sequence = 0;
    }
  }

  #next(queue: PartitionQueue): Batch | undefined {
    const repeated = queue.batches.find(({ isUnderWay }) => !isUnderWay);
    if (repeated !== undefined) {
      const isNext = repeated === queue.batches[0] && repeated.retryAtMs <= this.#nowMs();
      return isNext ? repeated : undefined;
    }
    const isFull = queue.batches.length >= UNDER_WAY_MAX;
    if (queue.isUnsure || isFull || queue.waiting.length === 0) return undefined;
    const records = queue.waiting.splice(0, BATCH_RECORDS_MAX);
    const batch: Batch = {
      records,
      bytes: this.#encode(queue, records),
      sends: 0,
      retryAtMs: 0,
      isUnderWay: false,
      wasFirst: false,
    };
    queue.sequence += records.length;
    queue.batches.push(batch);
    return batch;
  }

  #encode({ epoch, sequence }: PartitionQueue, records: readonly Pending[]): Uint8Array {
    const { clock, crc32c } = this.#client.ports;
    const builder = new BatchBuilder();
    for (const { record } of records) {
      const { key, value, timestamp = clock.wallMs() } = record;
      builder.append(key, value, NO_HEADERS, timestamp);
    }
    // The casts are safe: the id comes from the broker, and epochs count up from 0.
    const producerId = this.#id as ProducerId;
    const producerEpoch = epoch as ProducerEpoch;
    return builder.build({ producerId, producerEpoch, baseSequence: sequence }, crc32c);
  }

  async #produce(node: number, entries: ReadonlyMap<PartitionQueue, Batch>): Promise<void> {
    for (const [queue, batch] of entries) {
      batch.isUnderWay = true;
      batch.wasFirst = queue.batches[0] === batch;
      batch.sends += 1;
    }
    const topics = new Map<string, { queue: PartitionQueue; batch: Batch }[]>();
    for (const [queue, batch] of entries) {
      topics.set(queue.topic, [...(topics.get(queue.topic) ?? []), { queue, batch }]);
    }
    const topicData = [...topics].map(([name, parts]) =>
      topicProduceData({
        name,
        topicId: this.#client.topicId(name),
        partitionData: parts.map(({ queue, batch }) =>
          partitionProduceData({ index: queue.partition, records: batch.bytes }),
        ),
      }),
    );
    const request = produceRequest({ acks: -1, timeoutMs: 30_000, topicData });
    try {
      const { responses } = await this.#client.call(node, ProduceApi, request);
      // Look up each partition's answer: the response's order may differ from the request's.
      for (const [queue, batch] of entries) {
        // Use the topic id from the request: the topic may have been deleted since.
        const topicId = topicData.find(({ name }) => name === queue.topic)?.topicId;
        const answer = responses
          .find(({ name, topicId: id }) => name === queue.topic || (name === '' && id === topicId))
          ?.partitionResponses.find(({ index }) => index === queue.partition);
        this.#answered(queue, batch, answer);
      }
    } catch (error) {
      if (!(error instanceof KafkaDisconnected)) throw error;
      for (const [queue, batch] of entries) this.#retry(queue, batch);
    }
  }

  #answered(
    queue: PartitionQueue,
    batch: Batch,
    answer: PartitionProduceResponse | undefined,
  ): void {
    const { topic, partition } = queue;
    const what = `${topic}-${partition}`;
    if (answer === undefined) {
      this.#client.reportViolation(new Error(`Produce: the response lacks ${what}`));
      return;
    }
    const code = errorCodeFromWireNumber(answer.errorCode);
    const reason = `${what}: ${answer.errorMessage ?? ERROR_CODE_TABLE[code].meaning}`;
    if (answer.errorCode === 0) settle(queue, batch, answer.baseOffset);
    else if (code === 'DUPLICATE_SEQUENCE_NUMBER') settle(queue, batch, -1);
    else if (code === 'OUT_OF_ORDER_SEQUENCE_NUMBER' || code === 'UNKNOWN_PRODUCER_ID') {
      this.#outOfOrder(queue, batch, reason);
    } else if (ERROR_CODE_TABLE[code].retriable) this.#retry(queue, batch);
    else {
      const isUnknown = batch.sends > 1;
      queue.isUnsure = true;
      settle(queue, batch, new RelevoError(code, reason, { outcomeUnknown: isUnknown }));
    }
  }

  /** Handles OUT_OF_ORDER_SEQUENCE_NUMBER: an earlier batch has not reached the broker yet, or never will. */
  #outOfOrder(queue: PartitionQueue, batch: Batch, reason: string): void {
    if (queue.isUnsure) settle(queue, batch, unknown('OUT_OF_ORDER_SEQUENCE_NUMBER', reason));
    else if (!batch.wasFirst) {
      this.#mustRenumber = this.#client.software === 'librdkafka';
      this.#retry(queue, batch);
    } else if (this.#options.mayBeForgotten?.(queue.topic) === true) {
      queue.isUnsure = true;
      settle(queue, batch, unknown('UNKNOWN_PRODUCER_ID', reason));
    } else {
      const text = 'the broker has forgotten acknowledged batches of a producer';
      this.#client.reportViolation(new Error(`${text}: ${reason}`));
    }
  }

  #retry({ topic }: PartitionQueue, batch: Batch): void {
    batch.isUnderWay = false;
    batch.retryAtMs = this.#nowMs() + BACKOFF_MS;
    void this.#client.refresh([topic]);
  }
}

const unknown = (code: ErrorCode | 'DELIVERY_TIMED_OUT', message: string): RelevoError =>
  new RelevoError(code, message, { outcomeUnknown: true });

function settle(queue: PartitionQueue, batch: Batch, outcome: number | RelevoError): void {
  batch.isUnderWay = false;
  queue.batches.splice(queue.batches.indexOf(batch), 1);
  for (const [at, { done }] of batch.records.entries()) {
    done(typeof outcome === 'number' && outcome >= 0 ? outcome + at : outcome);
  }
}
