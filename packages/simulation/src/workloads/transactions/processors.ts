/** Read-process-write over both protocols: members of one group copy each record of INPUT to OUTPUT. */
import type { SimulatedKafkaClient } from '../kafka/simulated-kafka-client.ts';
import type { SimulatedKafkaRecord } from '../kafka/kafka-fetches.ts';
import { SimulatedKafkaGroupMembership } from '../kafka/simulated-kafka-group-membership.ts';
import { KafkaTransactionalProducer } from './kafka-transactional-producer.ts';
import { SimulatedKafkaPartitionReader, committedReadOf } from './readers.ts';
import { SESSION_TIMEOUT_MS, connectKafka, connectSdk, sleepAsActor } from '../workload-context.ts';
import {
  TRANSACTIONAL_PROCESSOR_GROUP,
  INPUT_TOPIC,
  OUTPUT_TOPIC,
  WORKLOAD_TRANSACTION_TIMEOUT_MS,
} from './transaction-context.ts';
import type { TransactionActor, TransactionClientKind } from './transaction-context.ts';

const POLL_MS = 300;
const BACKOFF_MS = 100;
/** OffsetFetch has `requireStable` from version 7 on. */
const STABLE_OFFSETS = new Map([[9, [7, Infinity] as const]]);

/** Runs a transactional read-process-write loop until its process is killed. */
export const runTransactionalProcessor = (
  actor: TransactionActor,
  kind: TransactionClientKind,
): Promise<void> =>
  kind === 'sdk' ? processWithSdk(actor) : new KafkaProcessor(actor, kind).run();

async function processWithSdk(actor: TransactionActor): Promise<void> {
  const { stage, prng } = actor;
  const client = await connectSdk(actor);
  const rack = stage.world.drawRack();
  const by = prng.pick(['partition', 'key'] as const);
  const processor = client.processor({
    ...rack,
    group: TRANSACTIONAL_PROCESSOR_GROUP,
    topics: [INPUT_TOPIC],
    from: 'earliest',
    commitIntervalMs: prng.pick([100, POLL_MS]),
    transactionTimeoutMs: actor.stage.world.withDistanceAllowance(WORKLOAD_TRANSACTION_TIMEOUT_MS),
  });
  await processor.run({
    by,
    handler: async (record, { send }) => {
      const { partition, key, value } = record;
      stage.history.inputs.push(committedReadOf(actor, INPUT_TOPIC, record));
      await sleepAsActor(actor, prng.exponential(5));
      send({ topic: OUTPUT_TOPIC, partition, key, value });
    },
  });
  throw new Error(`${actor.name} has stopped by itself`);
}

/** A processor that never checks whether it still owns its partitions: the brokers must fence it (KIP-447). */
class KafkaProcessor {
  readonly #actor: TransactionActor;
  readonly #version: 1 | 2;
  readonly #client: SimulatedKafkaClient;
  readonly #group: SimulatedKafkaGroupMembership;
  #producer: KafkaTransactionalProducer;

  constructor(actor: TransactionActor, version: 1 | 2) {
    this.#actor = actor;
    this.#version = version;
    this.#client = connectKafka(actor, STABLE_OFFSETS);
    this.#producer = new KafkaTransactionalProducer(actor, version);
    this.#group = new SimulatedKafkaGroupMembership(this.#client, {
      group: TRANSACTIONAL_PROCESSOR_GROUP,
      topic: INPUT_TOPIC,
      requireStable: true,
      sessionTimeoutMs: SESSION_TIMEOUT_MS,
      rebalanceTimeoutMs: SESSION_TIMEOUT_MS,
    });
  }

  async run(): Promise<void> {
    for (;;) {
      const partitions = await this.#group.join();
      if (partitions !== undefined) await this.#work(partitions);
      await sleepAsActor(this.#actor, BACKOFF_MS);
    }
  }

  /** Returns when the member must join again. */
  async #work(partitions: readonly number[]): Promise<void> {
    let readers: readonly SimulatedKafkaPartitionReader[] | undefined;
    do {
      readers ??= await this.#rewind(partitions);
      const polled = await Promise.all((readers ?? []).map((reader) => reader.poll()));
      const records = polled.flat();
      const shouldContinue = records.length === 0 || (await this.#process(records));
      if (!shouldContinue) readers = await this.#rewind(partitions);
      await sleepAsActor(this.#actor, POLL_MS);
    } while (await this.#group.heartbeat());
  }

  /** Creates readers that start at the group's committed offsets. Returns undefined if fetching those fails. */
  async #rewind(
    partitions: readonly number[],
  ): Promise<SimulatedKafkaPartitionReader[] | undefined> {
    if (this.#producer.isFenced)
      this.#producer = new KafkaTransactionalProducer(this.#actor, this.#version);
    await this.#producer.prepare();
    const committed = partitions.length === 0 ? [] : await this.#group.committed(partitions);
    if (committed === undefined) return undefined;
    return Array.from(
      committed,
      ([partition, offset]) =>
        new SimulatedKafkaPartitionReader(this.#client, {
          topic: INPUT_TOPIC,
          partition,
          offset: Math.max(0, offset),
          maxWaitMs: 0,
        }),
    );
  }

  /** Copies records in one transaction. Returns false if the caller must rewind to the committed offsets. */
  async #process(records: readonly SimulatedKafkaRecord[]): Promise<boolean> {
    const { stage, prng } = this.#actor;
    stage.history.inputs.push(
      ...records.map((record) => committedReadOf(this.#actor, INPUT_TOPIC, record)),
    );
    const offsets = new Map(records.map(({ partition, offset }) => [partition, offset + 1]));
    // Sometimes stall past the session timeout, so that another member gets the partitions.
    if (stage.phase !== 'ending' && prng.chance(0.1))
      await sleepAsActor(this.#actor, 1.5 * SESSION_TIMEOUT_MS);
    const outcome = await this.#producer.run(async (write) => {
      for (const partition of offsets.keys()) {
        const outputs = records
          .filter((record) => record.partition === partition)
          .map(({ key, value }) => ({ key: String(key), value: String(value) }));
        if ((await write({ topic: OUTPUT_TOPIC, partition }, outputs)) === undefined) return false;
      }
      const member = this.#group.identity();
      return (
        (await this.#producer.sendOffsets({ member, topic: INPUT_TOPIC, offsets })) &&
        prng.chance(0.8)
      );
    });
    stage.count(`transaction of a Kafka processor: ${outcome}`);
    // Often return false after a commit too. The caller then fetches the committed offsets at once,
    // which tests an OffsetFetch that arrives before the commit marker.
    return outcome === 'committed' && prng.chance(0.3);
  }
}
