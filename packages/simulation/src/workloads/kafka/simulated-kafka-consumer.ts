/** Consumes a topic from the start over the Kafka protocol, and reports each record to the checker's `ClientHistory`. */
import type { ClientHistory } from '../../checkers/history.ts';
import { idOfPaddedValue } from '../workload.ts';
import type { SimulatedKafkaClient } from './simulated-kafka-client.ts';
import { CorruptBatchError, SimulatedKafkaFetcher } from './kafka-fetches.ts';
import type { SimulatedFetchedPartition, SimulatedFetchPosition } from './kafka-fetches.ts';
import { KafkaDisconnected } from './kafka-broker-connection.ts';
import { fetchLogStartOffset } from './kafka-offsets.ts';

const TURN_MS = 5;
const MAX_WAIT_MS = 200;

export interface SimulatedKafkaConsumerOptions {
  readonly name: string;
  readonly topic: string;
  readonly history: ClientHistory;
  /** Whether retention may delete unread records. If not, an out-of-range offset fails the run. */
  readonly isTrimmed?: () => boolean;
  /** Whether a fault may have corrupted a broker's log. If not, a corrupt batch fails the run. */
  readonly mayBeDamaged?: () => boolean;
}

export class SimulatedKafkaConsumer {
  readonly #client: SimulatedKafkaClient;
  readonly #options: SimulatedKafkaConsumerOptions;
  readonly #fetches: SimulatedKafkaFetcher;
  readonly #positions = new Map<number, SimulatedFetchPosition>();
  /** Brokers with a fetch under way. */
  readonly #asked = new Set<number>();
  readonly #loop: Promise<void>;
  #isClosed = false;

  constructor(client: SimulatedKafkaClient, options: SimulatedKafkaConsumerOptions) {
    this.#client = client;
    this.#options = options;
    this.#fetches = new SimulatedKafkaFetcher(client, {
      topic: options.topic,
      maxWaitMs: MAX_WAIT_MS,
    });
    this.#loop = this.#run().catch((error: unknown) => client.reportViolation(error));
  }

  get name(): string {
    return this.#options.name;
  }

  /** The offset after the last record read. */
  next(partition: number): number {
    return this.#positions.get(partition)?.offset ?? 0;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#loop;
    this.#client.close();
  }

  async #run(): Promise<void> {
    const { topic } = this.#options;
    while (!this.#isClosed) {
      const leaders = this.#client.leaders(topic);
      const sources = new Map([...leaders.keys()].map((at) => [at, this.#fetches.sourceOf(at)]));
      if (leaders.size < Math.max(1, this.#client.partitions(topic).length))
        await this.#client.refresh([topic]);
      for (const node of new Set(sources.values())) {
        if (this.#asked.has(node)) continue;
        const led = [...sources].filter(([, source]) => source === node);
        const start: SimulatedFetchPosition = { offset: 0, epoch: -1 };
        const wanted = new Map(led.map(([at]) => [at, this.#positions.get(at) ?? start] as const));
        this.#asked.add(node);
        void this.#fetch(node, wanted).finally(() => this.#asked.delete(node));
      }
      await this.#client.pause(TURN_MS);
    }
  }

  async #fetch(node: number, wanted: ReadonlyMap<number, SimulatedFetchPosition>): Promise<void> {
    try {
      const fetched = await this.#fetches.fetch(node, wanted);
      if (this.#isClosed) return;
      for (const each of fetched) await this.#take(each, wanted);
    } catch (error) {
      if (this.#isClosed) return;
      const isDamage =
        error instanceof CorruptBatchError && this.#options.mayBeDamaged?.() === true;
      if (!(error instanceof KafkaDisconnected || isDamage)) this.#client.reportViolation(error);
      await this.#client.refresh([this.#options.topic]);
    }
  }

  async #take(
    { partition, records, next, isOutOfRange }: SimulatedFetchedPartition,
    wanted: ReadonlyMap<number, SimulatedFetchPosition>,
  ): Promise<void> {
    const { name, topic, history, isTrimmed = (): boolean => false } = this.#options;
    // Drop a stale response: after a leader change, another fetch may have moved the position.
    const now = this.next(partition);
    if ((wanted.get(partition)?.offset ?? 0) !== now) return;
    if (!isOutOfRange) {
      for (const { offset, value } of records) {
        history.read(name, { partition, offset, value: idOfPaddedValue(value) });
      }
      this.#positions.set(partition, next);
      return;
    }
    const first = await fetchLogStartOffset(this.#client, topic, partition);
    if (first === undefined) return;
    if (first <= now || !isTrimmed()) {
      throw new Error(`${topic}-${partition}: ${now} is out of range, but it begins at ${first}`);
    }
    history.gap(name, { partition, from: now, to: first });
    this.#positions.set(partition, { offset: first, epoch: -1 });
  }
}
