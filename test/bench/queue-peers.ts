/**
 * `npm run bench -- queue-peers [--before COMMIT|DIR] [--rounds 3] [--jobs N] [--profile DIR] [--quick]`
 *
 * Compares queues with BullMQ on Redis and with work queues of NATS, each with its own Node.js client. One process adds jobs
 * of 100 bytes, 200 at a time, and then works them off. Only what the server has confirmed counts. At the end, all servers
 * of a system get SIGKILL while jobs are added. That is not a power cut: the page cache survives it.
 *
 * Three warm-ups come first. Without --jobs, each system gets as many jobs as it adds and works off in about 8 s.
 *
 * --before   runs the brokers and the SDK of another version in place of NATS
 * --profile  runs only Relevo, and stores CPU profiles of its brokers and its client in the last round, for adding and for working
 *
 * Needs micromamba for Redis, and Go for NATS, which --quick leaves out. Fails if Relevo loses a job, or if a median is below
 * 0.95 of that of --before.
 */
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import Table from 'cli-table3';
import { median, rounded } from '../lib/figures.ts';
import { useOwnTmpdir } from '../lib/command.ts';
import { LineProcess } from '../lib/line-process.ts';
import { ROOT } from '../lib/paths.ts';
import { DEADLINE_MS, pause, until } from '../lib/wait.ts';
import { workspaceOf } from './other-commit.ts';
import { startNats, startRedis, startRelevo, type QueueServers } from './queues/servers.ts';

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    rounds: { type: 'string' },
    jobs: { type: 'string' },
    before: { type: 'string' },
    profile: { type: 'string' },
  },
});

const rounds = Number(values.rounds ?? (values.quick ? 1 : 3));
const WARM_UPS = values.quick ? 0 : 3;
const ROUND_S = 8;
const LEAST_OF_BEFORE = 0.95;
const [RELEVO, BEFORE] = ['Relevo, 3 brokers, fsync', 'before, 3 brokers, fsync'];
const KILL_AFTER_MS = values.quick ? 50 : 2000;
/** How long to wait for jobs that a peer may have lost. Where a loss is a failure, the wait is `DEADLINE_MS`. */
const PEER_SILENCE_MS = values.quick ? 2000 : 10_000;

interface Worked {
  readonly perS: number;
  readonly lost: number;
}

class MeasuredQueue {
  jobs = Number(values.jobs ?? (values.quick ? 300 : 10_000));
  readonly added: number[] = [];
  readonly done: number[] = [];
  readonly #servers: QueueServers;
  #load: LineProcess;

  constructor(servers: QueueServers) {
    this.#servers = servers;
    this.#load = new LineProcess(process.execPath, servers.load);
  }

  /** Rounds below 1 are warm-ups. */
  async measure(round: number): Promise<void> {
    const request = { queue: `round-${round + WARM_UPS}`, jobs: this.jobs, silenceMs: DEADLINE_MS };
    const added = await this.#ask<number>('add', request);
    await this.#servers.profile?.('add', this.#load);
    const { perS, lost } = await this.#ask<Worked>('work', request);
    await this.#servers.profile?.('work', this.#load);
    if (lost > 0) throw new Error(`${lost} jobs were lost without a fault`);
    if (round < 1) {
      if (values.jobs === undefined) this.jobs = Math.ceil(ROUND_S / (1 / added + 1 / perS));
      return;
    }
    this.added.push(added);
    this.done.push(perS);
  }

  async kill(silenceMs: number): Promise<{ readonly confirmed: number; readonly lost: number }> {
    await this.#ask('startAdding', { queue: 'killed', jobs: 1_000_000 });
    await until(
      'a confirmed job',
      async () => (await this.#ask<number[]>('confirmed', {})).length > 0,
    );
    await pause(KILL_AFTER_MS);
    await this.#servers.kill();
    const numbers = await this.#ask<number[]>('confirmed', {});
    // The client must not send anything again.
    this.#load.signal('SIGKILL');
    await this.#servers.restart();
    this.#load = new LineProcess(process.execPath, this.#servers.load);
    const { lost } = await this.#ask<Worked>('work', { queue: 'killed', numbers, silenceMs });
    return { confirmed: numbers.length, lost };
  }

  async #ask<Answer>(action: string, request: object): Promise<Answer> {
    const line = await this.#load.ask(JSON.stringify({ action, ...request }));
    const { answer, error } = JSON.parse(line) as { answer: Answer; error?: string };
    if (error !== undefined) throw new Error(error);
    return answer;
  }
}

async function startSystems(): Promise<Record<string, QueueServers>> {
  const { quick, profile } = values;
  const directory = useOwnTmpdir('queue-peers');
  const before = await workspaceOf(values.before);
  const versions = {
    [RELEVO]: await startRelevo(ROOT, 3, profile),
    ...(before && { [BEFORE]: await startRelevo(before, 3, profile && join(profile, 'before')) }),
  };
  if (profile !== undefined) return versions;
  const ALWAYS_SYNCED = ['--appendonly', 'yes', '--appendfsync', 'always'];
  return {
    ...versions,
    'BullMQ, Redis with fsync': await startRedis(join(directory, 'synced'), ...ALWAYS_SYNCED),
    'BullMQ, Redis as shipped': await startRedis(join(directory, 'redis')),
    ...(!quick && { 'Relevo, 1 broker, fsync': await startRelevo(ROOT, 1) }),
    ...(!quick && !before && { 'NATS, 3 servers, as shipped': await startNats() }),
  };
}

const summary = (figures: readonly number[]): string =>
  `${rounded(median(figures))} (${rounded(Math.min(...figures))})`;

/** Prints the speed of the first system relative to each other one. Returns false if it is too far below that of --before. */
function compare([{ queue: own }, ...others]: readonly {
  name: string;
  queue: MeasuredQueue;
}[]): boolean {
  const table = new Table({
    head: [`${RELEVO}, divided by`, 'added/s', 'done/s', 'worse of the two'],
  });
  let isFastEnough = true;
  for (const { name, queue } of others) {
    const ratios = (['added', 'done'] as const).map((step) =>
      own[step].map((perS, round) => perS / queue[step][round]),
    );
    const worst = Math.min(...ratios.map(median));
    const isMissed = name === BEFORE && worst < LEAST_OF_BEFORE && !values.quick;
    isFastEnough &&= !isMissed;
    table.push([
      name,
      ...ratios.map(summary),
      rounded(worst) + (isMissed ? `, below ${LEAST_OF_BEFORE}` : ''),
    ]);
  }
  if (others.length > 0) console.log(table.toString());
  return isFastEnough;
}

export async function run(): Promise<boolean> {
  const systems = Object.entries(await startSystems()).map(([name, servers]) => ({
    name,
    queue: new MeasuredQueue(servers),
  }));
  for (let round = 1 - WARM_UPS; round <= rounds; round++) {
    console.log(round < 1 ? 'warm-up' : `round ${round} of ${rounds}`);
    for (const { queue } of round % 2 === 0 ? systems : systems.toReversed())
      await queue.measure(round);
  }
  const table = new Table({
    head: [
      'median (worst round)',
      'jobs a round',
      'added/s',
      'done/s',
      'confirmed jobs lost by SIGKILL',
    ],
  });
  let hasFailed = false;
  for (const { name, queue } of systems) {
    const isRelevo = name.startsWith('Relevo') || name === BEFORE;
    const { confirmed, lost } = await queue.kill(isRelevo ? DEADLINE_MS : PEER_SILENCE_MS);
    hasFailed ||= isRelevo && lost > 0;
    table.push([
      name,
      queue.jobs,
      summary(queue.added),
      summary(queue.done),
      `${lost} of ${confirmed}`,
    ]);
  }
  console.log(table.toString());
  return compare(systems) && !hasFailed;
}
