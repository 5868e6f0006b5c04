/**
 * `npm run bench -- record-ids [--before COMMIT|DIR] [--only LOAD,…] [--rounds 3] [--profile DIR] [--quick]`
 *
 * Measures what record ids, schedules and idle queues cost, on three brokers. Jobs have 100 bytes. The loads:
 *
 *     idle       200 queues with 3 workers each, and no jobs
 *     plain      jobs without ids, added by 200 callers and then worked off
 *     arrays     10,000 ids in arrays of 1,000, to six partitions
 *     callers    10,000 ids from 200 callers, each of which waits for one at a time
 *     oneKey     an array of 1,000 ids with the same key
 *     atOnce     an array of 100,000 ids
 *     schedules  10,000 schedules that tick in the same second
 *
 * BullMQ adds the jobs of `arrays` and `callers` with a `jobId`, to one Redis that syncs every write. The loads from `plain`
 * to `oneKey` have a warm-up and rounds, and their figures are medians. CPU is that of the servers, in µs for each job.
 *
 * --before   also runs the brokers and the SDK of another version. The bars for it are those against c9d8120b9.
 * --profile  runs only Relevo, and stores CPU profiles of its brokers and its client for the last round of each load
 *
 * Needs micromamba for Redis. Fails if a bar is missed, or if a topic does not have each job once.
 */
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { processCost } from '../lib/cluster.ts';
import { refuseUnknown, useOwnTmpdir } from '../lib/command.ts';
import { median, printFigures } from '../lib/figures.ts';
import type { Bars, Figures } from '../lib/figures.ts';
import { LineProcess } from '../lib/line-process.ts';
import { ROOT } from '../lib/paths.ts';
import { DEADLINE_MS, pause } from '../lib/wait.ts';
import { workspaceOf } from './other-commit.ts';
import { startRedis, startRelevo } from './queues/servers.ts';
import type { QueueServers } from './queues/servers.ts';

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    rounds: { type: 'string' },
    only: { type: 'string' },
    before: { type: 'string' },
    profile: { type: 'string' },
  },
});
const rounds = Number(values.rounds ?? (values.quick ? 1 : 3));
const scaled = (count: number): number => (values.quick ? count / 100 : count);

const BARS: Bars = {
  'atOnce missing': 0,
  'schedules lateMs': 5000,
  'idle cores / before': 0.333,
  'idle clientCores / before': 0.333,
  'plain addedPerS / before': { least: 0.95 },
  'plain donePerS / before': { least: 0.95 },
  'arrays cpuUs / before': 0.333,
  'callers cpuUs / before': 0.333,
  'oneKey cpuUs / before': 0.333,
  'arrays perS / BullMQ': { least: 1 },
  'callers perS / BullMQ': { least: 1 },
};

class System {
  readonly name: string;
  /** For each figure, its value in each round. */
  readonly seen: Record<string, number[]> = {};
  readonly servers: QueueServers;
  readonly load: LineProcess;

  constructor(name: string, servers: QueueServers) {
    this.name = name;
    this.servers = servers;
    this.load = new LineProcess(process.execPath, servers.load);
  }

  async ask<Answer>(action: string, request: object = {}): Promise<Answer> {
    const line = await this.load.ask(JSON.stringify({ action, ...request }));
    const { answer, error } = JSON.parse(line) as { answer: Answer; error?: string };
    if (error !== undefined) throw new Error(`${this.name}: ${error}`);
    return answer;
  }
}

interface Load {
  /** `queue` is a name that no other round has. */
  readonly measure: (system: System, queue: string) => Promise<Figures>;
  readonly hasRounds?: true;
  readonly hasPeer?: true;
}

const withIds =
  (jobs: number, shape: { callers: number; length: number; key?: string }): Load['measure'] =>
  async (system, queue) => {
    await system.ask('create', { queue, partitions: 6 });
    const startCpuMs = system.servers.cpuMs();
    const request = { queue, jobs: scaled(jobs), ...shape };
    const { perS, failures } = await system.ask<Figures>('addWithIds', request);
    const cpuUs = (1000 * (system.servers.cpuMs() - startCpuMs)) / request.jobs;
    const missing = request.jobs - (await system.ask<number>('count', { queue }));
    if (missing < 0 || (missing > 0 && failures === 0) || (failures > 0 && system.name === 'now'))
      throw new Error(`${system.name}: ${failures} calls failed, and ${missing} jobs are missing`);
    return { perS, cpuUs, ...(shape.length === 100_000 && { missing }) };
  };

async function plain(system: System, queue: string): Promise<Figures> {
  const request = { queue, jobs: scaled(40_000), silenceMs: DEADLINE_MS };
  const addedPerS = await system.ask<number>('add', request);
  const { perS, lost } = await system.ask<Figures>('work', request);
  if (lost > 0) throw new Error(`${system.name}: ${lost} jobs were lost`);
  return { addedPerS, donePerS: perS };
}

async function idle(system: System): Promise<Figures> {
  const spanMs = scaled(10_000);
  const cpuMs = () => [system.servers.cpuMs(), processCost(system.load.pid ?? NaN).cpuMs];
  await system.ask('startIdle', { queues: scaled(200) });
  await pause(1.5 * spanMs);
  const start = cpuMs();
  await pause(spanMs);
  const [cores, clientCores] = cpuMs().map((ms, at) => (ms - start[at]) / spanMs);
  await system.ask('stopIdle');
  return { cores, clientCores };
}

async function schedules(system: System): Promise<Figures> {
  const request = { length: scaled(10_000), waitMs: 120_000 };
  const { written, ...figures } = await system.ask<Figures>('schedules', request);
  if (written !== request.length && system.name === 'now')
    throw new Error(`${request.length} schedules have written ${written} ticks`);
  return figures;
}

const [hasRounds, hasPeer] = [true, true] as const;
const LOADS: Readonly<Record<string, Load>> = {
  idle: { measure: idle },
  plain: { measure: plain, hasRounds },
  arrays: { measure: withIds(10_000, { callers: 1, length: 1000 }), hasRounds, hasPeer },
  callers: { measure: withIds(10_000, { callers: 200, length: 1 }), hasRounds, hasPeer },
  oneKey: { measure: withIds(1000, { callers: 1, length: 1000, key: 'same' }), hasRounds },
  atOnce: { measure: withIds(100_000, { callers: 1, length: 100_000 }) },
  schedules: { measure: schedules },
};

async function startSystems(): Promise<System[]> {
  const { profile } = values;
  const directory = join(useOwnTmpdir('record-ids'), 'redis');
  const before = await workspaceOf(values.before);
  const systems = [new System('now', await startRelevo(ROOT, 3, profile))];
  if (profile !== undefined) return systems;
  if (before !== undefined) systems.push(new System('before', await startRelevo(before, 3)));
  const redis = await startRedis(directory, '--appendonly', 'yes', '--appendfsync', 'always');
  return [...systems, new System('BullMQ', redis)];
}

/** Prints each system's figures, and those of this version divided by the others'. Returns the missed bars. */
function report([own, ...others]: readonly System[]): string[] {
  const spreads = { ...own.seen };
  for (const { name, seen } of others) {
    for (const [figure, theirs] of Object.entries(seen)) {
      spreads[`${figure} of ${name}`] = theirs;
      if (`${figure} / ${name}` in BARS)
        spreads[`${figure} / ${name}`] = own.seen[figure].map((one, at) => one / theirs[at]);
    }
  }
  const names = Object.keys(spreads).toSorted();
  const figures = Object.fromEntries(names.map((name) => [name, median(spreads[name])]));
  return printFigures('record ids', figures, values.quick ? {} : BARS, spreads);
}

export async function run(): Promise<boolean> {
  const names = values.only?.split(',') ?? Object.keys(LOADS);
  const loads = names.map((name) => LOADS[name] ?? refuseUnknown('load', name, Object.keys(LOADS)));
  const systems = await startSystems();
  for (const [at, load] of loads.entries()) {
    const taking = systems.filter(({ name }) => name !== 'BullMQ' || load.hasPeer);
    // Round 0 is the warm-up.
    const [first, last] = load.hasRounds ? [values.quick ? 1 : 0, rounds] : [1, 1];
    for (let round = first; round <= last; round++) {
      console.log(`${names[at]}: ${round === 0 ? 'warm-up' : `round ${round} of ${last}`}`);
      for (const system of round % 2 === 1 ? taking : taking.toReversed()) {
        const figures = await load.measure(system, `${names[at]}-${round}`);
        await system.servers.profile?.(names[at], system.load);
        for (const [figure, value] of round === 0 ? [] : Object.entries(figures))
          (system.seen[`${names[at]} ${figure}`] ??= []).push(value);
      }
    }
  }
  await Promise.all(systems.map(({ servers }) => servers.kill()));
  return report(systems).length === 0;
}
