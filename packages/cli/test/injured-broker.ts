/** Data directories of a real broker, injuries to their files, and what a start and `log verify` say about them. */
import { cpSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import type { Logger } from '@relevo/base/ports';
import { Relevo } from '@relevo/client';
import { resolveConfig } from '@relevo/node/config/node-config';
import { compressionCodecs } from '@relevo/runtime/compression';
import { PromMetrics } from '@relevo/runtime/metrics';
import { createIoPorts } from '@relevo/runtime/ports';
import { createNode } from '@relevo/server/node';
import { vi } from 'vitest';
import { relevo } from './host.ts';
import { freePorts } from './started-cluster.ts';

const PORTS = createIoPorts({ logger: { level: 'silent' } });
const RECORDS = 6;
export const RECORDS_FILE = 'orders-0/00000000000000000000.log';
export const QUORUM_FILE = 'quorum/00000000000000000001.log';

function changing(change: (bytes: Buffer) => Buffer): (path: string) => void {
  return (path) => writeFileSync(path, change(readFileSync(path)));
}

const flipping = (at: (bytes: Buffer) => number): ((path: string) => void) =>
  changing((bytes) => {
    const index = at(bytes);
    bytes[index] = (bytes[index] ?? 0) ^ 0x10;
    return bytes;
  });

function lastBatchIn(bytes: Buffer): number {
  const endOf = (at: number): number => at + 12 + bytes.readInt32BE(at + 8);
  let at = 0;
  while (endOf(at) < bytes.length) at = endOf(at);
  return at;
}

export const INJURIES = {
  missing: (path: string) => rmSync(path, { recursive: true }),
  emptied: changing(() => Buffer.alloc(0)),
  truncated: changing((bytes) => bytes.subarray(0, bytes.length >> 1)),
  zeroed: changing((bytes) => bytes.fill(0)),
  flipped: flipping((bytes) => bytes.length >> 1),
  'its last epoch flipped': flipping((bytes) => lastBatchIn(bytes) + 15),
} as const;

export type Injury = keyof typeof INJURIES;
export type End = 'stopped' | 'killed';

export interface RunningBroker {
  readonly address: string;
  readonly warnings: readonly string[];
  /** Resolves with the first error that it logs or fails with. */
  readonly error: Promise<string>;
  stop(): Promise<void>;
}

/** Runs the only broker of a cluster in this process. Resolves when it is ready or has an error. */
export async function runBroker(
  directory: string,
  port: number,
  settings: Readonly<Record<string, string>> = {},
): Promise<RunningBroker> {
  const address = `127.0.0.1:${port}`;
  const config = resolveConfig({
    file: {
      'cluster.id': 'injured',
      'node.id': 1,
      'process.roles': 'broker,controller',
      'log.dir': directory,
      'log.disk.reserve.bytes': 0,
      'listener.http': 'none',
      'listener.grpc': address,
      'controller.quorum.voters': `1@${address}`,
      'default.replication.factor': 1,
      'min.insync.replicas': 1,
      'broker.session.timeout.ms': 10_000,
      ...settings,
    },
  });
  const warnings: string[] = [];
  let failed: (error: string) => void = () => undefined;
  const error = new Promise<string>((resolve) => (failed = resolve));
  let hasFailed = false;
  void error.then(() => (hasFailed = true));
  const logger: Logger = {
    debug: () => undefined,
    info: () => undefined,
    child: () => logger,
    warn: (event) => warnings.push(event),
    error: (event, fields) => failed(`${event} ${JSON.stringify(fields)}`),
  };
  const node = createNode(config, {
    ...PORTS,
    metrics: new PromMetrics(),
    codecs: compressionCodecs,
    logger,
    clusterSecrets: [],
  });
  node.onFatal(({ message }) => failed(message));
  await node.start().catch((thrown: unknown) => failed(String(thrown)));
  const isUp = (): boolean => node.unready()?.startsWith('appends are refused') ?? true;
  await vi.waitUntil(() => hasFailed || isUp(), {
    timeout: 60_000,
    interval: 5,
  });
  return { address, warnings, error, stop: () => node.stop() };
}

const TOPICS = { orders: 70_000, young: 10 };

/** The data of one broker: `orders` has a directory, `young` may not have one yet. */
export class StoredBroker {
  readonly #parent = mkdtempSync(join(tmpdir(), 'relevo-injured-'));
  readonly #original = join(this.#parent, 'original');
  readonly #copy = join(this.#parent, 'copy');
  #port = 0;

  static async make(end: End): Promise<StoredBroker> {
    const stored = new StoredBroker();
    stored.#port = await freePorts(1);
    const broker = await stored.start();
    const client = await Relevo.connect({ bootstrap: broker.address });
    const producer = client.producer({ lingerMs: 0, compression: 'none' });
    for (const [topic, bytes] of Object.entries(TOPICS)) {
      await client.admin.createTopic({ topic, partitions: 1 });
      for (let at = 0; at < RECORDS; at++) await producer.send({ topic, value: 'x'.repeat(bytes) });
    }
    await client.close();
    if (end === 'stopped') await broker.stop();
    // The broker shares this thread, so the copy is what a kill would leave.
    const filter = (path: string): boolean => !path.includes('.lock');
    cpSync(stored.#copy, stored.#original, { recursive: true, filter });
    await broker.stop();
    return stored;
  }

  /** Relative to the data directory. */
  files(): string[] {
    return readdirSync(this.#original, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => relative(this.#original, join(entry.parentPath, entry.name)));
  }

  /** Restores the data directory, with this injury. */
  injure(file: string, injury: Injury | 'intact'): void {
    rmSync(this.#copy, { recursive: true, force: true });
    cpSync(this.#original, this.#copy, { recursive: true });
    if (injury !== 'intact') INJURIES[injury](join(this.#copy, file));
  }

  /** Every file of the data directory with its content. */
  contents(): string[] {
    return readdirSync(this.#copy, { recursive: true, withFileTypes: true }).map((entry) => {
      const path = join(entry.parentPath, entry.name);
      return entry.isFile() ? `${path} ${readFileSync(path, 'base64')}` : path;
    });
  }

  verify(): ReturnType<typeof relevo> {
    return relevo(['log', 'verify', this.#copy]);
  }

  start(): Promise<RunningBroker> {
    return runBroker(this.#copy, this.#port);
  }

  /** The first error of a broker that starts and reads all its logs. Undefined: there is none. */
  async firstErrorOfStart(): Promise<string | undefined> {
    const broker = await this.start();
    const stop = new AbortController();
    const reading = readAll(broker.address, stop.signal).then(() => undefined, String);
    try {
      return await Promise.race([broker.error, reading]);
    } finally {
      stop.abort();
      await broker.stop();
    }
  }

  remove(): void {
    rmSync(this.#parent, { recursive: true, force: true });
  }
}

/** The client is closed when `signal` is aborted. */
async function readAll(address: string, signal: AbortSignal): Promise<void> {
  const client = await Relevo.connect({ bootstrap: address, signal, logLevel: 'silent' });
  if (signal.aborted) return client.close();
  signal.addEventListener('abort', () => void client.close());
  for (const topic of Object.keys(TOPICS)) {
    const [listed] = await client.admin.listOffsets({ topic, at: 'latest', signal });
    const end = listed?.offset ?? 0;
    if (end === 0) continue;
    for await (const { offset } of client.consumer({ topics: [topic], from: 'earliest' })) {
      if (offset === end - 1) break;
    }
  }
}
