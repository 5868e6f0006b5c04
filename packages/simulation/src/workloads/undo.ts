/**
 * Tests undoing the deletion of topics. It creates, uses, deletes, restores and purges topics at
 * random, and checks their records and offsets. The topics reuse two names, one consumer group and
 * one queue, so that state that leaks from one topic to another is noticed.
 */
import { utf8Encode } from '@relevo/base/bytes';
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { producerEpoch, producerId, uuid } from '@relevo/base/ids';
import { RpcError } from '@relevo/base/ports';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { RelevoError } from '@relevo/client';
import type { Producer } from '@relevo/client';
import { partitionImage } from '@relevo/controller/metadata/partition-image';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { readBatchHeader } from '@relevo/record/batch-header';
import {
  ProduceService,
  initProducerIdRequest,
  produceRequest,
} from '@relevo/rpc/gen/client/produce';
import { assertInSimulation } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS, simulatedBrokerGrpcAddress } from '../cluster/simulated-cluster.ts';
import type { Prng } from '../world/prng.ts';
import type { SimulatedClusterFixture } from './rig.ts';
import { checkReplicasAgainstWrites } from './transactions/check-cluster.ts';
import { checkTransactionLogs } from './transactions/check-logs.ts';
import { WORKLOAD_TRANSACTION_TIMEOUT_MS } from './transactions/transaction-context.ts';

const NAMES = ['undo-a', 'undo-b'];
const TOPICS_MAX = 4;
const ATTEMPT_MS = 1_000;
const SETTING = 'delete.retention.ms';

interface ModelTopic {
  readonly topicId: string;
  readonly setting: string;
  name: string;
  isHidden: boolean;
  /** The written values in order, each with whether it was acknowledged. False means an unknown outcome. */
  readonly values: Map<string, boolean>;
  readonly group: Progress;
  readonly queue: Progress;
  /** The test producer's next sequence number. As in older SDKs, it restarts at 0 when the topic is deleted. */
  sequence: number;
  epoch: number;
}

class Progress {
  readonly seen = new Set<string>();
  /** The values of the records that the group has committed or the queue has accepted. They must not come again. */
  readonly done = new Set<string>();
}

export class TopicRestoreWorkload {
  readonly #rig: SimulatedClusterFixture;
  readonly #ports: InjectableIoPorts;
  readonly #mayFill: boolean;
  readonly #prng: Prng;
  readonly #producer: Producer;
  readonly #topics = new Set<ModelTopic>();
  #producerId: number | undefined;
  /** The one timestamp of all idempotent batches, so that a broker cannot use it to tell a new batch from a retry. */
  #timestampMs: number | undefined;
  #count = 0;

  private constructor(rig: SimulatedClusterFixture, ports: InjectableIoPorts, mayFill: boolean) {
    this.#rig = rig;
    this.#ports = ports;
    this.#mayFill = mayFill;
    this.#prng = rig.world.prng.split('undo');
    this.#producer = rig.client.producer();
  }

  /** Starts the workload. Set `mayFill` if a disk may run full, which makes brokers purge deleted topics early. */
  static async start(
    rig: SimulatedClusterFixture,
    { mayFill }: { readonly mayFill: boolean },
  ): Promise<TopicRestoreWorkload> {
    const workload = new TopicRestoreWorkload(rig, await rig.world.boot('undo-producer'), mayFill);
    await workload.step();
    return workload;
  }

  async step(): Promise<void> {
    const { world } = this.#rig;
    const prng = this.#prng;
    await world.sleep(prng.between(1, 40));
    const name = prng.pick(NAMES);
    const live = this.#live(name);
    const hidden = [...this.#topics].filter(({ isHidden }) => isHidden);
    if (live !== undefined) {
      if (prng.chance(0.3)) await this.#deleteInTransaction(live);
      else await this.#delete(live, prng.chance(0.1));
    } else if (hidden.length > 0 && prng.chance(0.6)) await this.#restore(prng.pick(hidden), name);
    else if (this.#topics.size < TOPICS_MAX) await this.#create(name);
    else await this.#purge(prng.pick(hidden));
    await this.#checkList();
  }

  /** Restores all topics that are still soft-deleted, and checks all topics. */
  async finish(): Promise<void> {
    for (const topic of this.#topics) {
      if (topic.isHidden) await this.#restore(topic, `undo-${this.#count++}`);
      else await this.#use(topic);
    }
    await this.#checkLogs();
  }

  /** Runs the transaction checks on this workload's partitions and their replicas. */
  async #checkLogs(): Promise<void> {
    const { cluster } = this.#rig;
    const isOwn = (name: string): boolean => name.startsWith('undo-');
    await cluster.until(() => [
      ...cluster.healthProblems(),
      ...cluster.unstablePartitions().filter(isOwn),
    ]);
    const logs = [...cluster.logs()];
    const own = logs.filter(([name]) => isOwn(name));
    // `checkTransactionLogs` takes each batch with a producer id as transactional, so clear the id of those
    // that are not.
    const transactional = own.map(
      ([name, log]) =>
        [
          name,
          log.map((batch) =>
            readBatchHeader(batch.bytes).isTransactional
              ? batch
              : { ...batch, producerId: -1, sequence: -1 },
          ),
        ] as const,
    );
    const states = logs.filter(([name]) => name.startsWith(TRANSACTIONS_TOPIC));
    const found = [
      ...checkTransactionLogs(new Map([...states, ...transactional]), () => Infinity),
      ...checkReplicasAgainstWrites(cluster, new Map(own), () => undefined),
    ];
    assertInSimulation(found.length === 0, found.join('\n'));
  }

  #live(name: string): ModelTopic | undefined {
    return [...this.#topics].find((topic) => !topic.isHidden && topic.name === name);
  }

  async #create(name: string): Promise<void> {
    const { client, cluster } = this.#rig;
    const setting = String(++this.#count);
    const config = {
      [SETTING]: setting,
      'message.timestamp.after.max.ms': Number.MAX_SAFE_INTEGER,
    };
    const topicId = await this.#retry(`${name} is created`, async () => {
      const created = await client.admin.createTopic({
        topic: name,
        partitions: 1,
        config,
        ifNotExists: true,
      });
      return cluster.image.topicsByName.get(name)?.id ?? created.topicId;
    });
    const [group, queue] = [new Progress(), new Progress()];
    const topic: ModelTopic = {
      topicId,
      setting,
      name,
      isHidden: false,
      values: new Map(),
      group,
      queue,
      sequence: 0,
      epoch: 0,
    };
    this.#topics.add(topic);
    await this.#use(topic);
  }

  async #delete(topic: ModelTopic, purge = false): Promise<void> {
    const { admin } = this.#rig.client;
    await this.#retry(`${topic.name} is deleted`, () =>
      admin.deleteTopic(topic.name, { purge }).catch(unlessMissing),
    );
    topic.isHidden = true;
    topic.sequence = 0;
    if (purge) this.#topics.delete(topic);
  }

  async #deleteInTransaction(topic: ModelTopic): Promise<void> {
    const { client, world } = this.#rig;
    const producer = client.producer({
      transactionalId: 'undo',
      transactionTimeoutMs: WORKLOAD_TRANSACTION_TIMEOUT_MS,
    });
    const value = `transactional-${this.#count++}`;
    const abort = this.#prng.chance(0.4) ? new Error('aborted on purpose') : undefined;
    let deleting: Promise<void> | undefined;
    try {
      await producer.transaction(async (tx) => {
        await tx.send({ topic: topic.name, value });
        await (deleting = this.#delete(topic));
        if (abort !== undefined) throw abort;
        topic.values.set(value, false);
      });
      topic.values.set(value, true);
      world.count('undo: committed while hidden');
    } catch (error) {
      if (error !== abort && !(error instanceof RelevoError)) throw error;
    }
    await deleting;
    await producer.close();
  }

  async #purge(topic: ModelTopic): Promise<void> {
    const { name, topicId } = topic;
    await this.#retry(`${name} is purged`, () =>
      this.#rig.client.admin.purgeTopic(name, { topicId }).catch(unlessMissing),
    );
    this.#topics.delete(topic);
  }

  async #restore(topic: ModelTopic, as: string): Promise<void> {
    const { client, world } = this.#rig;
    const { name, topicId } = topic;
    await this.#retry(`${name} is restored as ${as}`, async () => {
      this.#forgetEvicted();
      if (this.#topics.has(topic)) await client.admin.restoreTopic(name, { topicId, as });
    });
    if (!this.#topics.has(topic)) return;
    world.count(as === name ? 'undo: restored' : 'undo: restored under another name');
    topic.name = as;
    topic.isHidden = false;
    await this.#use(topic);
  }

  #forgetEvicted(): void {
    const { deletedTopics } = this.#rig.cluster.image;
    for (const topic of this.#mayFill ? this.#topics : [])
      if (topic.isHidden && deletedTopics.has(uuid(topic.topicId))) this.#topics.delete(topic);
  }

  async #checkList(): Promise<void> {
    this.#forgetEvicted();
    const hidden = (): string[] =>
      [...this.#topics]
        .filter(({ isHidden }) => isHidden)
        .map(({ name, topicId }) => `${name} ${topicId}`);
    const before = hidden();
    const all = await this.#retry('deleted topics are listed', () =>
      this.#rig.client.admin.listDeletedTopics(),
    );
    const listed = all
      .filter(({ topic }) => NAMES.includes(topic))
      .map(({ topic, topicId }) => `${topic} ${topicId}`);
    this.#forgetEvicted();
    const isRight =
      listed.every((one) => before.includes(one)) && hidden().every((one) => listed.includes(one));
    assertInSimulation(isRight, `undo-list: ${listed.join()} are listed, not ${before.join()}`);
  }

  /** Writes to a topic, checks its settings and records, and then writes one more record that stays unread. */
  async #use(topic: ModelTopic): Promise<void> {
    const { client } = this.#rig;
    const { name } = topic;
    const { config } = await this.#retry(`${name} is described`, () =>
      client.admin.describeTopic(name),
    );
    const setting = config.find((each) => each.name === SETTING)?.value;
    assertInSimulation(
      setting === topic.setting,
      `undo-settings: ${name} has ${setting}, not ${topic.setting}`,
    );
    await this.#writeNumbered(topic);
    const last = await this.#write(topic);
    await this.#retry(`undo-stalled: ${name} is read`, () => this.#readAll(topic, last));
    await Promise.all([
      this.#retry(`the group has read ${name}`, () => this.#readInGroup(topic)),
      this.#retry(`the queue has read ${name}`, () => this.#work(topic)),
    ]);
    await this.#writeNumbered(topic);
  }

  #write({ name, values }: ModelTopic): Promise<string> {
    return this.#retry(`${name} is written`, async () => {
      const value = `plain-${this.#count++}`;
      values.set(value, false);
      await this.#producer.send({ topic: name, value });
      values.set(value, true);
      this.#rig.world.tally.acknowledged++;
      return value;
    });
  }

  async #writeNumbered(topic: ModelTopic): Promise<void> {
    const { transport, clock, timers, crc32c } = this.#ports;
    const { topicId } = topic;
    const value = `numbered-${this.#count++}`;
    const timestampMs = (this.#timestampMs ??= clock.wallMs());
    await this.#retry(`${value} is written`, async () => {
      const { leader = 0, leaderEpoch = 0 } =
        partitionImage(this.#rig.cluster.image, topicId, 0) ?? {};
      const channel = transport.dial(simulatedBrokerGrpcAddress(Math.max(leader, 0)));
      try {
        this.#producerId ??= (
          await channel.call(ProduceService.initProducerId, initProducerIdRequest(), {
            deadlineMs: ATTEMPT_MS,
          })
        ).producerId;
        const builder = new BatchBuilder();
        builder.append(null, utf8Encode(value), NO_HEADERS, timestampMs);
        const batch = builder.build(
          {
            producerId: producerId(this.#producerId),
            producerEpoch: producerEpoch(topic.epoch),
            baseSequence: topic.sequence,
          },
          crc32c,
        );
        const code = await new Promise<number>((resolve) => {
          const onEnd = (): void => resolve(ERROR_CODE_TABLE.REQUEST_TIMED_OUT.number);
          timers.after(ATTEMPT_MS, onEnd);
          const stream = channel.open(ProduceService.stream, {
            onMessage: ({ error }) => resolve(error),
            onEnd,
          });
          stream.send(
            produceRequest({ topicId, leaderEpoch, acks: -1, timeoutMs: ATTEMPT_MS, batch }),
          );
        });
        if (code === ERROR_CODE_TABLE.UNKNOWN_PRODUCER_ID.number && topic.sequence === 0)
          topic.epoch++;
        if (code !== 0 && code !== ERROR_CODE_TABLE.DUPLICATE_SEQUENCE_NUMBER.number)
          throw new RelevoError('TIMED_OUT', `error ${code}`);
      } finally {
        channel.close();
      }
    });
    topic.sequence++;
    topic.values.set(value, true);
  }

  async #readAll({ name, values }: ModelTopic, last: string): Promise<void> {
    const read: string[] = [];
    for await (const { value } of this.#rig.client.consumer({ topics: [name], from: 'earliest' })) {
      if (values.get(String(value)) !== false) read.push(String(value));
      if (read.at(-1) === last) break;
    }
    const expected = [...values.keys()].filter((value) => values.get(value));
    assertInSimulation(
      read.join() === expected.join(),
      `undo-records: ${name} has ${read.join()}, not ${expected.join()}`,
    );
  }

  async #readInGroup(topic: ModelTopic): Promise<void> {
    const { name, group } = topic;
    if (hasSeenAll(topic, group)) return;
    const consumer = this.#rig.client.consumer({
      ...this.#rig.world.drawRack(),
      group: 'undo-readers',
      topics: [name],
      from: 'earliest',
    });
    for await (const record of consumer) {
      const value = String(record.value);
      assertInSimulation(
        !group.done.has(value),
        `undo-offsets: ${value} of ${name} was committed before`,
      );
      group.seen.add(value);
      if (!hasSeenAll(topic, group)) continue;
      await consumer.commit();
      const { partitions } = await this.#rig.client.admin.describeGroup('undo-readers');
      if (partitions.some((each) => each.topic === name && each.offset === record.offset + 1))
        group.done.add(value);
      return;
    }
  }

  async #work(topic: ModelTopic): Promise<void> {
    const { name, queue } = topic;
    if (hasSeenAll(topic, queue)) return;
    for await (const job of this.#rig.client.queue({ group: 'undo-workers', topics: [name] })) {
      const value = String(job.value);
      assertInSimulation(
        !queue.done.has(value),
        `undo-jobs: ${value} of ${name} was accepted before`,
      );
      queue.seen.add(value);
      await job.accept();
      queue.done.add(value);
      if (hasSeenAll(topic, queue)) return;
    }
  }

  #retry<Result>(what: string, attempt: () => Promise<Result>): Promise<Result> {
    const { world } = this.#rig;
    const loop = async (): Promise<Result> => {
      for (;;) {
        try {
          return await attempt();
        } catch (error) {
          if (!(error instanceof RelevoError || error instanceof RpcError)) throw error;
          world.note('undo', 'scenario', `not yet: ${what}: ${error.message}`);
          await world.sleep(50);
        }
      }
    };
    world.note('undo', 'scenario', what);
    return world.within(what, LIVENESS_TIMEOUT_MS, loop());
  }
}

const hasSeenAll = ({ values }: ModelTopic, { seen }: Progress): boolean =>
  [...values].every(([value, isCertain]) => !isCertain || seen.has(value));

function unlessMissing(error: unknown): void {
  if (!(error instanceof RelevoError && error.code === 'UNKNOWN_TOPIC_OR_PARTITION')) throw error;
}
