/** Consumers with read_committed isolation, over the SDK and over the Kafka protocol. */
import { partitionName } from '@relevo/base/ids';
import type { SimulatedKafkaClient } from '../kafka/simulated-kafka-client.ts';
import { SimulatedKafkaFetcher } from '../kafka/kafka-fetches.ts';
import type { SimulatedKafkaRecord, SimulatedFetchPosition } from '../kafka/kafka-fetches.ts';
import { KafkaDisconnected } from '../kafka/kafka-broker-connection.ts';
import type { TopicPartition } from '../kafka/retrying-kafka-transaction-client.ts';
import { connectKafka, connectSdk, sleepAsActor } from '../workload-context.ts';
import {
  WORKLOAD_PARTITION_COUNT_BY_TOPIC,
  transactionWorkloadPartitionsOf,
} from './transaction-context.ts';
import type { TransactionActor } from './transaction-context.ts';
import type { CommittedRead } from './transaction-history.ts';

const MAX_WAIT_MS = 800;

export const committedReadOf = (
  { stage }: TransactionActor,
  topic: string,
  { partition, offset, value }: Omit<SimulatedKafkaRecord, 'key'>,
): CommittedRead => ({
  partition: partitionName(topic, partition),
  offset,
  value: String(value),
  atMs: stage.world.nowMs,
});

/** Adds the records of all topics to `reads`. */
export async function collectCommittedReadsWithSdk(
  actor: TransactionActor,
  reads: CommittedRead[],
): Promise<void> {
  const client = await connectSdk(actor);
  const topics = [...WORKLOAD_PARTITION_COUNT_BY_TOPIC.keys()];
  const consumer = client.consumer({
    ...actor.stage.world.drawRack(),
    topics,
    from: 'earliest',
    isolation: 'read_committed',
  });
  for await (const record of consumer) reads.push(committedReadOf(actor, record.topic, record));
}

/** Adds the records of all topics to `reads`. */
export async function collectCommittedReadsWithKafka(
  actor: TransactionActor,
  reads: CommittedRead[],
): Promise<void> {
  const follow = async (at: TopicPartition): Promise<void> => {
    const reader = new SimulatedKafkaPartitionReader(connectKafka(actor), {
      ...at,
      offset: 0,
      maxWaitMs: MAX_WAIT_MS,
    });
    for (;;) {
      for (const record of await reader.poll())
        reads.push(committedReadOf(actor, at.topic, record));
      if (actor.prng.chance(0.2)) await sleepAsActor(actor, actor.prng.exponential(200));
    }
  };
  await Promise.all(
    transactionWorkloadPartitionsOf(...WORKLOAD_PARTITION_COUNT_BY_TOPIC.keys()).map(follow),
  );
}

interface SimulatedKafkaPartitionReaderOptions extends TopicPartition {
  readonly offset: number;
  readonly maxWaitMs: number;
}

/** Reads one partition over the Kafka protocol. */
export class SimulatedKafkaPartitionReader {
  readonly #client: SimulatedKafkaClient;
  readonly #at: TopicPartition;
  readonly #fetches: SimulatedKafkaFetcher;
  #position: SimulatedFetchPosition;

  constructor(client: SimulatedKafkaClient, options: SimulatedKafkaPartitionReaderOptions) {
    this.#client = client;
    this.#at = options;
    this.#fetches = new SimulatedKafkaFetcher(client, { ...options, isCommittedOnly: true });
    this.#position = { offset: options.offset, epoch: -1 };
  }

  /** Fetches the next committed records. The list is empty if there are none, or the broker does not answer. */
  async poll(): Promise<readonly SimulatedKafkaRecord[]> {
    const { topic, partition } = this.#at;
    const node = this.#fetches.sourceOf(partition);
    try {
      const [fetched] = await this.#fetches.fetch(node, new Map([[partition, this.#position]]));
      if (fetched === undefined) return [];
      if (fetched.isOutOfRange)
        throw new Error(`${topic}-${partition}@${this.#position.offset} is out of range`);
      // Fetch again if the response had only markers and aborted records, as a whole segment may.
      const hasSkipped =
        fetched.records.length === 0 && fetched.next.offset > this.#position.offset;
      this.#position = fetched.next;
      return hasSkipped ? await this.poll() : fetched.records;
    } catch (error) {
      if (!(error instanceof KafkaDisconnected)) throw error;
      await this.#client.refresh([topic]);
      return [];
    }
  }
}
