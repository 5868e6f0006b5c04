/**
 * A cluster of real broker processes on this machine, started as a user would start them. Tests can
 * kill, freeze and restart them. Only processes that it started itself get signals.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import {
  appendFileSync,
  existsSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { performance } from 'node:perf_hooks';
import { fileURLToPath } from 'node:url';
import { CLI } from './paths.ts';
import { atExit } from './at-exit.ts';
import { dropExtraAuthorities } from './extra-authorities.ts';
import { freePorts } from './ports.ts';
import { DEADLINE_MS, until } from './wait.ts';

dropExtraAuthorities();

/** The benchmarks also run these files with earlier versions, which do not have the setting. */
export const servesKafka = (root: string): boolean =>
  ['kafka-server', 'server/src/doors/kafka'].some((path) =>
    existsSync(join(root, 'packages', path)),
  );

const KNOWS_KAFKA = servesKafka(fileURLToPath(new URL('../..', import.meta.url)));

type Settings = Readonly<Record<string, string | number | boolean>>;

/**
 * For tests that freeze no broker: a busy machine must not cause a failover. A killed broker is still noticed at once,
 * because its connections break.
 */
export const LONG_TIMEOUTS: Settings = { 'broker.session.timeout.ms': 10_000 };

/** The gRPC address of a broker, or of one of its extra listeners. */
type AddressOf = (id: number, listener?: string) => string;

export interface ClusterOptions {
  /** Default: 3. */
  readonly brokers?: number;
  /** Added to the configuration of every broker. */
  readonly settings?: Settings;
  /** Names of extra listeners, configured by `settingsOf`. Default: none. */
  readonly listeners?: readonly string[];
  /** Added to the configuration of one broker. */
  readonly settingsOf?: (id: number, at: AddressOf) => Settings;
  /** Each broker serves all protocols on one port (`listener.any`). Default: false. */
  readonly onePort?: boolean;
  /** Default: true. The brokers share a secret and prove to each other that they know it. */
  readonly secret?: boolean;
  /** Arguments for node itself, such as `--cpu-prof`, by broker id. */
  readonly nodeArguments?: (id: number) => readonly string[];
  /** Each broker gets its own session, as those of peers do: Linux may share the CPU by session. Default: false. */
  readonly ownSessions?: boolean;
  /** The built command line that runs the brokers. Default: this workspace's. */
  readonly cli?: string;
  /** Added to the environment of every broker. */
  readonly environment?: Readonly<Record<string, string>>;
}

export interface LogLine {
  readonly event: string;
  readonly [field: string]: unknown;
}

export class BrokerProcess {
  readonly id: number;
  readonly address: string;
  readonly httpAddress: string;
  /** host:port for clients of the Kafka protocol. */
  readonly kafkaAddress: string;
  readonly configFile: string;
  readonly logFile: string;
  readonly directory: string;
  readonly #cli: string;
  readonly #nodeArguments: readonly string[];
  readonly #detached: boolean;
  readonly #environment: ClusterOptions['environment'];
  #child: ChildProcess | undefined;
  #exit: Promise<number | null> = Promise.resolve(null);

  constructor(facts: {
    id: number;
    address: string;
    httpAddress: string;
    kafkaAddress: string;
    configFile: string;
    logFile: string;
    directory: string;
    cli: string;
    nodeArguments: readonly string[];
    detached: boolean;
    environment?: ClusterOptions['environment'];
  }) {
    this.id = facts.id;
    this.address = facts.address;
    this.httpAddress = facts.httpAddress;
    this.kafkaAddress = facts.kafkaAddress;
    this.configFile = facts.configFile;
    this.logFile = facts.logFile;
    this.directory = facts.directory;
    this.#cli = facts.cli;
    this.#nodeArguments = facts.nodeArguments;
    this.#detached = facts.detached;
    this.#environment = facts.environment;
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  get running(): boolean {
    return (
      this.#child !== undefined && this.#child.exitCode === null && this.#child.signalCode === null
    );
  }

  /** `program`: the arguments for node that run another version. */
  start(program: readonly string[] = [this.#cli]): void {
    if (this.running) throw new Error(`broker ${this.id} is already running`);
    if (!existsSync(this.#cli)) throw new Error(`${this.#cli} is missing: run npm run build first`);
    const child = spawn(
      process.execPath,
      [...this.#nodeArguments, ...program, 'broker', '--config', this.configFile],
      {
        stdio: ['ignore', 'pipe', 'pipe'],
        env: { ...withoutSettings(process.env), ...this.#environment },
        detached: this.#detached,
      },
    );
    const keep = (chunk: Buffer): void => appendFileSync(this.logFile, chunk);
    child.stdout.on('data', keep);
    child.stderr.on('data', keep);
    this.#child = child;
    this.#exit = new Promise((resolve) => child.once('exit', (code) => resolve(code)));
  }

  signal(signal: NodeJS.Signals): void {
    if (!this.running || this.pid === undefined)
      throw new Error(`broker ${this.id} is not running`);
    process.kill(this.pid, signal);
  }

  /** Sends SIGKILL and waits until the process is gone. */
  async kill(): Promise<void> {
    this.signal('SIGKILL');
    await this.#exit;
  }

  /** Sends SIGTERM, waits for the process to exit, and returns its exit code. */
  async stop(deadlineMs = 30_000): Promise<number | null> {
    this.signal('SIGTERM');
    return this.exited(deadlineMs);
  }

  async exited(deadlineMs = 30_000): Promise<number | null> {
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<never>((_, reject) => {
      timer = setTimeout(
        () => reject(new Error(`broker ${this.id} was still running after ${deadlineMs} ms`)),
        deadlineMs,
      );
    });
    try {
      return await Promise.race([this.#exit, late]);
    } finally {
      clearTimeout(timer);
    }
  }

  /** The parsed JSON log lines of all runs so far. */
  logLines(): LogLine[] {
    if (!existsSync(this.logFile)) return [];
    return readFileSync(this.logFile, 'utf8')
      .split('\n')
      .filter((line) => line.startsWith('{') && line.endsWith('}'))
      .map((line) => JSON.parse(line) as LogLine);
  }

  logText(): string {
    return existsSync(this.logFile) ? readFileSync(this.logFile, 'utf8') : '';
  }
}

/** Drops settings that the caller's shell has for other brokers. */
const withoutSettings = (environment: NodeJS.ProcessEnv): NodeJS.ProcessEnv =>
  Object.fromEntries(Object.entries(environment).filter(([name]) => !name.startsWith('RELEVO_')));

/** Kills the brokers however this process ends. */
const living = new Set<TestCluster>();
atExit(() => {
  for (const { brokers } of living) {
    for (const broker of brokers) if (broker.running) broker.signal('SIGKILL');
  }
});

export class TestCluster {
  readonly directory: string;
  /** The command line of the brokers' version. */
  readonly cli: string;
  readonly #options: ClusterOptions;
  readonly #brokers: BrokerProcess[] = [];
  /** For each broker in turn: gRPC, HTTP, Kafka, then the extra listeners. */
  readonly #ports: number[] = [];

  private constructor(options: ClusterOptions) {
    this.directory = mkdtempSync(join(tmpdir(), 'relevo-cluster-'));
    this.cli = options.cli ?? CLI;
    this.#options = options;
    writeFileSync(this.#secretFile, `the secret of this test cluster ${process.pid}\n`, {
      mode: 0o600,
    });
    living.add(this);
  }

  static async create(options: ClusterOptions = {}): Promise<TestCluster> {
    const { brokers: count = 3 } = options;
    const cluster = new TestCluster(options);
    cluster.#ports.push(...(await freePorts(count * cluster.#portsEach)));
    const ids = Array.from({ length: count }, (_, index) => index + 1);
    const voters = ids.slice(0, 3).map((id) => `${id}@${cluster.addressOf(id)}`);
    for (const id of ids) {
      cluster.#configure(id, {
        'process.roles': id <= 3 ? 'broker,controller' : 'broker',
        'controller.quorum.voters': voters.join(','),
      });
    }
    return cluster;
  }

  /** Starts a broker with the next id, which can be given a vote. Resolves when it is ready. */
  async addBroker(settings: Settings = {}): Promise<BrokerProcess> {
    const ports = await freePorts(this.#portsEach);
    this.#ports.push(...ports);
    const joining = { 'controller.quorum.bootstrap.servers': this.bootstrap.join(',') };
    const broker = this.#configure(this.#brokers.length + 1, joining, settings);
    broker.start();
    await untilReady(broker, DEADLINE_MS);
    return broker;
  }

  /** By id, with those that have ended. A decommissioned broker ends by itself, with exit code 0. */
  get brokers(): readonly BrokerProcess[] {
    return this.#brokers;
  }

  get #secretFile(): string {
    return join(this.directory, 'cluster-secret');
  }

  get #portsEach(): number {
    return 3 + (this.#options.listeners?.length ?? 0);
  }

  #address(id: number, index: number): string {
    return `127.0.0.1:${this.#ports[(id - 1) * this.#portsEach + index]}`;
  }

  readonly addressOf: AddressOf = (id, listener) =>
    this.#address(
      id,
      listener === undefined ? 0 : 3 + (this.#options.listeners ?? []).indexOf(listener),
    );

  #configure(id: number, quorum: Settings, own: Settings = {}): BrokerProcess {
    const { directory, cli } = this;
    const options = this.#options;
    const isShared = options.onePort === true;
    const address = this.addressOf(id);
    const httpAddress = this.#address(id, isShared ? 0 : 1);
    const kafkaAddress = this.#address(id, isShared ? 0 : 2);
    const settings = {
      'cluster.id': 'test-cluster',
      'node.id': id,
      'log.dir': join(directory, `broker-${id}`),
      'listener.grpc': address,
      'listener.http': httpAddress,
      ...(cli === CLI && KNOWS_KAFKA && { 'listener.kafka': kafkaAddress }),
      ...(isShared && { 'listener.any': address }),
      ...quorum,
      'log.disk.reserve.bytes': 0,
      ...(options.secret === false ? {} : { 'cluster.secret.file': this.#secretFile }),
      ...options.settings,
      ...options.settingsOf?.(id, this.addressOf),
      ...own,
    };
    const configFile = join(directory, `broker-${id}.yaml`);
    const lines = Object.entries(settings).map(
      ([key, value]) => `${key}: ${JSON.stringify(value)}`,
    );
    writeFileSync(configFile, `${lines.join('\n')}\n`);
    const broker = new BrokerProcess({
      id,
      address,
      httpAddress,
      kafkaAddress,
      configFile,
      logFile: join(directory, `broker-${id}.log`),
      directory: String(settings['log.dir']),
      cli,
      nodeArguments: options.nodeArguments?.(id) ?? [],
      detached: options.ownSessions === true,
      environment: options.environment,
    });
    this.#brokers.push(broker);
    return broker;
  }

  static async start(options: ClusterOptions = {}): Promise<TestCluster> {
    const cluster = await TestCluster.create(options);
    try {
      for (const broker of cluster.brokers) broker.start();
      await cluster.ready();
      return cluster;
    } catch (error) {
      await cluster.destroy({ keep: true });
      throw error;
    }
  }

  get bootstrap(): string[] {
    return this.brokers.map((broker) => broker.address);
  }

  /** The addresses of all brokers for clients of the Kafka protocol, with commas between them. */
  get kafka(): string {
    return this.brokers.map((broker) => broker.kafkaAddress).join(',');
  }

  broker(id: number): BrokerProcess {
    const found = this.brokers.find((broker) => broker.id === id);
    if (found === undefined) throw new Error(`there is no broker ${id}`);
    return found;
  }

  /** Waits until every running broker reports over HTTP that it is ready. */
  async ready(deadlineMs = DEADLINE_MS): Promise<void> {
    const running = this.brokers.filter((broker) => broker.running);
    await Promise.all(running.map((broker) => untilReady(broker, deadlineMs)));
  }

  /** Stops every process and removes the data, unless `keep` is set. */
  async destroy(options: { keep?: boolean } = {}): Promise<void> {
    for (const broker of this.brokers) {
      if (!broker.running) continue;
      // A frozen process reacts to SIGKILL, but not to SIGTERM.
      await broker.kill();
    }
    living.delete(this);
    if (options.keep !== true) rmSync(this.directory, { recursive: true, force: true });
  }
}

const untilReady = (broker: BrokerProcess, deadlineMs: number): Promise<boolean> =>
  until(
    `broker ${broker.id} to be ready`,
    async () => {
      if (!broker.running) throw new Error(`the broker stopped:\n${broker.logText().slice(-2000)}`);
      return (await fetch(`http://${broker.httpAddress}/readyz`)).ok;
    },
    { deadlineMs },
  );

/** Resident memory of a process in bytes and its CPU time in ms, from /proc. */
export function processCost(pid: number): { rssBytes: number; cpuMs: number } {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  const rssKib = Number(/VmRSS:\s+(\d+)/.exec(status)?.[1] ?? 0);
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]?.split(' ') ?? [];
  const ticks = Number(fields[11]) + Number(fields[12]);
  return { rssBytes: rssKib * 1024, cpuMs: ticks * 10 };
}

export const nowMs = (): number => performance.now();
