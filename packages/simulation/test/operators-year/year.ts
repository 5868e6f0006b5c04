/** The cluster of an operator's year beside its model, and the checks that follow each step. */
import { SimulatedObjectStore } from '@relevo/simulation/simulated-store';
import type { SimulationWorld } from '@relevo/simulation/world';
import { expect } from 'vitest';
import { Stage } from '../stages/archive-stage.ts';
import { valuesIn, visible } from './model.ts';
import type { ModelPoint, ModelTopic } from './model.ts';

export const DEADLINE_MS = 40_000;
export const POINT_RETENTION_MS = 8000;
export const UNDO_MS = 6000;

export class Year {
  readonly world: SimulationWorld;
  readonly prng: SimulationWorld['prng'];
  readonly print: ((line: object) => unknown) | undefined;
  readonly stage: Stage;
  readonly hasDeadline: boolean;
  topics: ModelTopic[] = [];
  deleted: { topic: ModelTopic; atMs: number }[] = [];
  /** The points that the operator has asked this cluster for. */
  points: ModelPoint[] = [];
  /** A cluster that was restored beside this one, and still runs. */
  scratch: { stage: Stage; point: ModelPoint } | undefined;
  /** The lines of the secret's file. */
  secrets = [1];
  readonly damaged: string[] = [];
  /** The values that a restore has given to a second topic. */
  readonly copied = new Set<string>();
  #serial = 0;
  /** For each value, when a topic last had it. */
  readonly #neededMs = new Map<string, number>();
  #heldMs = -Infinity;
  /** Whether the stage's producer has written, so that a restore must fence it. */
  hasProduced = false;

  constructor(world: SimulationWorld, print: Year['print']) {
    this.print = print;
    const prng = world.prng.split('operator');
    this.world = world;
    this.prng = prng;
    this.hasDeadline = prng.chance(0.5);
    const brokers = prng.pick([1, 1, 3]);
    const settings = {
      'transaction.state.log.replication.factor': `${brokers}`,
      'archive.range.bytes': prng.pick(['1024', '4096']),
      'archive.gc.interval.ms': '2000',
      'archive.heartbeat.interval.ms': '1000',
      'archive.scrub.interval.ms': prng.pick(['0', '10000']),
      'backup.interval.ms': prng.pick(['0', '2000']),
      'backup.retention.ms': `${POINT_RETENTION_MS}`,
      'backup.restore.pause.ms': '0',
      'deleted.topic.retention.ms': `${UNDO_MS}`,
      'erasure.deadline.ms': `${this.hasDeadline ? DEADLINE_MS : -1}`,
      'log.retention.ms': '-1',
    };
    const store = new SimulatedObjectStore(world);
    store.refusesReplacing = prng.chance(0.5);
    this.stage = new Stage(world, store, settings, 'first', brokers, this.#cipher);
  }

  readonly #cipher = {
    encrypt: (bytes: Uint8Array) => Buffer.concat([Uint8Array.of(this.secrets[0]), bytes]),
    decrypt: (bytes: Uint8Array) => (this.secrets.includes(bytes[0]) ? bytes.slice(1) : undefined),
  };

  serial() {
    return ++this.#serial;
  }

  /** An empty broker whose own retention would delete all restored records. */
  startAnother(store: SimulatedObjectStore) {
    const settings = { ...this.stage.settings, 'log.retention.ms': '1' };
    return new Stage(this.world, store, settings, `other${this.serial()}`, 1, this.#cipher).start();
  }

  /** A restore or an undo may bring back values that were waiting for their erasure. */
  revive(topic: ModelTopic) {
    this.topics.push(structuredClone(topic));
    for (const value of topic.written) this.#neededMs.set(value, this.world.nowMs);
  }

  async check() {
    await compare(this.stage, this.topics);
    if (this.hasDeadline) await this.checkErasure();
  }

  async checkErasure() {
    const { world, stage } = this;
    for (const topic of this.topics) {
      const news = topic.written.filter((value) => !this.#neededMs.has(value));
      for (const value of [...news, ...visible(topic).map((record) => record.value)])
        this.#neededMs.set(value, world.nowMs);
    }
    const { problems, generation } = await stage.backups.status();
    if (problems.some((problem) => /^erasure: the |has left garbage/.test(problem)))
      this.#heldMs = world.nowMs;
    const due = [...this.#neededMs].filter(([, atMs]) => world.nowMs - atMs > DEADLINE_MS);
    if (due.length === 0) return;
    // After the end of a hold, the store needs its share of the deadline. Nothing excuses a disk.
    const isHeld = world.nowMs - this.#heldMs < DEADLINE_MS / 2;
    const objects = [...stage.store.objects].filter(([key]) =>
      key.startsWith(generation) ? !isHeld : this.#heldMs < world.nowMs - 5000,
    );
    const files = stage.cluster.ids.flatMap((id) => [...filesOf(stage, id, '/var')]);
    const erased = new Map(due);
    const found = [...files, ...objects].flatMap(([place, bytes]) =>
      valuesIn(bytes).flatMap((value) => (erased.has(value) ? `${value} in ${place}` : [])),
    );
    expect(found.slice(0, 3).join(), `erased values; status: ${problems.join()}`).toBe('');
    world.count(isHeld ? 'erasure checked on the disks' : 'erasure checked everywhere');
  }
}

export async function compare(stage: Stage, topics: readonly ModelTopic[]) {
  for (const topic of topics) {
    const read = await stage.world.within(
      `a read of ${topic.name}`,
      20_000,
      stage.records(topic.name),
    );
    const records = read.map(({ offset, key, value }) => ({
      offset,
      key: String(key),
      value: value && valuesIn(value)[0],
    }));
    expect(visible({ ...topic, records }), `${topic.name} of ${stage.cluster.name}`).toEqual(
      visible(topic),
    );
  }
}

function* filesOf(stage: Stage, id: number, folder: string): Generator<[string, Uint8Array]> {
  const { disk } = stage.cluster.process(id);
  for (const { name, directory } of disk.list(folder)) {
    const path = `${folder}/${name}`;
    if (directory) yield* filesOf(stage, id, path);
    else yield [`broker ${id}: ${path}`, disk.contents(path)];
  }
}
