/**
 * `npm run bench -- queue-peers [--rounds N] [--jobs N] [--quick]`
 *
 * Compares queues with BullMQ on Redis and with work queues of NATS, each with its own Node.js client. One process adds jobs
 * of 100 bytes, 200 at a time, and then works them off. Only what the server has confirmed counts. At the end, all servers
 * of a system get SIGKILL while jobs are added. That is not a power cut: the page cache survives it.
 *
 * Needs micromamba for Redis, and Go for NATS, which --quick leaves out. Fails if Relevo loses a job.
 */
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import Table from 'cli-table3';
import { median, rounded } from '../lib/figures.ts';
import { useOwnTmpdir } from '../lib/command.ts';
import { LineProcess } from '../lib/line-process.ts';
import { DEADLINE_MS, pause, until } from '../lib/wait.ts';
import { startNats, startRedis, startRelevo, type QueueServers } from './queues/servers.ts';

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    rounds: { type: 'string' },
    jobs: { type: 'string' },
  },
});

const rounds = Number(values.rounds ?? (values.quick ? 1 : 4));
const jobs = Number(values.jobs ?? (values.quick ? 300 : 30_000));
const KILL_AFTER_MS = values.quick ? 50 : 2000;
/** How long to wait for jobs that a peer may have lost. Where a loss is a failure, the wait is `DEADLINE_MS`. */
const PEER_SILENCE_MS = values.quick ? 2000 : 10_000;

interface Worked {
  readonly perS: number;
  readonly lost: number;
}

class MeasuredQueue {
  readonly added: number[] = [];
  readonly done: number[] = [];
  readonly #servers: QueueServers;
  #load: LineProcess;

  constructor(servers: QueueServers) {
    this.#servers = servers;
    this.#load = new LineProcess(process.execPath, servers.load);
  }

  /** Round 0 is a warm-up. */
  async measure(round: number): Promise<void> {
    const request = { queue: `round-${round}`, jobs, silenceMs: DEADLINE_MS };
    const added = await this.#ask<number>('add', request);
    const { perS, lost } = await this.#ask<Worked>('work', request);
    if (lost > 0) throw new Error(`${lost} jobs were lost without a fault`);
    if (round === 0) return;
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

export async function run(): Promise<boolean> {
  const directory = useOwnTmpdir('queue-peers');
  const ALWAYS_SYNCED = ['--appendonly', 'yes', '--appendfsync', 'always'];
  const systems = Object.entries({
    'Relevo, 3 brokers, fsync': await startRelevo(3),
    'BullMQ, Redis with fsync': await startRedis(join(directory, 'synced'), ...ALWAYS_SYNCED),
    ...(!values.quick && {
      'Relevo, 1 broker, fsync': await startRelevo(1),
      'BullMQ, Redis as shipped': await startRedis(join(directory, 'redis')),
      'NATS, 3 servers, as shipped': await startNats(),
    }),
  }).map(([name, servers]) => ({ name, queue: new MeasuredQueue(servers) }));

  for (let round = values.quick ? 1 : 0; round <= rounds; round++) {
    console.log(round === 0 ? 'warm-up' : `round ${round} of ${rounds}`);
    for (const { queue } of round % 2 === 0 ? systems : systems.toReversed())
      await queue.measure(round);
  }
  const table = new Table({
    head: ['medians', 'added/s', 'done/s', 'confirmed jobs lost by SIGKILL'],
  });
  let hasFailed = false;
  for (const { name, queue } of systems) {
    const isRelevo = name.startsWith('Relevo');
    const { confirmed, lost } = await queue.kill(isRelevo ? DEADLINE_MS : PEER_SILENCE_MS);
    hasFailed ||= isRelevo && lost > 0;
    table.push([
      name,
      rounded(median(queue.added)),
      rounded(median(queue.done)),
      `${lost} of ${confirmed}`,
    ]);
  }
  console.log(table.toString());
  return !hasFailed;
}
