/**
 * Apache Kafka on this machine, measured with its own tools. A script controls it: `kafka start N`
 * prints the addresses, `kafka tool CLASS …` runs a class of Kafka, `kafka stop` ends the brokers.
 */
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Figures } from '../lib/figures.ts';
import { atExit } from '../lib/at-exit.ts';
import { createTopic, deleteTopic } from './kafka-admin.ts';
import { output } from './programs.ts';
import { KIB, LATENCY_RECORD_BYTES, PARTITIONS, type Load, type System } from './systems.ts';

/** The files of a deleted topic go at once, and not while another system is measured. */
const BROKER_SETTINGS = ['log.segment.delete.delay.ms=1000'];
const TOPIC_TO_READ = 'read-by-java';
/** As many as `relevo bench` prepares. */
const VALUES = 64;
/** The latency tool prints whole milliseconds, rounded down. This is what it leaves out on average. */
const CUT_OFF_MS = 0.5;

export class KafkaCluster {
  readonly directory: string = join(tmpdir(), 'kafka');
  readonly #script: string;
  /** For calling the script directly. */
  readonly environment: Readonly<Record<string, string>>;
  #bootstrap = '';
  #forget = (): void => undefined;

  /** `settings`: lines for the configuration of the brokers. */
  constructor(script: string, settings: readonly string[] = []) {
    this.#script = script;
    const file = join(this.directory, 'added.properties');
    mkdirSync(this.directory, { recursive: true });
    writeFileSync(file, [...BROKER_SETTINGS, ...settings, ''].join('\n'));
    this.environment = {
      // The script only knows brokers that it started from the same folder.
      PEER_DIR: this.directory,
      KAFKA_OPTS_FILE: file,
      // Java prints numbers for the user's locale.
      LC_ALL: 'C',
    };
  }

  get bootstrap(): string {
    return this.#bootstrap;
  }

  /** Fetches Kafka. Rejects if something is missing on this machine. */
  async install(): Promise<void> {
    await this.#run('classpath');
  }

  /** Kafka's libraries and tools. */
  async classPath(): Promise<string> {
    return (await this.#run('classpath')).trim();
  }

  /** Compiles Java programs that use Kafka. Returns the class path to run them. */
  async compile(...sources: readonly string[]): Promise<string> {
    const libraries = await this.classPath();
    const classes = join(this.directory, 'classes');
    await output('javac', ['-cp', libraries, '-d', classes, ...sources]);
    return `${classes}:${libraries}`;
  }

  async start(brokers: number): Promise<void> {
    this.#forget = atExit(() => this.#end());
    this.#bootstrap = (await this.#run('start', String(brokers))).trim();
  }

  /** The first broker is 1. */
  async kill(broker: number): Promise<void> {
    await this.#run('kill', String(broker));
  }

  async restart(broker: number): Promise<void> {
    await this.#run('restart', String(broker));
  }

  stop(): void {
    this.#forget();
    this.#end();
  }

  /** Runs one of Kafka's tools and returns what it printed. */
  tool(name: string, ...args: string[]): Promise<string> {
    return this.#run('tool', `org.apache.kafka.tools.${name}`, ...args);
  }

  #run(...args: string[]): Promise<string> {
    return output(this.#script, args, { env: this.environment });
  }

  #end(): void {
    spawnSync(this.#script, ['stop'], { env: { ...process.env, ...this.environment } });
  }
}

/** Fetches Kafka. If that is not possible, prints why, and returns undefined. */
export async function installKafka(
  script: string,
  settings: readonly string[] = [],
): Promise<KafkaCluster | undefined> {
  const kafka = new KafkaCluster(script, settings);
  try {
    await kafka.install();
    return kafka;
  } catch (error) {
    const reason = error instanceof Error ? error.message.trim() : String(error);
    console.log(
      `SKIPPED: nothing was compared with Kafka (${reason}). Install Java 17 or newer and Maven ` +
        '(Debian: apt-get install default-jdk-headless maven); --kafka DIR is where the script is.',
    );
    return undefined;
  }
}

type TopicSettings = Readonly<Record<string, string>>;

/** Topics with these settings, in a running Kafka or in another system that speaks its protocol. */
export class KafkaTopics implements System {
  readonly #kafka: KafkaCluster;
  readonly #settings: TopicSettings;
  readonly #bootstrap: string;
  #isFilled = false;

  /** `kafka` has the tools. `bootstrap`: the brokers; default: those of `kafka`. */
  constructor(kafka: KafkaCluster, settings: TopicSettings, bootstrap = kafka.bootstrap) {
    this.#kafka = kafka;
    this.#settings = settings;
    this.#bootstrap = bootstrap;
  }

  produce(load: Load): Promise<Figures> {
    return this.#withTopic(load.replicas, (topic) => this.#produce(topic, load));
  }

  async consume(records: number): Promise<Figures> {
    if (!this.#isFilled) {
      await this.#create(TOPIC_TO_READ, 1);
      await this.#produce(TOPIC_TO_READ, { records, recordBytes: KIB, replicas: 1 });
      this.#isFilled = true;
    }
    const printed = await this.#kafka.tool(
      'ConsumerPerformance',
      ...['--bootstrap-server', this.#bootstrap, '--topic', TOPIC_TO_READ],
      ...['--messages', String(records), '--timeout', '30000'],
    );
    // The last column is the rate without the time to join the consumer group.
    return { recordsPerS: found(printed, /, ([\d.]+)\s*$/) };
  }

  endToEnd(records: number): Promise<Figures> {
    return this.#withTopic(3, async (topic) => {
      const printed = await this.#kafka.tool(
        'EndToEndLatency',
        ...['--bootstrap-server', this.#bootstrap, '--topic', topic],
        ...['--num-records', String(records), '--record-size', String(LATENCY_RECORD_BYTES)],
        ...['--producer-acks', 'all'],
      );
      return {
        p50Ms: found(printed, /50th = (\d+)/) + CUT_OFF_MS,
        p99Ms: found(printed, /99th = (\d+)/) + CUT_OFF_MS,
      };
    });
  }

  async #produce(topic: string, load: Load): Promise<Figures> {
    const values = join(this.#kafka.directory, 'values');
    const value = (): string => randomBytes(load.recordBytes).toString('base64');
    const lines = Array.from({ length: VALUES }, () => value().slice(0, load.recordBytes));
    writeFileSync(values, lines.join('\n'));
    const printed = await this.#kafka.tool(
      'ProducerPerformance',
      ...['--topic', topic, '--num-records', String(load.records), '--throughput', '-1'],
      ...['--payload-file', values, '--producer-props'],
      ...[`bootstrap.servers=${this.#bootstrap}`, 'acks=all'],
      ...['batch.size=65536', 'linger.ms=5'],
    );
    // The last such line is about the whole run.
    return { recordsPerS: found(printed, /^.* records sent, ([\d.]+) records\/sec.* 99th/m) };
  }

  async #withTopic<Value>(
    replicas: number,
    use: (topic: string) => Promise<Value>,
  ): Promise<Value> {
    const topic = `bench-${randomBytes(4).toString('hex')}`;
    await this.#create(topic, replicas);
    const value = await use(topic);
    await deleteTopic(this.#bootstrap, topic);
    return value;
  }

  async #create(topic: string, replicas: number): Promise<void> {
    const layout = { numPartitions: PARTITIONS, replicationFactor: replicas };
    const configs = Object.entries(this.#settings).map(([name, value]) => ({ name, value }));
    await createTopic(this.#bootstrap, { name: topic, ...layout, configs });
  }
}

function found(printed: string, pattern: RegExp): number {
  const text = pattern.exec(printed)?.[1];
  if (text === undefined)
    throw new Error(`${String(pattern)} is not in what Kafka printed: ${printed}`);
  return Number(text);
}
