/**
 * Topics that are created, deleted, extended and altered while clients
 * write and read. At the end each topic is checked.
 */
import { partitionName } from '@relevo/base/ids';
import { RelevoError } from '@relevo/client';
import type { Consumer, Relevo } from '@relevo/client';
import { ClientHistory, describeAnomaly } from '../checkers/history.ts';
import type { SentRecord } from '../checkers/history.ts';
import { assertInSimulation, failOnAnomalies } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import type { Prng } from '../world/prng.ts';
import { SIMULATION_START_WALL_CLOCK_MS } from '../world/simulated-process.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';
import { SimulatedKafkaClientFactory } from './kafka/simulated-kafka-client-factory.ts';
import { SimulatedKafkaProducer } from './kafka/simulated-kafka-producer.ts';
import type { WorkloadProducer } from './kafka/simulated-kafka-producer.ts';
import { SimulatedKafkaConsumer } from './kafka/simulated-kafka-consumer.ts';
import { drawTopicConfigChange } from './topic-plan.ts';
import type { ClientLoadPlan, SimulatedTopicPlan } from './topic-plan.ts';
import { idOfPaddedValue, paddedRecordValue } from './workload.ts';

const PARTITIONS_MAX = 5;
/** A cap on Kafka producers' delivery timeout, because they retry sends to a deleted topic until it expires. */
const KAFKA_DELIVERY_MAX_MS = 30_000;

export interface WorkloadTopicState {
  readonly name: string;
  readonly topicId: string;
  readonly history: ClientHistory;
  /** Whether the topic has ever had `retention.bytes`, and the lowest `retention.ms` that it has had. */
  readonly retained: { bytes: boolean; ms: number };
  partitions: number;
  /** True if retention may delete records of this topic. */
  isTrimmed: boolean;
  /** Being deleted: no longer written to or checked. */
  isBeingDeleted: boolean;
  readonly followers: (TopicReader | SimulatedKafkaConsumer)[];
  readonly timestamps: Map<string, number>;
}

export interface TopicsWorkloadOptions {
  readonly world: SimulationWorld;
  readonly client: Relevo;
  readonly plan: ClientLoadPlan;
  /** Adds Kafka protocol clients. If `follows` is set, one consumes during the run, and no topic may be deleted. */
  readonly kafka:
    | { readonly producers: number; readonly follows?: boolean; readonly hasProxies?: boolean }
    | undefined;
  readonly prng: Prng;
  /** A broker may have damaged data, so readers may reject what they receive. */
  readonly mayBeDamaged: () => boolean;
  readonly onAck: (topic: WorkloadTopicState, sent: SentRecord) => void;
}

export class TopicsWorkload {
  readonly #options: TopicsWorkloadOptions;
  readonly #live = new Map<string, WorkloadTopicState>();
  readonly #all: WorkloadTopicState[] = [];
  readonly deletedIds: Set<string> = new Set();
  /** The Kafka protocol clients, or undefined if this run has none. */
  #kafka: SimulatedKafkaClientFactory | undefined;
  #made = 0;
  #sent = 0;
  #stopped = false;
  readonly #unsettled = new Set<Promise<void>>();
  #loops: Promise<void>[] = [];

  constructor(options: TopicsWorkloadOptions) {
    this.#options = options;
  }

  get live(): readonly WorkloadTopicState[] {
    return [...this.#live.values()];
  }

  // --------------------------------------------------------------------------------- changes

  async create(wanted: SimulatedTopicPlan): Promise<void> {
    const { client, plan } = this.#options;
    const { name = `topic-${this.#made++}`, partitions, config, replicationFactor = 3 } = wanted;
    const creating = client.admin.createTopic({
      topic: name,
      partitions,
      replicationFactor,
      config,
    });
    await this.#attempt('create', creating, ({ topicId }) => {
      const topic: WorkloadTopicState = {
        name,
        topicId,
        partitions,
        isBeingDeleted: false,
        followers: [],
        history: new ClientHistory(),
        retained: {
          bytes: 'retention.bytes' in config,
          ms: Number(config['retention.ms'] ?? 7 * 86_400_000),
        },
        isTrimmed: plan.oldestMs > 0 || 'retention.bytes' in config || 'retention.ms' in config,
        timestamps: new Map(),
      };
      this.#live.set(name, topic);
      this.#all.push(topic);
      if (plan.follows) topic.followers.push(new TopicReader('follower', topic, this.#options));
    });
  }

  async change(kind: 'delete' | 'grow' | 'alter'): Promise<void> {
    const { prng } = this.#options;
    const known = this.live;
    if (known.length === 0) return;
    const topic = prng.pick(known);
    if (kind === 'delete') {
      if (known.length > 1) await this.#delete(topic);
    } else if (kind === 'grow') await this.#grow(topic);
    else await this.#alter(topic);
  }

  #delete(topic: WorkloadTopicState): Promise<void> {
    topic.isBeingDeleted = true;
    this.#live.delete(topic.name);
    const deleting = this.#options.client.admin.deleteTopic(topic.name);
    return this.#attempt('delete', deleting, () => this.deletedIds.add(topic.topicId));
  }

  /** Adds a partition. After a failed call the partition may exist anyway, but nothing is sent to it. */
  async #grow(topic: WorkloadTopicState): Promise<void> {
    const total = topic.partitions + 1;
    if (total > PARTITIONS_MAX) return;
    const growing = this.#options.client.admin.createPartitions(topic.name, total);
    await this.#attempt('grow', growing, () => (topic.partitions = total));
  }

  #alter(topic: WorkloadTopicState): Promise<void> {
    const { client, prng } = this.#options;
    const set = drawTopicConfigChange(prng);
    // The new retention may apply from now on, even before the call returns.
    topic.isTrimmed ||= 'retention.bytes' in set || 'retention.ms' in set;
    topic.retained.bytes ||= 'retention.bytes' in set;
    topic.retained.ms = Math.min(topic.retained.ms, set['retention.ms'] ?? Infinity);
    return this.#attempt('alter', client.admin.alterTopicConfig({ topic: topic.name, set }));
  }

  /** Awaits an admin call, and calls `done` if it succeeds. A failure is only noted, since faults can cause it. */
  async #attempt<Result>(
    what: string,
    call: Promise<Result>,
    done?: (result: Result) => unknown,
  ): Promise<void> {
    const { world } = this.#options;
    try {
      const result = await world.within(
        `the call to ${what} a topic ends`,
        LIVENESS_TIMEOUT_MS,
        call,
      );
      done?.(result);
      world.count(`change: ${what}`);
    } catch (error) {
      if (!(error instanceof RelevoError)) throw error;
      world.note('change', 'scenario', `${what} failed: ${error.code} ${error.message}`);
      world.count(`change failed: ${error.code}`);
    }
  }

  // ------------------------------------------------------------------------------------ load

  async start(): Promise<void> {
    const { plan, client, world, prng, kafka } = this.#options;
    for (let at = 0; at < plan.producers; at++) {
      const own = prng.split(`p${at}`);
      const { lingerMs, deliveryTimeoutMs } = plan;
      const compression = own.chance(0.1) ? 'gzip' : 'none';
      const producer = client.producer({
        lingerMs,
        deliveryTimeoutMs,
        compression,
        ...plan.limits,
      });
      this.#loops.push(this.#produce(`p${at}`, producer, own));
    }
    if (kafka === undefined) return;
    this.#kafka = await SimulatedKafkaClientFactory.start(world, kafka.hasProxies);
    for (const name of ['k', 'k2'].slice(0, kafka.producers)) {
      const java = this.#kafka.connect(name, { software: 'apache-kafka-java' });
      const producer = new SimulatedKafkaProducer(java, {
        lingerMs: plan.lingerMs,
        deliveryTimeoutMs: Math.min(plan.deliveryTimeoutMs, KAFKA_DELIVERY_MAX_MS),
        mayBeForgotten: (of) => this.#all.some((topic) => topic.name === of && topic.isTrimmed),
      });
      this.#loops.push(this.#produce(name, producer, prng.split(name)));
    }
    if (kafka.follows === true)
      for (const topic of this.live)
        topic.followers.push(...this.#readOverKafka(topic, 'kafka-follower'));
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#loops);
    await Promise.all(this.#unsettled);
  }

  async #produce(name: string, producer: WorkloadProducer, prng: Prng): Promise<void> {
    const { world, plan } = this.#options;
    while (!this.#stopped) {
      const burst = prng.chance(0.1) ? prng.integer(2, 20) : 1;
      const known = this.live;
      if (known.length > 0) {
        for (let at = 0; at < burst; at++) this.#send(name, producer, prng.pick(known), prng);
      }
      await world.sleep(prng.exponential(plan.sendEveryMs * burst));
    }
    await producer.flush();
  }

  #send(name: string, producer: WorkloadProducer, topic: WorkloadTopicState, prng: Prng): void {
    const { plan, world } = this.#options;
    const partition = prng.integer(0, topic.partitions - 1);
    const id = `${name}-${this.#sent++}`;
    const sent = topic.history.send(name, partition, id);
    const timestamp =
      plan.oldestMs !== 0 && prng.chance(0.7)
        ? Math.floor(SIMULATION_START_WALL_CLOCK_MS + world.nowMs - prng.float() * plan.oldestMs)
        : undefined;
    // Retention counts from the later of a record's timestamp and its arrival.
    topic.timestamps.set(
      id,
      Math.max(timestamp ?? 0, SIMULATION_START_WALL_CLOCK_MS + world.nowMs),
    );
    const value = paddedRecordValue(id, prng.integer(0, plan.valueBytesMax));
    const record = { topic: topic.name, partition, key: name, value };
    const settled = producer
      .send(timestamp === undefined ? record : { ...record, timestamp })
      .then(
        (receipt) => {
          assertInSimulation(
            receipt.partition === partition,
            `${id} has a receipt of another partition`,
          );
          sent.outcome = 'acknowledged';
          world.tally.acknowledged++;
          sent.offset = receipt.offset;
          sent.leaderEpoch = receipt.leaderEpoch;
          world.note('ack', partitionName(topic.name, partition), `${id} at offset ${sent.offset}`);
          this.#options.onAck(topic, sent);
        },
        (error: unknown) => this.#sendFailed(topic, sent, error),
      )
      .then(() => void this.#unsettled.delete(settled));
    this.#unsettled.add(settled);
  }

  #sendFailed(topic: WorkloadTopicState, sent: SentRecord, error: unknown): void {
    if (!(error instanceof RelevoError)) return this.#options.world.fail(error);
    sent.outcome = error.outcomeUnknown ? 'unknown' : 'failed';
    this.#options.world.tally[sent.outcome]++;
    sent.reason = `${error.code}: ${error.message}`;
    this.#options.world.count(`send ${sent.outcome}: ${error.code}`);
    if (topic.isBeingDeleted || error.code === 'DELIVERY_TIMED_OUT' || error.code === 'DISK_FULL')
      return;
    this.#options.world.note('send', sent.producer, `${sent.outcome}: ${sent.reason}`);
  }

  // -------------------------------------------------------------------------------- checking

  /**
   * Reads and checks all topics, and returns each partition's start and end offset. `readPlainly`
   * may read a topic once more, without the SDK. It returns that reader's name in the topic's
   * `history`.
   */
  async check(
    readPlainly?: (topic: WorkloadTopicState) => Promise<string>,
  ): Promise<Map<WorkloadTopicState, PartitionOffsetRange[]>> {
    const extents = new Map<WorkloadTopicState, PartitionOffsetRange[]>();
    for (const topic of this.live) extents.set(topic, await this.#check(topic, readPlainly));
    return extents;
  }

  async #check(
    topic: WorkloadTopicState,
    readPlainly?: (topic: WorkloadTopicState) => Promise<string>,
  ): Promise<PartitionOffsetRange[]> {
    const { world, client } = this.#options;
    const readers = [
      new TopicReader('reader', topic, this.#options),
      ...this.#readOverKafka(topic, 'kafka-reader'),
    ];
    const ask = (at: 'earliest' | 'latest'): ReturnType<Relevo['admin']['listOffsets']> =>
      world.within(
        `the ${at} offsets are known`,
        LIVENESS_TIMEOUT_MS,
        client.admin.listOffsets({ topic: topic.name, at }),
      );
    const ends = await ask('latest');
    for (const one of [...readers, ...topic.followers]) {
      const starts = await ask('earliest');
      const startOf = (partition: number): number =>
        starts.find((start) => start.partition === partition)?.offset ?? 0;
      const done = (): boolean =>
        ends.every(({ partition, offset }) => {
          return Math.max(one.next(partition), startOf(partition)) >= offset;
        });
      const why = (): string =>
        ends.map(({ partition, offset }) => `${one.next(partition)}/${offset}`).join(' ');
      const what = `the ${one.name} has read everything in ${topic.name}`;
      await world.until(what, done, LIVENESS_TIMEOUT_MS, why);
      await one.close();
    }
    const plain = await readPlainly?.(topic);
    const starts = await ask('earliest');
    const extents = ends.map(({ partition, offset: end }): PartitionOffsetRange => {
      const start = starts.find((each) => each.partition === partition)?.offset ?? 0;
      return { partition, start, end };
    });
    const startOf = (partition: number): number => extents[partition]?.start ?? 0;
    const complete = [plain, ...readers.map(({ name }) => name)].filter(
      (name) => name !== undefined,
    );
    const running = topic.followers.map(({ name }) => name);
    const anomalies = topic.history.check(complete, running, startOf);
    failOnAnomalies(anomalies.map((anomaly) => `${describeAnomaly(anomaly)} in ${topic.name}`));
    this.#checkRetention(topic, extents);
    return extents;
  }

  #readOverKafka(topic: WorkloadTopicState, name: string): SimulatedKafkaConsumer[] {
    const { mayBeDamaged } = this.#options;
    const client = this.#kafka?.connect(`${name}/${topic.name}`);
    const options = { name, topic: topic.name, history: topic.history, mayBeDamaged };
    return client
      ? [new SimulatedKafkaConsumer(client, { ...options, isTrimmed: () => topic.isTrimmed })]
      : [];
  }

  /** Checks that retention has deleted only records that were old enough, allowing for clock jumps. */
  #checkRetention(topic: WorkloadTopicState, extents: readonly PartitionOffsetRange[]): void {
    if (topic.retained.bytes || topic.retained.ms < 86_400_000) return;
    const { world } = this.#options;
    const keptFromMs =
      SIMULATION_START_WALL_CLOCK_MS + world.nowMs + CLOCK_JUMP_MAX_MS - topic.retained.ms;
    for (const { value, partition, offset, outcome } of topic.history.sent) {
      if (outcome !== 'acknowledged' || offset < 0) continue;
      if (offset >= (extents[partition]?.start ?? 0)) continue;
      const timestamp = topic.timestamps.get(value) ?? 0;
      if (timestamp < keptFromMs) continue;
      const name = partitionName(topic.name, partition);
      throw new Error(
        `${name} begins after offset ${offset}, although retention must keep that record`,
      );
    }
  }
}

/** Delay before a reader asks again for damaged records. */
const REREAD_MS = 200;

/** Wall clocks jump by at most this much. */
const CLOCK_JUMP_MAX_MS: number = 3 * 3_600_000;

export interface PartitionOffsetRange {
  readonly partition: number;
  readonly start: number;
  readonly end: number;
}

/**
 * Reads a topic from the beginning. Continues after gaps left by retention and after records that
 * it rejects as damaged.
 */
class TopicReader {
  readonly name: string;
  readonly #topic: WorkloadTopicState;
  readonly #options: TopicsWorkloadOptions;
  readonly #consumer: Consumer;
  #closed = false;
  readonly #next = new Map<number, number>();

  constructor(name: string, topic: WorkloadTopicState, options: TopicsWorkloadOptions) {
    this.name = name;
    this.#topic = topic;
    this.#options = options;
    this.#consumer = this.#open();
    this.#read().catch((error: unknown) => {
      const isGone = error instanceof RelevoError && error.code === 'UNKNOWN_TOPIC_OR_PARTITION';
      if (!isGone || !topic.isBeingDeleted) options.world.fail(error);
    });
  }

  next(partition: number): number {
    return this.#next.get(partition) ?? 0;
  }

  close(): Promise<void> {
    this.#closed = true;
    return this.#consumer.close();
  }

  #open(): Consumer {
    const { client, world } = this.#options;
    return client.consumer({
      ...world.drawRack(),
      topics: [this.#topic.name],
      from: 'earliest',
      maxWaitMs: 500,
      onOutOfRange: 'earliest',
      onGap: ({ partition, from, to }) => {
        world.count('reader was told of a gap');
        this.#topic.history.gap(this.name, { partition, from, to });
        this.#next.set(partition, to);
      },
    });
  }

  async #read(): Promise<void> {
    while (!this.#closed) {
      try {
        for await (const { partition, offset, value } of this.#consumer) {
          this.#topic.history.read(this.name, { partition, offset, value: idOfPaddedValue(value) });
          this.#next.set(partition, offset + 1);
        }
      } catch (error) {
        await this.#retryCorruptBatch(error);
      }
    }
  }

  /** Handles a corrupt batch from a damaged broker: waits, and then fetches it again. Rethrows other errors. */
  async #retryCorruptBatch(error: unknown): Promise<void> {
    const isDamage = error instanceof RelevoError && error.code === 'CORRUPT_RECORDS';
    if (!isDamage || !this.#options.mayBeDamaged()) throw error;
    this.#options.world.count('reader refused damaged bytes');
    await this.#options.world.sleep(REREAD_MS);
    // Seek each partition to its next unread offset, so that the consumer fetches the batch again.
    const { name: topic, partitions } = this.#topic;
    for (let partition = 0; partition < partitions; partition++) {
      await this.#consumer.seek({ topic, partition, offset: this.next(partition) });
    }
  }
}
