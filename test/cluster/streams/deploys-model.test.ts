/**
 * Random deploys of random topologies. Each step leaves its mark on a record, so an output shows the steps that it has
 * passed. It must be what one of the accepted topologies gives alone.
 */
import { isDeepStrictEqual } from 'node:util';
import { Relevo, serializers } from '@relevo/client';
import { Prng } from '@relevo/simulation/prng';
import { streams } from '@relevo/streams';
import { startCluster } from '@relevo/testing';
import { expect, test } from 'vitest';
import { historySeeds } from '../../lib/history-seeds.ts';
import { until } from '../../lib/wait.ts';

/** Steps in their order. Each kind occurs once, because two steps of one kind cannot be told apart. */
type Topology = readonly string[];

const MOVABLE = ['map', 'mapAsync', 'flatMap', 'filter', 'tap'];
const OUTPUTS = ['tap', 'out'];
const SEEDS_PER_CLUSTER = 10;
const json = { value: serializers.json() };
const isDropped = (number: number) => number % 5 === 0;

function outputOf(topology: Topology, topic: string, number: number): string[][] {
  const passed = topology.slice(0, topology.indexOf(topic));
  if (!topology.includes(topic) || (passed.includes('filter') && isDropped(number))) return [];
  return [passed.filter((step) => step !== 'filter' && step !== 'tap')];
}

function build(app, topology: Topology, isBroken: () => boolean): void {
  let stream = app.stream(`${app.id}-in`);
  for (const step of topology) {
    const mark = ({ number, marks }) => ({ number, marks: [...marks, step] });
    const join = (value) => {
      if (isBroken() && step === topology.findLast((each) => each.startsWith('join')))
        throw new Error('a crash');
      return mark(value);
    };
    if (step === 'map') stream = stream.map(mark);
    else if (step === 'mapAsync') stream = stream.mapAsync(async (value) => mark(value));
    else if (step === 'flatMap') stream = stream.flatMap((value) => [mark(value)]);
    else if (step === 'filter') stream = stream.filter(({ number }) => !isDropped(number));
    else if (step.startsWith('join'))
      stream = stream.keyBy(({ number }) => number).leftJoin(app.table(`${app.id}-${step}`), join);
    else stream.to(`${app.id}-${step}`);
  }
}

/** Adds, removes or moves one step. */
function edited(topology: Topology, random: Prng): Topology {
  const present = MOVABLE.filter((step) => topology.includes(step));
  const step = random.pick(present.length > 0 && random.chance(0.6) ? present : MOVABLE);
  const rest = topology.filter((each) => each !== step);
  if (topology.includes(step) && random.chance(0.25)) return rest;
  return rest.toSpliced(random.integer(0, rest.length - 1), 0, step);
}

class History {
  readonly story: string[] = [];
  readonly #id: string;
  readonly #relevo: Relevo;
  readonly #random: Prng;
  readonly #accepted: Topology[] = [];
  #running = [];
  #written = 0;
  #partitions = 2;

  constructor(relevo: Relevo, seed: number) {
    this.#id = `seed-${seed}`;
    this.#relevo = relevo;
    this.#random = new Prng(seed);
  }

  async run(): Promise<void> {
    const random = this.#random;
    const joins = random.chance(0.3) ? ['join1', 'join2'] : ['join1'];
    for (const name of ['in', ...joins])
      await this.#relevo.admin.createTopic({ topic: `${this.#id}-${name}`, partitions: 2 });
    let current: Topology = [...joins, 'out'];
    for (let edits = 0; edits < 3; edits++) current = edited(current, random);
    await this.#start(current);
    for (let deploys = random.integer(1, 3); deploys > 0; deploys--)
      current = await this.#deploy(current);
    await this.#write();
    await this.#untilProcessed();
    await this.#stop();
    await this.#check();
  }

  /** Returns the topology that runs afterwards. */
  async #deploy(current: Topology): Promise<Topology> {
    const random = this.#random;
    const how = random.pick(['rolling', 'rolling', 'stop', 'crash', 'crash']);
    const isCopy = random.chance(0.1);
    let next = edited(current, random);
    if (random.chance(0.3)) next = edited(next, random);
    if (random.chance(0.15)) next = random.pick(this.#accepted);
    if (isCopy) next = current.with(-1, 'copy');
    this.story.push(how);
    if (how === 'crash') await this.#crash();
    else await this.#write();
    if (how === 'stop') {
      await this.#untilProcessed();
      await this.#stop();
    }
    if (random.chance(0.25)) {
      this.story.push('a partition is added');
      await this.#relevo.admin.createPartitions(`${this.#id}-in`, ++this.#partitions);
    }
    await this.#write();
    const refusal = await this.#start(next).catch((error) => error);
    if (isCopy) expect(refusal?.message).toMatch(/its own id/);
    else if (how === 'stop') expect(refusal).toBeUndefined();
    if (refusal !== undefined) {
      expect(refusal.message).toMatch(/its own id|old instances run|records wait/);
      this.story.push('refused');
      if (this.#running.length === 0) await this.#start(current);
      return current;
    }
    await this.#write();
    if (how === 'rolling' && random.chance(0.7)) await this.#untilProcessed();
    for (const old of this.#running.splice(0, this.#running.length - 1)) await old.stop();
    return next;
  }

  async #start(topology: Topology): Promise<void> {
    this.story.push(topology.join(' '));
    const app = streams({ id: this.#id, state: 'memory', commitInterval: 30 });
    const instance = { isBroken: false, ended: undefined, stop: () => app.close() };
    build(app, topology, () => instance.isBroken);
    instance.ended = app.run(this.#relevo).catch((error) => error);
    await app.ready().catch((error) => {
      expect(app.metrics().commits).toBe(0);
      throw error;
    });
    this.#accepted.push(topology);
    this.#running.push(instance);
  }

  async #stop(): Promise<void> {
    for (const instance of this.#running.splice(0)) {
      await instance.stop();
      expect(await instance.ended).toBeUndefined();
    }
  }

  /** The instance fails behind its last repartition topic, and leaves a backlog there. */
  async #crash(): Promise<void> {
    const [instance] = this.#running.splice(0);
    instance.isBroken = true;
    await this.#write();
    expect((await instance.ended).message).toMatch(/a crash/);
  }

  async #write(): Promise<void> {
    const records = Array.from({ length: 10 }, () => ({
      topic: `${this.#id}-in`,
      partition: this.#written % this.#partitions,
      value: { number: this.#written++, marks: [] },
    }));
    await this.#relevo.producer(json).send(records);
  }

  /** Waits until the input is read, and every record that no filter drops has an output. */
  async #untilProcessed(): Promise<void> {
    const isProcessed = async () => {
      const { partitions } = await this.#relevo.admin.describeGroup(this.#id);
      const read = partitions.filter(({ topic }) => topic === `${this.#id}-in`);
      if (read.reduce((sum, { offset = 0 }) => sum + offset, 0) < this.#written) return false;
      const numbers = (await this.#read('out')).map(({ number }) => number);
      return new Set(numbers.filter((each) => !isDropped(each))).size === this.#written * 0.8;
    };
    await until('all outputs', isProcessed, { everyMs: 100 });
  }

  async #read(name: string) {
    const topic = `${this.#id}-${name}`;
    const ends = await this.#relevo.admin.listOffsets({ topic });
    const partitions = ends.map(({ partition, offset }) => ({ topic, partition, until: offset }));
    const values = [];
    for await (const { value } of this.#relevo.consumer({ partitions, from: 'earliest', ...json }))
      values.push(value);
    return values;
  }

  async #check(): Promise<void> {
    for (const topic of OUTPUTS.filter((name) => this.#accepted.flat().includes(name))) {
      const values = await this.#read(topic);
      for (let number = 0; number < this.#written; number++) {
        const found = values.filter((each) => each.number === number).map(({ marks }) => marks);
        const isRight = (topology) => isDeepStrictEqual(found, outputOf(topology, topic, number));
        if (!this.#accepted.some(isRight))
          throw new Error(`no topology gives ${JSON.stringify(found)} in "${topic}" for ${number}`);
      }
    }
  }
}

const seeds = historySeeds(SEEDS_PER_CLUSTER);
const batches = seeds.flatMap((first, index) =>
  index % SEEDS_PER_CLUSTER === 0
    ? { first, batch: seeds.slice(index, index + SEEDS_PER_CLUSTER) }
    : [],
);

test.each(batches)('deploys mix no topologies, from seed $first on', async ({ batch }) => {
  const settings = { 'group.consumer.heartbeat.interval.ms': 100 };
  await using cluster = await startCluster({ brokers: 1, settings });
  await using relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  const failures = await Promise.all(
    batch.map((seed) => {
      const history = new History(relevo, seed);
      return history.run().then(
        () => [],
        (error) => `seed ${seed}: ${error.message} (${history.story.join('; ')})`,
      );
    }),
  );
  expect(failures.flat()).toEqual([]);
});
