/**
 * `npm run bench -- streams-state [--keys N] [--kills N] [--quick] [--strict] [--json FILE]`
 *
 * One instance of a stream application, with a heap of 256 MiB, keeps a sum for each of ten million keys, which come in no
 * order. At a tenth of the keys and at all of them, it is killed five times while it changes old keys. A restart lasts from
 * the start of the process until all state is restored. It begins when the group has removed the killed member, because that
 * fixed wait would hide a difference. For comparison, the small state is also rebuilt once from its changelog.
 *
 * Fails if a sum is wrong at the end; with --strict also if the large state makes a restart over 1.5 times as long.
 */
import { randomInt } from 'node:crypto';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { crc32 } from 'node:zlib';
import { Relevo } from '@relevo/client';
import { TestCluster, nowMs } from '../lib/cluster.ts';
import { countOf, writeJson } from '../lib/command.ts';
import { median, printFigures } from '../lib/figures.ts';
import type { Figures } from '../lib/figures.ts';
import { LineProcess } from '../lib/line-process.ts';
import { DEADLINE_MS, pause, until } from '../lib/wait.ts';

const NAME = 'amounts';
/** V8's young generation is three semi-spaces, so the whole heap has 256 MiB. */
const HEAP = ['--max-old-space-size=208', '--max-semi-space-size=16'];
const PROGRAM = join(import.meta.dirname, 'streams', 'state-app.mjs');
const MIB = 1024 * 1024;

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    keys: { type: 'string' },
    kills: { type: 'string' },
    strict: { type: 'boolean', default: false },
    json: { type: 'string' },
  },
});
const keys = countOf('keys', values.keys ?? (values.quick ? '1000' : '10000000'), 1_000_000_000);
const kills = countOf('kills', values.kills ?? (values.quick ? '1' : '5'), 100);
const CHANGES_PER_KILL = values.quick ? 500 : 50_000;

export async function run(): Promise<boolean> {
  const settings = { 'default.replication.factor': 1 };
  const cluster = await TestCluster.start({ brokers: 1, settings });
  try {
    const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
    await relevo.admin.createTopic({ topic: NAME, partitions: 4 });
    const figures = await measure(new Amounts(relevo), new Application(cluster, relevo));
    writeJson(values.json, figures);
    const bars = { isStateWrong: 0, restartRatio: values.strict ? 1.5 : undefined };
    return printFigures('state', figures, bars).length === 0;
  } finally {
    await cluster.destroy();
  }
}

async function measure(amounts: Amounts, app: Application): Promise<Figures> {
  const small = await restartsAt(Math.ceil(keys / 10), amounts, app);
  const rebuilt = await app.restart({ wipes: true });
  const large = await restartsAt(keys, amounts, app);
  const found = await app.digest();
  await app.kill();
  return {
    keys: found.keys,
    isStateWrong: Number(found.keys !== keys || found.checksum !== amounts.checksum()),
    heapUsedMibMax: app.most.heapUsed / MIB,
    residentMibMax: app.most.rss / MIB,
    smallRebuildMs: rebuilt.ms,
    smallRestartMs: small.ms,
    largeRestartMs: large.ms,
    restartRatio: large.ms / small.ms,
    smallRestoredMax: small.restored,
    largeRestoredMax: large.restored,
  };
}

interface Restart {
  readonly ms: number;
  /** Records of the changelog. */
  readonly restored: number;
}

/** The median time, and the most records. */
async function restartsAt(size: number, amounts: Amounts, app: Application): Promise<Restart> {
  const startMs = nowMs();
  await amounts.growTo(size);
  await app.committed(amounts.sent);
  console.log(`${size} keys after ${((nowMs() - startMs) / 1000).toFixed(0)} s`);
  const restarts: Restart[] = [];
  while (restarts.length < kills) {
    await Promise.all([
      app.committed(amounts.sent + 1, 5).then(() => app.kill()),
      amounts.change(CHANGES_PER_KILL),
    ]);
    restarts.push(await app.restart({ wipes: false }));
    await app.committed(amounts.sent);
  }
  console.log(`  restarts, ms: ${restarts.map(({ ms }) => ms.toFixed(0)).join(', ')}`);
  return {
    ms: median(restarts.map(({ ms }) => ms)),
    restored: Math.max(...restarts.map(({ restored }) => restored)),
  };
}

/** An odd factor gives each number another key. */
const keyOf = (number: number): string => (Math.imul(number, 0x9e3779b1) >>> 0).toString(36);

/** Writes the input, and keeps the sums that it must lead to. */
class Amounts {
  sent = 0;
  readonly #relevo: Relevo;
  readonly #sums = new Float64Array(keys);
  #size = 0;

  constructor(relevo: Relevo) {
    this.#relevo = relevo;
  }

  growTo(size: number): Promise<void> {
    return this.#send(size - this.#size, () => this.#size++);
  }

  change(count: number): Promise<void> {
    return this.#send(count, () => randomInt(this.#size));
  }

  checksum(): number {
    return this.#sums.reduce((all, sum, at) => (all + crc32(`${keyOf(at)}=${sum}`)) % 2 ** 48, 0);
  }

  async #send(count: number, nextNumber: () => number): Promise<void> {
    const producer = this.#relevo.producer({
      onDelivery: ({ error }) => error && console.error(error),
    });
    for (let left = count; left > 0; left--) {
      const [number, amount] = [nextNumber(), 1 + (this.sent++ % 999_983)];
      this.#sums[number] = (this.#sums[number] ?? 0) + amount;
      if (!producer.enqueue({ topic: NAME, key: keyOf(number), value: String(amount) }))
        await producer.drained();
    }
    await producer.close();
  }
}

class Application {
  /** Bytes, sampled while it works. */
  readonly most = { heapUsed: 0, rss: 0 };
  readonly #relevo: Relevo;
  readonly #stateDir: string;
  readonly #args: readonly string[];
  #process: LineProcess;

  constructor({ bootstrap, directory }: TestCluster, relevo: Relevo) {
    this.#relevo = relevo;
    this.#stateDir = join(directory, 'state');
    this.#args = [...HEAP, PROGRAM, bootstrap.join(','), NAME, this.#stateDir];
    this.#process = new LineProcess(process.execPath, this.#args);
  }

  kill(): Promise<void> {
    this.#process.signal('SIGKILL');
    return this.#process.ended();
  }

  async restart({ wipes }: { readonly wipes: boolean }): Promise<Restart> {
    await this.kill();
    if (wipes) rmSync(this.#stateDir, { recursive: true });
    await until(
      'an empty group',
      async () => (await this.#relevo.admin.describeGroup(NAME)).members.length === 0,
    );
    const startMs = nowMs();
    this.#process = new LineProcess(process.execPath, this.#args);
    const { recordsRestored } = await this.#metrics();
    return { ms: nowMs() - startMs, restored: recordsRestored };
  }

  /** Waits for so many input records. Rejects if the process ends or stands still. */
  async committed(records: number, everyMs = 200): Promise<void> {
    for (let most = 0, grewMs = nowMs(); nowMs() - grewMs < DEADLINE_MS; await pause(everyMs)) {
      await this.#metrics();
      const { partitions } = await this.#relevo.admin.describeGroup(NAME);
      const count = partitions.reduce((sum, { offset = 0 }) => sum + offset, 0);
      if (count >= records) return;
      if (count > most) [most, grewMs] = [count, nowMs()];
    }
    throw new Error(`the application stands still before record ${records}`);
  }

  async digest(): Promise<{ keys: number; checksum: number }> {
    return JSON.parse(await this.#process.ask('digest'));
  }

  /** The process only answers when it is ready. */
  async #metrics(): Promise<{ recordsRestored: number }> {
    const metrics = JSON.parse(await this.#process.ask('metrics'));
    for (const name of ['heapUsed', 'rss'] as const)
      this.most[name] = Math.max(this.most[name], metrics[name]);
    return metrics;
  }
}
