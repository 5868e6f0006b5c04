/** The clusters that everyday.ts compares, each with a process of load.mjs for its client. */
import { join } from 'node:path';
import { fromNpm, required } from '../../interop/install.ts';
import type { Figures } from '../../lib/figures.ts';
import type { LineProcess } from '../../lib/line-process.ts';
import { ROOT } from '../../lib/paths.ts';
import { untilQuiet, withCpu } from '../peers/cost.ts';
import { shared, type Stage } from '../peers/stage.ts';

export const NO_FSYNC = 'Relevo without fsync';
export const NATS = 'NATS';
export const NATS_SYNC = 'NATS with fsync';

const LOAD = join(import.meta.dirname, 'load.mjs');
const NATS_CLIENT = ['@nats-io/transport-node@3.5.0', '@nats-io/jetstream@3.5.0'];
/** The longest that a request may take beyond the length of its run. */
const LATE_MS_MAX = 300_000;

/** One of the actions of load.mjs, with its arguments. */
interface Request {
  readonly action: string;
  readonly ms?: number;
  readonly [argument: string]: unknown;
}

interface Served {
  readonly pids: readonly number[];
  readonly load: LineProcess;
}

interface System {
  readonly name: string;
  readonly start: (stage: Stage) => Promise<Side>;
  /** Its part of `--warm-seconds`. NATS needs less, because only its client is compiled while it runs. */
  readonly warmShare: number;
}

/** By their names for `--systems`. */
export const SIDES: Readonly<Record<string, System>> = {
  relevo: { name: 'Relevo', warmShare: 1, start: async (stage) => new Side(await own(stage)) },
  os: {
    name: NO_FSYNC,
    warmShare: 1,
    start: async (stage) => new Side(await own(stage), { 'flush.mode': 'os' }),
  },
  before: {
    name: 'before',
    warmShare: 1,
    start: async (stage) => new Side(await startRelevo(stage, stage.beforeRoot)),
  },
  nats: { name: NATS, warmShare: 0.3, start: async (stage) => new Side(await startNats(stage)) },
  'nats-sync': {
    name: NATS_SYNC,
    warmShare: 0.3,
    start: async (stage) => new Side(await startNats(stage, { sync_interval: 'always' })),
  },
};

let topics = 0;

export class Side {
  readonly #served: Served;
  readonly #topicSettings: object;

  constructor(served: Served, topicSettings = {}) {
    this.#served = served;
    this.#topicSettings = topicSettings;
  }

  async ask(request: Request): Promise<Figures> {
    const { load } = this.#served;
    const timer = setTimeout(() => load.signal('SIGKILL'), (request.ms ?? 0) + LATE_MS_MAX);
    const line = await load.ask(JSON.stringify(request)).finally(() => clearTimeout(timer));
    const { answer, error } = JSON.parse(line) as { answer: Figures; error?: string };
    if (error !== undefined) throw new Error(`${request.action} failed: ${error}`);
    return answer;
  }

  /** Adds what the request has cost the servers. */
  async measure(request: Request): Promise<Figures> {
    const startMs = performance.now();
    const { records, cpuS, ...figures } = await withCpu(this.#served.pids, () => this.ask(request));
    const cores = (cpuS * 1000) / (performance.now() - startMs);
    return { ...figures, cores, cpuUsPerRecord: (cpuS * 1e6) / records };
  }

  /** Each run gets a new topic, so that no side keeps a lucky or unlucky choice of leaders. */
  async withTopic(use: (topic: string) => Promise<Figures>): Promise<Figures> {
    const topic = `everyday-${topics++}`;
    await this.create(topic);
    const figures = await use(topic);
    await this.delete(topic);
    return figures;
  }

  async create(topic: string): Promise<void> {
    await this.ask({ action: 'create', topic, settings: this.#topicSettings });
    await untilQuiet(this.#served.pids);
  }

  async delete(topic: string): Promise<void> {
    await this.ask({ action: 'delete', topic });
    await untilQuiet(this.#served.pids);
  }
}

const own = shared((stage) => startRelevo(stage));

async function startRelevo(stage: Stage, root = ROOT): Promise<Served> {
  const { pids, cluster } = await stage.startRelevo(root);
  return { pids, load: stage.startNode(LOAD, 'relevo', root, cluster.bootstrap.join(',')) };
}

async function startNats(stage: Stage, jetstream = {}): Promise<Served> {
  const [folder] = required('bench/jetstream', {
    ...fromNpm('', ...NATS_CLIENT),
    command: (installedIn) => [installedIn],
  });
  const { pids, addresses } = await stage.startNats(jetstream);
  return { pids, load: stage.startNode(LOAD, 'nats', folder, addresses.join(',')) };
}
