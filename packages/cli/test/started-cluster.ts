/** Runs the built `relevo start` in its own process. */
import { spawn, type ChildProcess } from 'node:child_process';
import { mkdtempSync, renameSync, rmSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The program as users run it, created by `npm run build`. */
export const PROGRAM: string = fileURLToPath(new URL('../bin/launch.cjs', import.meta.url));
const READY_MS = 55_000;
/** A busy machine must not cause a failover. */
const LONG_TIMEOUTS = { RELEVO_BROKER_SESSION_TIMEOUT_MS: '10000' };

export class StartedCluster {
  readonly directory: string;
  readonly port: number;
  readonly brokers: number;
  #child: ChildProcess | undefined;
  #output = '';
  #data: string;

  private constructor(directory: string, port: number, brokers: number) {
    this.directory = directory;
    this.port = port;
    this.brokers = brokers;
    this.#data = join(directory, 'data');
  }

  /** `prepare` can fill the data directory before the start. */
  static async start(
    brokers: number,
    prepare?: (data: string, port: number) => void,
    brokersMax: number = brokers,
    options: readonly string[] = [],
  ): Promise<StartedCluster> {
    const directory = mkdtempSync(join(tmpdir(), 'relevo-cli-'));
    const cluster = new StartedCluster(directory, await freePorts(brokersMax), brokers);
    prepare?.(cluster.data, cluster.port);
    await cluster.start(brokers, options);
    return cluster;
  }

  get bootstrap(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** The data directory for the next start. */
  get data(): string {
    return this.#data;
  }

  /** Renames the data directory of the stopped cluster. */
  move(name: string): void {
    const to = join(this.directory, name);
    renameSync(this.#data, to);
    this.#data = to;
  }

  /** Output of `relevo start` on both streams. */
  get output(): string {
    return this.#output;
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** Resolves when the welcome message is complete. */
  async start(brokers: number = this.brokers, options: readonly string[] = []): Promise<void> {
    this.#output = '';
    const child = spawn(
      process.execPath,
      [
        PROGRAM,
        'start',
        ...['--brokers', String(brokers), '--port', String(this.port), '--data', this.data],
        ...options,
      ],
      { stdio: ['ignore', 'pipe', 'pipe'], env: { ...process.env, ...LONG_TIMEOUTS } },
    );
    this.#child = child;
    await new Promise<void>((resolve, reject) => {
      const late = setTimeout(() => reject(new Error(`not ready:\n${this.#output}`)), READY_MS);
      const look = (chunk: Buffer): void => {
        this.#output += chunk.toString();
        if (this.#output.includes('Ctrl-C stops the cluster')) {
          clearTimeout(late);
          resolve();
        }
      };
      child.stdout.on('data', look);
      child.stderr.on('data', look);
      child.once('exit', (code) => {
        clearTimeout(late);
        reject(new Error(`relevo start ended with ${code}:\n${this.#output}`));
      });
    });
  }

  /** Sends a signal to `relevo start` and returns its exit code. */
  signal(signal: NodeJS.Signals): Promise<number | null> {
    const ended = this.ended();
    this.#child?.kill(signal);
    return ended;
  }

  /** Resolves with the exit code of `relevo start` when it has ended. */
  async ended(): Promise<number | null> {
    const child = this.#child;
    if (child === undefined || child.exitCode !== null) return child?.exitCode ?? null;
    return new Promise((resolve) => child.once('exit', resolve));
  }

  async destroy(): Promise<void> {
    await this.signal('SIGTERM');
    rmSync(this.directory, { recursive: true, force: true });
  }
}

/** Finds a port for the first broker so that all further ports of `relevo start` are free too. */
export async function freePorts(brokers: number): Promise<number> {
  for (let attempt = 0; attempt < 50; attempt++) {
    // From 32768 on, an outgoing connection could take the port of a broker that is down.
    const first = 20_000 + Math.floor(Math.random() * 12_000);
    const wanted = Array.from({ length: brokers }, (_, index) =>
      [-1, 0, 1].map((next) => first + index * 10 + next),
    ).flat();
    const held = await Promise.all(wanted.map(hold));
    const servers = held.filter((server) => server !== undefined);
    await Promise.all(servers.map((server) => new Promise((done) => server.close(done))));
    if (servers.length === wanted.length) return first;
  }
  throw new Error('no free ports found');
}

function hold(port: number): Promise<Server | undefined> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(undefined));
    server.listen(port, '127.0.0.1', () => resolve(server));
  });
}
