/** Apache Kafka from Maven's packages: its libraries, its tools, and brokers that are also controllers. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { JAVA_RELEASE, QUICK_JAVA, installed, librariesOf } from '../interop/install.ts';
import { atExit } from '../lib/at-exit.ts';
import { freePorts } from '../lib/ports.ts';
import { startDaemon, type Daemon } from '../lib/servers/daemon.ts';
import { output } from './programs.ts';

const VERSION = process.env['KAFKA_VERSION'] ?? '4.4.0';
const CLUSTER_ID = Buffer.from('a peer of Relevo').toString('base64url');
/** The collector is set as by Kafka's own start script. */
const BROKER_JAVA = [
  ...['java', '-Xms768m', '-Xmx768m', '-XX:+UseG1GC', '-XX:MaxGCPauseMillis=20'],
  ...['-XX:InitiatingHeapOccupancyPercent=35', '-XX:+ExplicitGCInvokesConcurrent'],
];
const LOGGING = `-Dlog4j2.configurationFile=${join(import.meta.dirname, 'java', 'broker-log.properties')}`;
/** For a run that only shows that a benchmark works. */
export const QUICK_JVM: readonly string[] = [...QUICK_JAVA.slice(1), '-Xmx512m'];
/** The compiler runs for a moment, and has no annotations to process. */
export const JAVAC_OPTIONS: readonly string[] = [
  ...JAVA_RELEASE,
  '-J-XX:TieredStopAtLevel=1',
  '-proc:none',
];

/** Kafka's libraries and tools, which are installed on first use. Throws if that is not possible. */
export function kafkaClassPath(
  pom: 'kafka' | 'kafka-mirrors' = 'kafka',
  version = VERSION,
): string {
  const found = installed(`${pom}-${version}`, {
    ...librariesOf(`${pom}.xml`, `-Dkafka.version=${version}`),
    command: (folder) => [join(folder, 'lib', '*')],
  });
  if ('missing' in found) throw new Error(`Kafka is missing: ${found.missing}`);
  return found.command[0];
}

interface StartOptions {
  /** One more listener for each broker, as `NAME://HOST:PORT`. */
  readonly listeners?: readonly string[];
  /** As for `LineProcess`. */
  readonly sharesSession?: boolean;
}

/** Its brokers and files last at most as long as this process. */
export class KafkaCluster {
  readonly #libraries = kafkaClassPath();
  readonly directory: string = mkdtempSync(join(tmpdir(), 'relevo-kafka-'));
  readonly #data = join(this.directory, 'brokers');
  readonly #settings: readonly string[];
  /** The JVMs start cheaply, and never reach their full speed. */
  readonly isQuick: boolean;
  #brokers: Daemon[] = [];
  #bootstrap = '';

  /** `settings`: lines for the configuration of the brokers, whose listeners are named PLAINTEXT and CONTROLLER. */
  constructor(settings: readonly string[] = [], { isQuick = false } = {}) {
    this.#settings = isQuick ? ['offsets.topic.num.partitions=1', ...settings] : settings;
    this.isQuick = isQuick;
    atExit(() => rmSync(this.directory, { recursive: true, force: true, maxRetries: 10 }));
  }

  get bootstrap(): string {
    return this.#bootstrap;
  }

  /** Compiles Java programs that use Kafka. Returns the class path to run them. */
  async compile(...sources: readonly string[]): Promise<string> {
    const classes = join(this.directory, 'classes');
    await output('javac', [...JAVAC_OPTIONS, '-cp', this.#libraries, '-d', classes, ...sources]);
    return `${classes}:${this.#libraries}`;
  }

  async start(
    brokers: number,
    { listeners = [], sharesSession = false }: StartOptions = {},
  ): Promise<void> {
    const addresses = (await freePorts(2 * brokers)).map((port) => `127.0.0.1:${port}`);
    const controllers = addresses.splice(brokers);
    mkdirSync(this.#data);
    const starts = addresses.map(async (address, at) => {
      const home = join(this.#data, String(at + 1));
      const file = `${home}.properties`;
      const own = [
        `node.id=${at + 1}`,
        `log.dirs=${home}`,
        [
          `listeners=PLAINTEXT://${address}`,
          `CONTROLLER://${controllers[at]}`,
          ...listeners.slice(at, at + 1),
        ].join(),
      ];
      writeFileSync(file, [...own, ...commonSettings(controllers), ...this.#settings].join('\n'));
      await this.#run('kafka.tools.StorageTool', 'format', '-t', CLUSTER_ID, '-c', file);
      const jvm = this.isQuick ? ['java', ...QUICK_JVM] : BROKER_JAVA;
      const java = [...jvm, LOGGING, `-Dbroker.log=${home}.log`, '-cp', this.#libraries];
      return startDaemon([...java, 'kafka.Kafka', file], 'Kafka Server started', { sharesSession });
    });
    this.#brokers = await Promise.all(starts);
    this.#bootstrap = addresses.join(',');
  }

  /** The first broker is 1. */
  broker(id: number): Daemon {
    return this.#brokers[id - 1];
  }

  logText(id: number): string {
    return readFileSync(join(this.#data, `${id}.log`), 'utf8');
  }

  /** Kills the brokers, and deletes their data. */
  async stop(): Promise<void> {
    await Promise.all(this.#brokers.splice(0).map((broker) => broker.kill()));
    rmSync(this.#data, { recursive: true, force: true });
  }

  /** Runs one of Kafka's tools and returns what it printed. */
  tool(name: string, ...args: string[]): Promise<string> {
    return this.#run(`org.apache.kafka.tools.${name}`, ...args);
  }

  #run(...args: string[]): Promise<string> {
    const jvm = this.isQuick ? QUICK_JVM : ['-Xmx512m'];
    // Java prints numbers for the user's locale.
    return output('java', [...jvm, '-cp', this.#libraries, ...args], { env: { LC_ALL: 'C' } });
  }
}

/** Installs Kafka. If that is not possible, prints why, and returns undefined. */
export function installKafka(
  settings: readonly string[] = [],
  options: { readonly isQuick?: boolean } = {},
): KafkaCluster | undefined {
  try {
    return new KafkaCluster(settings, options);
  } catch (error) {
    const reason = error instanceof Error ? error.message.trim() : String(error);
    console.log(
      `SKIPPED: nothing was compared with Kafka (${reason}). Install Java 25 or newer and Maven ` +
        '(conda-forge has both: openjdk and maven).',
    );
    return undefined;
  }
}

function commonSettings(controllers: readonly string[]): string[] {
  const replicas = Math.min(3, controllers.length);
  const inSync = replicas === 3 ? 2 : 1;
  const states = ['transaction.state.log', 'share.coordinator.state.topic'];
  return [
    'process.roles=broker,controller',
    'controller.listener.names=CONTROLLER',
    `controller.quorum.voters=${controllers.map((address, at) => `${at + 1}@${address}`).join(',')}`,
    ...['default', 'offsets.topic', ...states].map((of) => `${of}.replication.factor=${replicas}`),
    ...states.map((of) => `${of}.min.isr=${inSync}`),
    `min.insync.replicas=${inSync}`,
    'group.initial.rebalance.delay.ms=0',
    // The files of a deleted topic go at once, and not while another system is measured.
    'log.segment.delete.delay.ms=1000',
  ];
}
