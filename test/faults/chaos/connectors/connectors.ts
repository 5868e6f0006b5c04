/**
 * Two processes of `relevo connect run` carry records through one connector. The records are fed in rounds, with one fault
 * in the middle of each. A round begins when the pipeline works again, so every fault hits a pipeline at work.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { serializers } from '@relevo/client';
import type { TaskStatus } from '@relevo/domain/pipeline-status';
import type { Figures } from '../../../lib/figures.ts';
import { CLI } from '../../../lib/paths.ts';
import { pause, until } from '../../../lib/wait.ts';
import { anyOf, killBroker, leaderOf } from '../fault-rounds.ts';
import { anomalyFigures, prefixed } from '../figures.ts';
import type { Context } from '../figures.ts';
import { Fleet } from '../fleet.ts';
import type { Instance } from '../fleet.ts';
import { coordinatorRoles } from '../transactions.ts';
import { FIRST_SHARE } from './subject.ts';
import type { StartSubject, Subject } from './subject.ts';

const NAME = 'chaos';
const PARTITIONS = 4;
/** Half a round is fed in this many steps. */
const STEPS = 10;
const STEP_MS = 60;
const STALLED_MS = 120_000;
/** The first worker stalls after this many rows of a first copy: more than one batch, so some are committed. */
const COPIED_ROWS = 12_000;
const STALLING = `let rows = 0;
export const stall = (record) => (++rows > ${COPIED_ROWS} ? new Promise(() => {}) : record);`;
const WAIT = { deadlineMs: 240_000, everyMs: 100 };

interface Options {
  readonly name: string;
  readonly records: number;
  readonly faults: number;
}

export async function connector(context: Context, options: Options): Promise<Figures> {
  const { cluster, relevo, topic, say } = context;
  const { name, records, faults } = options;
  const directory = join(cluster.directory, name);
  mkdirSync(directory);
  await relevo.admin.createTopic({ topic, partitions: PARTITIONS, config: { 'retention.ms': -1 } });
  const { start } = (await import(`./${name}.subject.ts`)) as { start: StartSubject };
  const subject = await start({ relevo, directory, topic, records });
  const file = join(cluster.directory, 'pipeline.yaml');
  const topics = 'source' in subject.connector ? { topic } : { topics: topic };
  const pipeline = { name: NAME, ...topics, ...subject.connector };
  writeFileSync(file, JSON.stringify(pipeline));
  const killsCopy = subject.hasFirstCopy === true && records * FIRST_SHARE > 2 * COPIED_ROWS;
  const firstFiles = killsCopy ? [stallingFile(directory, pipeline)] : [];
  const fleet = new Fleet({
    name: 'worker',
    size: 0,
    directory: cluster.directory,
    command: () => [
      process.execPath,
      CLI,
      'connect',
      'run',
      firstFiles.pop() ?? file,
      '--bootstrap',
      cluster.bootstrap.join(),
    ],
  });
  try {
    await new Rounds(context, options, subject, fleet).run(killsCopy);
    await untilSettled(subject);
    // What a woken worker still does must show.
    await pause(2_000);
    await fleet.stop();
    return {
      ...prefixed('connector', { records, faults, crashes: fleet.exits }),
      ...anomalyFigures('connector', { problems: await subject.problems() }, say),
    };
  } finally {
    await fleet.stop();
    await subject.close();
  }
}

function stallingFile(directory: string, pipeline: object): string {
  const file = join(directory, 'stalling.yaml');
  writeFileSync(join(directory, 'stalling.ts'), STALLING);
  writeFileSync(file, JSON.stringify({ ...pipeline, transform: './stalling.ts#stall' }));
  return file;
}

/** Until there are no problems, or they have stopped changing. A slow target is no wrong one. */
async function untilSettled(subject: Subject): Promise<void> {
  let last = { text: '', sinceMs: 0 };
  const isSettled = async (): Promise<boolean> => {
    const text = (await subject.problems()).join();
    if (text !== last.text) last = { text, sinceMs: Date.now() };
    return text === '' || Date.now() - last.sinceMs > STALLED_MS;
  };
  await until('the last records', isSettled, { deadlineMs: 10 * STALLED_MS, everyMs: 5_000 });
}

class Rounds {
  readonly #context: Context;
  readonly #options: Options;
  readonly #subject: Subject;
  readonly #fleet: Fleet;
  /** By task. */
  readonly #statuses = new Map<string, TaskStatus>();
  #fed = 0;

  constructor(context: Context, options: Options, subject: Subject, fleet: Fleet) {
    this.#context = context;
    this.#options = options;
    this.#subject = subject;
    this.#fleet = fleet;
  }

  async run(killsCopy: boolean): Promise<void> {
    const { cluster, relevo, topic, say } = this.#context;
    const { records, faults } = this.#options;
    const [subject, fleet] = [this.#subject, this.#fleet];
    await this.#feed(records * FIRST_SHARE, 0);
    fleet.resize(killsCopy ? 1 : 2);
    const id = await this.#followStatus();
    if (killsCopy) await this.#killInFirstCopy();
    const roles = Object.entries({
      'leader of the topic': () => leaderOf(relevo, topic),
      ...coordinatorRoles(relevo, `${id}.connect`),
    });
    const half = (records - this.#fed) / (2 * faults + 1);
    const kinds = ['kill', 'broker', 'freeze', ...(subject.crash ? ['crash'] : [])];
    for (let round = 0; round < faults; round++) {
      const kind = kinds[round % kinds.length];
      await this.#untilAtWork(fleet.running);
      if (round > 0 || killsCopy) await this.#feed(half);
      const victim = await this.#untilAtWork(fleet.running);
      if (kind === 'kill') {
        say(`kill ${victim.name}`);
        fleet.kill(victim);
        await Promise.all([victim.process.ended(), this.#feed(half)]);
        await until('its replacement', () => fleet.running.length === 2);
      } else if (kind === 'freeze') {
        say(`freeze ${victim.name} until the other has gone on`);
        victim.process.signal('SIGSTOP');
        await this.#feed(half);
        await this.#untilAtWork(fleet.running.filter((each) => each !== victim));
        // Long enough for a commit.
        await pause(1_500);
        victim.process.signal('SIGCONT');
      } else if (kind === 'broker') {
        const [role, find] = anyOf(roles) ?? [];
        const broker = await until(`the ${role}`, async () => find && cluster.broker(await find()));
        say(`kill the ${role}, broker ${broker.id}`);
        await Promise.all([killBroker(broker), this.#feed(half)]);
        await cluster.ready();
      } else {
        say('kill the other system');
        const back = subject.crash?.();
        if ('source' in subject.connector) await back;
        await Promise.all([back, this.#feed(half)]);
      }
    }
    await this.#feed(records - this.#fed);
  }

  /** Rows change before the kill, so the next worker finds other data than the first one copied. */
  async #killInFirstCopy(): Promise<void> {
    const progress = (): TaskStatus['progress'] => this.#statuses.get('source')?.progress;
    await until('a part of the first copy', progress, WAIT);
    await this.#feed(this.#options.records / 20);
    const victim = await this.#untilAtWork(this.#fleet.running);
    const { done = 0, total = 0 } = progress() ?? {};
    if (done === 0) throw new Error('the first copy has ended before the kill');
    this.#context.say(`kill ${victim.name} in the first copy, at row ${done} of about ${total}`);
    this.#fleet.kill(victim);
    await victim.process.ended();
    this.#fleet.resize(2);
    await until('two new workers', () => this.#fleet.running.length === 2);
  }

  async #feed(count: number, stepMs = STEP_MS): Promise<void> {
    const start = this.#fed;
    for (let step = 1; step <= STEPS; step++) {
      await pause(stepMs);
      const to = start + Math.floor((count * step) / STEPS);
      if (to > this.#fed) await this.#subject.feed(this.#fed, to);
      this.#fed = to;
    }
  }

  /** Until all tasks run on these workers. Returns one of them that has a task. */
  async #untilAtWork(workers: readonly Instance[]): Promise<Instance> {
    const ownerOf = ({ worker, state }: TaskStatus): Instance | undefined =>
      workers.find((each) => state === 'running' && worker.endsWith(`/${each.process.pid}`));
    const find = (): Instance | boolean | undefined => {
      const statuses = [...this.#statuses.values()];
      if (this.#fleet.exits > 0) return true;
      const busy = statuses.filter(({ records }) => records > 0);
      return statuses.every(ownerOf) && anyOf((busy.length > 0 ? busy : statuses).map(ownerOf));
    };
    const found = await until('the pipeline to work', find, {
      ...WAIT,
      state: () => [...this.#statuses.values()],
    });
    if (found === true) throw new Error('a worker has ended by itself: see its log');
    return found;
  }

  /** Returns the pipeline's id, which may have the host in it. */
  async #followStatus(): Promise<string> {
    const { relevo } = this.#context;
    const suffix = '.connect-status';
    const find = async (): Promise<string | undefined> =>
      (await relevo.admin.listTopics()).find(({ topic }) => topic.endsWith(suffix))?.topic;
    const topic = await until('the first worker', find);
    const consumer = relevo.consumer({
      topics: [topic],
      from: 'earliest',
      value: serializers.json<TaskStatus>(),
    });
    void (async () => {
      for await (const { value } of consumer)
        if (value?.task) this.#statuses.set(value.task, value);
    })();
    return topic.slice(0, -suffix.length);
  }
}
