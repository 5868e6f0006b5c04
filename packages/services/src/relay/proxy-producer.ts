/**
 * A producer inside the broker, for clients that send single records instead of encoded batches.
 * Each partition has a queue (a "lane") with one batch in flight; records that arrive meanwhile go
 * into the next batch. Each lane has its own idempotent producer, so that a failover does not write
 * a batch twice.
 */
import { ApiError } from '@relevo/base/errors';
import { producerEpoch, producerId } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import type { BatchProducerFields } from '@relevo/client-core/partition-producer';
import type { LiveTopic } from '@relevo/controller/image';
import { topicBatchSizeLimitOf } from '@relevo/controller/cluster/size-limits';
import type { SizeLimitWithAdvice } from '@relevo/controller/cluster/size-limits';
import { topicSettings } from '@relevo/controller/settings/topic-config';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import { checkTopicNameLength } from '@relevo/controller/topics/topic-names';
import type { PartitionLeaderCalls } from '@relevo/node/peers/leaders';
import type { KeyedSendAppendRunCall, RunAnswer } from '@relevo/node/peers/keyed-send-calls';
import type { ProducerIdAndEpoch } from '../core/producer-id-allocator.ts';
import { sendBatchGroupToLeader } from './append-runs.ts';
import type {
  OrderedBatchChain,
  SequencedBatchPortion,
  AppendBatchGroupEntry,
} from './append-runs.ts';
import { EventLoopTurnBatcher } from './turn-batcher.ts';
import { ProxyPartitionBatchSender } from './proxy-partition-batch-sender.ts';
import type { ProxyPartitionBatchSenderDeps } from './proxy-partition-batch-sender.ts';
import {
  ClientSequencedSendForwarder,
  clientProducerSequenceOf,
} from './client-sequenced-send-forwarder.ts';
import type { ClientProducerSequence } from './client-sequenced-send-forwarder.ts';
import type {
  RelaySendRequestOptions,
  PartitionWrite,
  PartitionWriteResult,
} from './partition-writes.ts';
import {
  PendingByteCounter,
  PartitionWriteQueue,
  assertWriteBufferHasRoom,
} from './partition-write-queue.ts';
import { splitIntoBatches, sendReceiptsOfPortion } from './portions.ts';
import type { ProxyBatchSplitParameters, BatchPortion } from './portions.ts';
import type { RecordToProduce, ProducedRecordReceipt, SendRequest } from './records.ts';
import { firstRecordRefusedByTopicError } from './topic-rules.ts';
import type { Caller } from '../core/caller.ts';
import type { RecordSchemaValidator } from '../schemas/schema-validator.ts';

export const SEND_TIMEOUT_DEFAULT_MS = 30_000;
export const SEND_TIMEOUT_MAX_MS = 300_000;
/** The most records that one send request may contain. */
export const SEND_RECORDS_MAX = 10_000;

export interface ProxyProducerDeps extends ProxyPartitionBatchSenderDeps {
  readonly leaders: PartitionLeaderCalls;
  /** Default: none, so that no batch joins a run. */
  readonly appendRun?: KeyedSendAppendRunCall;
  /** Resolves when this broker's metadata is up to date. See `MetadataFreshness.untilCurrent`. */
  readonly untilCurrent: () => Promise<void>;
  /** Cluster defaults for settings that a topic does not have. */
  readonly topicDefaults: TopicSettings;
  readonly payloadChecks: RecordSchemaValidator;
  readonly newProducer: () => Promise<ProducerIdAndEpoch>;
}

interface Enqueued {
  readonly portion: BatchPortion;
  readonly response: Promise<PartitionWriteResult>;
  /**
   * Removes the batch from its partition's queue and rejects `response`. Does nothing if the batch
   * was already sent.
   */
  readonly giveUp: () => void;
}

interface Lane {
  readonly key: string;
  readonly topicId: Uuid;
  readonly queue: PartitionWriteQueue;
  readonly writer: ProxyPartitionBatchSender;
  busy: boolean;
  /** The run that this turn's keyed sends join. */
  run?: EventLoopTurnBatcher<AppendBatchGroupEntry>;
}

export class ProxyProducer {
  readonly #deps: ProxyProducerDeps;
  readonly #lanes = new Map<string, Lane>();
  readonly #pendingBytes = new PendingByteCounter();
  readonly #sequenced: ClientSequencedSendForwarder;
  #turn = 0;

  constructor(deps: ProxyProducerDeps) {
    this.#deps = deps;
    this.#sequenced = new ClientSequencedSendForwarder(deps);
  }

  /**
   * Writes the records, and returns a receipt for each. None is written if one breaks the topic's
   * rules or, with a `sender`, does not fit the topic's schemas.
   */
  async send(request: SendRequest, sender?: Caller): Promise<ProducedRecordReceipt[]> {
    const { records, receiptTokens = false } = request;
    const acks = request.acks ?? -1;
    if (acks !== -1 && acks !== 1) {
      const message = `acks is ${acks}: use -1 (all in-sync replicas) or 1 (the leader)`;
      throw new ApiError('INVALID_REQUIRED_ACKS', message);
    }
    if (records.length === 0 || records.length > SEND_RECORDS_MAX) {
      const message = `${records.length} records in one call: send from 1 to ${SEND_RECORDS_MAX}`;
      throw new ApiError('INVALID_REQUEST', message);
    }
    const numbers = clientProducerSequenceOf(request, acks);
    const topic = await this.topic(request.topic, records);
    // A numbered call is one batch, and may be a retry, so its leader decides alone.
    const broken = numbers === undefined ? this.refusalByRules(topic.name, records) : undefined;
    const confirmed = broken && (await broken);
    if (confirmed !== undefined) throw confirmed;
    const { payloadChecks } = this.#deps;
    const refusal =
      sender && payloadChecks.isOn(topic)
        ? await payloadChecks.refusalOf(sender, topic, records)
        : undefined;
    if (refusal !== undefined && (numbers === undefined || refusal.code !== 'INVALID_RECORD'))
      throw refusal;
    // A timeout of 0 selects the default, because some clients send 0 instead of omitting the
    // field.
    const timeoutMs = Math.min(request.timeoutMs || SEND_TIMEOUT_DEFAULT_MS, SEND_TIMEOUT_MAX_MS);
    const { clock, timers } = this.#deps;
    const call: RelaySendRequestOptions = {
      acks,
      endMs: clock.monotonicMs() + timeoutMs,
      receiptTokens,
      invalid: refusal?.message,
    };
    if (numbers !== undefined) return this.#sendSequenced(topic, call, records, numbers);
    const jobs = this.#enqueue(topic, call, records);
    // At the timeout, fail those of the request's batches that were not sent to a leader yet.
    const timer = timers.after(timeoutMs, () => jobs.forEach((each) => each.giveUp()));
    try {
      const receipts: ProducedRecordReceipt[] = [];
      await Promise.all(
        jobs.map(async ({ portion, response }) => {
          const made = sendReceiptsOfPortion(portion, await response);
          portion.records.forEach(
            ({ index }, i) => (receipts[index] = made[i] as ProducedRecordReceipt),
          );
        }),
      );
      return receipts;
    } finally {
      timer.cancel();
      for (const each of jobs) each.giveUp();
    }
  }

  async #sendSequenced(
    topic: LiveTopic,
    call: RelaySendRequestOptions,
    records: readonly RecordToProduce[],
    numbers: ClientProducerSequence,
  ): Promise<ProducedRecordReceipt[]> {
    const { partition } = numbers;
    const placed = records.map((record) => ({ ...record, partition }));
    const [portion, second] = this.#portions(topic, placed);
    if (portion === undefined || second !== undefined) {
      const message =
        `the records of a numbered call must fit into one batch, and these are larger than "${topic.name}" ` +
        'accepts (max.message.bytes): send fewer in one call';
      throw new ApiError('MESSAGE_TOO_LARGE', message);
    }
    const response = await this.writeNumbered(topic, call, portion, numbers);
    const receipts = sendReceiptsOfPortion(portion, response);
    // If this call was a duplicate and the client set no timestamps, report the timestamp that the
    // records got when they were first written.
    const stored = records[0]?.timestampMs === undefined ? response.repeatedTimestampMs : undefined;
    if (stored === undefined) return receipts;
    return receipts.map((each) => ({ ...each, timestampMs: stored }));
  }

  async writeNumbered(
    topic: LiveTopic,
    call: RelaySendRequestOptions,
    portion: BatchPortion,
    numbers: ClientProducerSequence,
  ): Promise<PartitionWriteResult> {
    const lane = this.#lane(topic, portion.partition);
    assertWriteBufferHasRoom(this.#pendingBytes, topic.name, [portion]);
    lane.queue.assertRoomFor([portion]);
    lane.queue.hold(portion);
    try {
      return await this.#sequenced.write(topic, numbers, { call, records: portion.records });
    } finally {
      lane.queue.release([portion]);
      this.#forgetIfDeleted(lane);
    }
  }

  /**
   * Adds a batch to this turn's run for its partition (`append-runs.ts`), and never rejects. Returns
   * undefined if the batch cannot join. Unless the answer has it appended, use `writeNumbered`.
   */
  joinRun(
    topic: LiveTopic,
    batch: SequencedBatchPortion,
    endMs: number,
    chain?: OrderedBatchChain,
  ): Promise<RunAnswer> | undefined {
    const { appendRun, timers } = this.#deps;
    if (appendRun === undefined || chain?.isBroken === true) return undefined;
    const { partition } = batch;
    const lane = this.#lane(topic, partition);
    try {
      assertWriteBufferHasRoom(this.#pendingBytes, topic.name, [batch]);
      // The queue's limit also keeps a run within the size of a message.
      lane.queue.assertRoomFor([batch]);
    } catch (error) {
      if (error instanceof ApiError) return undefined;
      throw error;
    }
    lane.queue.hold(batch);
    const run = (lane.run ??= new EventLoopTurnBatcher(timers, async (entries) => {
      await sendBatchGroupToLeader(
        this.#deps,
        appendRun,
        { topicId: lane.topicId, partition },
        entries,
      );
      lane.queue.release(entries.map((entry) => entry.batch));
      this.#forgetIfDeleted(lane);
    }));
    return new Promise((resolve) => run.add({ batch, chain, endMs, resolve }));
  }

  /** Creates a writer for one partition that does not share its producer id with other writers. */
  writerFor(
    { id: topicId, name: topic }: LiveTopic,
    partition: number,
    leaders: ProxyPartitionBatchSenderDeps['leaders'],
  ): ProxyPartitionBatchSender {
    const firstNumbers = (): Promise<BatchProducerFields> => this.#newProducerFields();
    const options = { topicId, topic, partition, isNumbered: false, firstNumbers };
    return new ProxyPartitionBatchSender(options, { ...this.#deps, leaders });
  }

  /**
   * Returns the parameters for splitting one produce request into batches. Its records without a
   * key all go to one partition, which is chosen round-robin per request.
   */
  layoutOf(topic: LiveTopic): ProxyBatchSplitParameters {
    const partitions = topic.partitions.length;
    const batchBytes = this.limitOf(topic).bytes;
    return {
      partitions,
      unkeyed: this.#turn++ % partitions,
      wallMs: this.#deps.clock.wallMs(),
      batchBytes,
    };
  }

  /** Returns a topic's settings, or the defaults if this broker does not know the topic. */
  settingsOf(name: string): TopicSettings {
    const { image, topicDefaults } = this.#deps;
    return topicSettings(image().topicsByName.get(name)?.config ?? new Map(), topicDefaults);
  }

  /**
   * Returns undefined at once if the topic's rules allow the records. Otherwise it refreshes the
   * metadata, because the rules may just have changed, and resolves to the error if they still do not.
   */
  refusalByRules(
    name: string,
    records: readonly RecordToProduce[],
  ): Promise<ApiError | undefined> | undefined {
    const refusal = (): ApiError | undefined =>
      firstRecordRefusedByTopicError(records, this.settingsOf(name), this.#deps.clock.wallMs());
    return refusal() && this.#deps.untilCurrent().then(refusal);
  }

  limitOf(topic: LiveTopic): SizeLimitWithAdvice {
    const { maxMessageBytes } = topicSettings(topic.config, this.#deps.topicDefaults);
    return topicBatchSizeLimitOf(maxMessageBytes);
  }

  #portions(topic: LiveTopic, records: readonly RecordToProduce[]): BatchPortion[] {
    return splitIntoBatches(topic.name, records, this.layoutOf(topic), this.limitOf(topic).advice);
  }

  /**
   * Finds a topic by name. If the topic, or the partition of a record in `named`, is unknown, this
   * first refreshes the metadata, because either may just have been created through another broker.
   */
  async topic(
    name: string,
    named: readonly Pick<RecordToProduce, 'partition'>[] = [],
  ): Promise<LiveTopic> {
    const known = this.#deps.image().topicsByName.get(name);
    if (known && named.every(({ partition = 0 }) => partition < known.partitions.length))
      return known;
    checkTopicNameLength(name);
    await this.#deps.untilCurrent();
    const topic = this.#deps.image().topicsByName.get(name);
    if (topic !== undefined) return topic;
    const message = `topic "${name}" does not exist: create it with relevo topic create ${name}`;
    throw new ApiError('UNKNOWN_TOPIC_OR_PARTITION', message);
  }

  /** Adds a request's records to their partitions' write queues. If any queue is full, throws and adds none. */
  #enqueue(
    topic: LiveTopic,
    call: RelaySendRequestOptions,
    records: readonly RecordToProduce[],
  ): Enqueued[] {
    const portions = this.#portions(topic, records);
    assertWriteBufferHasRoom(this.#pendingBytes, topic.name, portions);
    for (const partition of new Set(portions.map((each) => each.partition))) {
      const own = portions.filter((each) => each.partition === partition);
      this.#lane(topic, partition).queue.assertRoomFor(own);
    }
    return portions.map((portion) => this.#push(topic, call, portion));
  }

  #push(topic: LiveTopic, call: RelaySendRequestOptions, portion: BatchPortion): Enqueued {
    const lane = this.#lane(topic, portion.partition);
    let giveUp = (): void => undefined;
    const response = new Promise<PartitionWriteResult>((resolve, reject) => {
      const job: PartitionWrite = { ...portion, call, state: 'queued', resolve, reject };
      lane.queue.push(job);
      giveUp = () => {
        if (job.state !== 'queued') return;
        lane.queue.withdraw(job);
        const message = 'earlier records were not finished';
        reject(lane.writer.timedOut({ code: 'REQUEST_TIMED_OUT', message }));
      };
    });
    if (!lane.busy) void this.#run(lane);
    return { portion, response, giveUp: () => giveUp() };
  }

  #lane(topic: LiveTopic, partition: number): Lane {
    // The topic id alone is not enough for the map key: a deleted topic can be restored with the
    // same id under a new name, and acknowledgements must carry that new name.
    const key = `${topic.id}/${topic.name}/${partition}`;
    return this.#lanes.getOrInsertComputed(key, () => {
      const { id: topicId, name } = topic;
      const queue = new PartitionWriteQueue(name, partition, this.#pendingBytes);
      const writer = this.writerFor(topic, partition, this.#deps.leaders);
      return { key, topicId, queue, writer, busy: false };
    });
  }

  async #run(lane: Lane): Promise<void> {
    lane.busy = true;
    while (!lane.queue.isEmpty) {
      const jobs = lane.queue.take();
      if (jobs.length === 0) continue;
      await lane.writer.write(jobs);
      lane.queue.release(jobs);
    }
    lane.busy = false;
    this.#forgetIfDeleted(lane);
  }

  /** Removes a partition's write queue (`lane`) if the queue is idle and its topic has been deleted. */
  #forgetIfDeleted(lane: Lane): void {
    if (lane.busy || this.#deps.image().topicsById.has(lane.topicId)) return;
    this.#lanes.delete(lane.key);
  }

  async #newProducerFields(): Promise<BatchProducerFields> {
    const { id, epoch } = await this.#deps.newProducer();
    return { producerId: producerId(id), producerEpoch: producerEpoch(epoch), baseSequence: 0 };
  }
}
