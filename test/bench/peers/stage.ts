/** Starts what rows need when they first ask for it, and ends all of it after the last row. */
import { join } from 'node:path';
import { assert } from '@relevo/base/assert';
import type { Figures } from '../../lib/figures.ts';
import { LineProcess } from '../../lib/line-process.ts';
import { ROOT } from '../../lib/paths.ts';
import { freePorts } from '../../lib/ports.ts';
import { startNatsCluster } from '../../lib/servers/nats.ts';
import type { Row, Run } from '../comparison.ts';
import { QUICK_JVM, type KafkaCluster } from '../kafka.ts';
import { RelevoSystem } from './relevo-system.ts';
import type { Tls } from './tls.ts';

const JAVA_SOURCES = [
  'test/bench/java/LatencyLoad.java',
  'test/bench/java/RateLoad.java',
  'test/interop/programs/KafkaTools.java',
];
/** The tools print numbers for the locale. */
const JAVA_OPTIONS = ['-Xmx1g', '-Duser.language=en', '-Duser.country=US'];

export interface PreparedRow extends Omit<Row, 'name'> {
  /** Removes what would disturb the next row. */
  readonly end?: () => Promise<unknown>;
}

/** Rows by name. */
export type Plan = Readonly<Record<string, (stage: Stage) => Promise<PreparedRow>>>;

export class Stage {
  /** The built workspace of `--before`. */
  readonly beforeRoot: string | undefined;
  readonly #kafka: KafkaCluster | undefined;
  readonly #tls: Tls | undefined;
  #degradation: object | undefined;
  readonly #ends: (() => Promise<void> | void)[] = [];
  #classPath: string | undefined;

  constructor(kafka: KafkaCluster | undefined, beforeRoot: string | undefined, tls?: Tls) {
    this.#tls = tls;
    this.#kafka = kafka;
    this.beforeRoot = beforeRoot;
  }

  get kafka(): KafkaCluster {
    assert(this.#kafka !== undefined, 'rows that need Kafka only run if it is installed');
    return this.#kafka;
  }

  async startKafka(): Promise<{ pids: number[]; kafka: string; secureKafka: string | undefined }> {
    this.#ends.push(() => this.kafka.stop());
    const ids = this.kafka.isQuick ? [1] : [1, 2, 3];
    const listeners =
      this.#tls && (await freePorts(ids.length)).map((port) => `SSL://127.0.0.1:${port}`);
    await this.kafka.start(ids.length, { listeners: listeners ?? [] });
    return {
      pids: ids.flatMap((id) => this.kafka.broker(id).pid() ?? []),
      kafka: this.kafka.bootstrap,
      secureKafka: listeners?.join(','),
    };
  }

  async startRelevo(root = ROOT, brokers = 3): Promise<RelevoSystem> {
    const system = await RelevoSystem.start(root, brokers, this.#tls);
    this.#ends.push(async () => {
      const lines = system.cluster.brokers.flatMap((broker) => broker.logLines());
      this.#degradation ??= lines.find(({ event }) => event === 'broker degraded');
      await system.cluster.destroy();
    });
    return system;
  }

  /** `jetstream`: settings for that section of the servers' configuration. */
  async startNats(jetstream: object): Promise<{ pids: number[]; addresses: string[] }> {
    const { ports, daemons } = await startNatsCluster(undefined, jetstream);
    this.#ends.push(async () => {
      await Promise.all(daemons.map((daemon) => daemon.kill()));
    });
    return {
      pids: daemons.flatMap((daemon) => daemon.pid() ?? []),
      addresses: ports.map((port) => `127.0.0.1:${port}`),
    };
  }

  async startJava(main: string, ...args: string[]): Promise<LineProcess> {
    this.#classPath ??= await this.kafka.compile(...JAVA_SOURCES.map((file) => join(ROOT, file)));
    const jvm = [
      ...JAVA_OPTIONS,
      ...(this.kafka.isQuick ? QUICK_JVM : []),
      ...(this.#tls?.java ?? []),
    ];
    return this.start('java', [...jvm, '-cp', this.#classPath, main, ...args]);
  }

  /** The program uses the built packages, as an application does. */
  startNode(file: string, ...args: string[]): LineProcess {
    const loader = file.endsWith('.ts') ? ['--import', 'tsx'] : [];
    return this.start(process.execPath, [...loader, file, ...args]);
  }

  async end(): Promise<void> {
    for (const end of this.#ends.toReversed()) await end();
    // Writes then wait for one replica less, which would flatter the figures.
    if (this.#degradation)
      throw new Error(`a broker was degraded: ${JSON.stringify(this.#degradation)}`);
  }

  start(program: string, args: readonly string[]): LineProcess {
    const started = new LineProcess(program, args);
    this.#ends.push(() => {
      started.signal('SIGKILL');
      return started.ended();
    });
    return started;
  }
}

/** For what the rows of a stage share: `start` is called once for each stage. */
export function shared<Value>(start: (stage: Stage) => Promise<Value>): typeof start {
  const values = new WeakMap<Stage, Promise<Value>>();
  return (stage) => {
    const value = values.get(stage) ?? start(stage);
    values.set(stage, value);
    return value;
  };
}

export const ownVersion = shared((stage) => stage.startRelevo());

export const kafkaBrokers = shared((stage) => stage.startKafka());

/** This version, and with `--before` the other one. */
export const versions = shared<Record<string, RelevoSystem>>(async (stage) => ({
  Relevo: await ownVersion(stage),
  ...(stage.beforeRoot !== undefined && { before: await stage.startRelevo(stage.beforeRoot) }),
}));

export const eachOf = <System>(
  systems: Readonly<Record<string, System>>,
  measure: (system: System, share: number) => Promise<Figures>,
): Record<string, Run> =>
  Object.fromEntries(
    Object.entries(systems).map(([name, system]) => [name, (share) => measure(system, share)]),
  );
