import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { runTool } from '../../interop/kafka-tools.ts';
import type { Figures } from '../../lib/figures.ts';
import { createTopic, deleteTopic, replicasOn } from '../kafka-admin.ts';
import { KIB, LATENCY_RECORD_BYTES, PARTITIONS } from '../systems.ts';
import type { Load, System } from '../systems.ts';
import { untilQuiet, withCpu } from './cost.ts';
import { options } from './options.ts';
import { shared, type Stage } from './stage.ts';

const TOPIC_TO_READ = 'read-by-java';
const TOPIC_TO_COMMIT = 'committed';
const OFFSETS_PER_COMMIT = 20;
/** As many as `relevo bench` prepares. */
const VALUES = 64;

export interface JavaLoad extends Load {
  readonly partitions?: number;
  /** Settings of the producer. Default: batches like those of `relevo bench`. */
  readonly settings?: readonly string[];
}

interface Brokers {
  /** Their addresses. */
  readonly kafka: string;
  readonly pids: readonly number[];
}

type Layout = Pick<JavaLoad, 'replicas' | 'partitions'>;
type TopicSettings = Readonly<Record<string, string>>;

const warmTools = shared((stage) => stage.startJava('KafkaTools'));
const latencyLoad = shared((stage) => stage.startJava('LatencyLoad'));

/** Kafka, or another system that speaks its protocol, measured with Kafka's tools and clients. */
export class JavaSystem implements System {
  readonly #stage: Stage;
  readonly #brokers: Brokers;
  readonly #settings: TopicSettings;
  readonly #created = new Set<string>();

  constructor(stage: Stage, brokers: Brokers, settings: TopicSettings = {}) {
    this.#stage = stage;
    this.#brokers = brokers;
    this.#settings = settings;
  }

  produce(load: JavaLoad): Promise<Figures> {
    return this.#withTopic(load, (topic) => this.#produce(topic, load));
  }

  async consume(records: number): Promise<Figures> {
    if (!this.#created.has(TOPIC_TO_READ)) {
      const load = { records, recordBytes: KIB, replicas: 1 };
      await this.#create(TOPIC_TO_READ, load);
      await this.#produce(TOPIC_TO_READ, load);
    }
    // The last column is the rate without the time to join the consumer group.
    return this.#rate('ConsumerPerformance', new RegExp(`, ${records}, .*, ([\\d.]+)$`, 'm'), [
      ...['--bootstrap-server', this.#brokers.kafka, '--topic', TOPIC_TO_READ],
      ...['--messages', String(records), '--timeout', '30000'],
    ]);
  }

  endToEnd(records: number): Promise<Figures> {
    return this.#withTopic({ replicas: 3 }, (topic) =>
      this.#latencies('end-to-end', topic, records, LATENCY_RECORD_BYTES),
    );
  }

  async commit({ requests, perS }: { requests: number; perS: number }): Promise<Figures> {
    if (!this.#created.has(TOPIC_TO_COMMIT))
      await this.#create(TOPIC_TO_COMMIT, { replicas: 3, partitions: OFFSETS_PER_COMMIT });
    return this.#latencies('commits', TOPIC_TO_COMMIT, requests, OFFSETS_PER_COMMIT, perS);
  }

  #produce(topic: string, load: JavaLoad): Promise<Figures> {
    const { records, recordBytes, settings = ['batch.size=65536', 'linger.ms=5'] } = load;
    const values = join(this.#stage.kafka.directory, 'values');
    const value = (): string => randomBytes(recordBytes).toString('base64').slice(0, recordBytes);
    writeFileSync(values, Array.from({ length: VALUES }, value).join('\n'));
    const total = new RegExp(`^${records} records sent, ([\\d.]+) records/sec.* 99th`, 'm');
    return this.#rate('ProducerPerformance', total, [
      ...['--topic', topic, '--num-records', String(records), '--throughput', '-1'],
      ...['--payload-file', values, '--producer-props'],
      ...[`bootstrap.servers=${this.#brokers.kafka}`, 'acks=all', ...settings],
    ]);
  }

  /** `pattern` finds the rate, and only if the tool has handled all records. */
  async #rate(tool: string, pattern: RegExp, args: readonly string[]): Promise<Figures> {
    const java = options['warm-tools'] ? await warmTools(this.#stage) : undefined;
    return withCpu(this.#brokers.pids, async () => {
      const printed =
        java === undefined
          ? await this.#stage.kafka.tool(tool, ...args)
          : (await runTool(java, tool, args)).printed;
      const rate = pattern.exec(printed)?.[1];
      if (rate === undefined)
        throw new Error(`${String(pattern)} is not in what Kafka printed: ${printed}`);
      return { recordsPerS: Number(rate) };
    });
  }

  async #latencies(command: string, topic: string, ...amounts: number[]): Promise<Figures> {
    const java = await latencyLoad(this.#stage);
    const line = [command, this.#brokers.kafka, topic, ...amounts].join(' ');
    return withCpu(this.#brokers.pids, async () => JSON.parse(await java.ask(line)) as Figures);
  }

  async #withTopic(layout: Layout, use: (topic: string) => Promise<Figures>): Promise<Figures> {
    const topic = `bench-${randomBytes(4).toString('hex')}`;
    await this.#create(topic, layout);
    const figures = await use(topic);
    await deleteTopic(this.#brokers.kafka, topic);
    await untilQuiet(this.#brokers.pids);
    return figures;
  }

  async #create(topic: string, { replicas, partitions = PARTITIONS }: Layout): Promise<void> {
    const replicationFactor = Math.min(replicas, replicasOn(this.#brokers.kafka));
    const layout = { numPartitions: partitions, replicationFactor };
    const configs = Object.entries(this.#settings).map(([name, value]) => ({ name, value }));
    await createTopic(this.#brokers.kafka, { name: topic, ...layout, configs });
    this.#created.add(topic);
    await untilQuiet(this.#brokers.pids);
  }
}
