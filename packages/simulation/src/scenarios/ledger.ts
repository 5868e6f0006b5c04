/**
 * A coordinator of counters, run by the brokers on an internal topic as those of groups are. Whichever broker
 * leads a partition loads its counters from the log, counts up, and answers when the new value is committed.
 * Brokers are killed, lose power and freeze meanwhile.
 *
 * Each counter's values must follow one another in the log without a gap or a repeat, whoever wrote them, and
 * every value that was answered must be there. A reader must see every value that was answered before.
 */
import { assert } from '@relevo/base/assert';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { RelevoError } from '@relevo/client/errors';
import { NOTHING } from '@relevo/coordination/shard';
import type { CallId, CoordinatorRecord, Decision, Shard } from '@relevo/coordination/shard';
import { ShardHost } from '@relevo/server/coordinators/shard-host';
import type { InternalTopics } from '@relevo/server/coordinators/internal-topics';
import type { RunFigures, RunOptions } from './failover.ts';
import type { Prng } from '../world/prng.ts';
import { simulatedCodecs } from '../world/simulated-codecs.ts';
import { SimulatedCluster } from '../cluster/simulated-cluster.ts';
import { connectClient } from '../workloads/workload.ts';
import { World } from '../world/world.ts';

const TOPIC = '__relevo_ledger';
const PARTITIONS = 3;
const CALLERS = 3 * PARTITIONS;
const COUNTERS = ['a', 'b', 'c'];
/** The sum of the others. */
const SUM = 'sum';
const START_WITHIN_MS = 30_000;
const WITHIN_MS = 60_000;
/** Longer than a coordinator waits for its replicas. */
const ANSWER_MS = 6_000;
const CALL_BYTES = 100;

export async function ledgerRun(
  seed: number | string,
  options: RunOptions = {},
): Promise<RunFigures> {
  const world = new World({
    seed,
    ...(options.onLog === undefined ? {} : { onLog: options.onLog }),
  });
  const run = new LedgerRun(world);
  await world.run(() => run.run());
  return run.figures();
}

type Asked = { readonly counter: string; readonly add: boolean };

/** Counters that are part of one partition. Each change also writes the sum, in the same decision. */
class LedgerShard implements Shard<Asked, number, never> {
  readonly #counters = new Map<string, number>();

  handle({ counter, add }: Asked, to: CallId): Decision<number, never> {
    const response = this.#valueOf(counter) + (add ? 1 : 0);
    const sum = this.#valueOf(SUM) + 1;
    const records = add ? [recordOf(counter, response), recordOf(SUM, sum)] : [];
    return { records, replies: [{ to, outcome: { response } }], notices: [] };
  }

  replay({ key, value }: CoordinatorRecord): void {
    this.#counters.set(utf8Decode(key), Number(utf8Decode(value ?? new Uint8Array(0))));
  }

  loaded(): Decision<number, never> {
    const { size } = this.#counters;
    const values = [...this.#counters].map(([name, value]) => (name === SUM ? -value : value));
    const difference = values.reduce((sum, value) => sum + value, 0);
    assert(difference === 0, 'a decision is in the log as a whole', { size, difference });
    return NOTHING;
  }

  forget(): void {}
  tick = (): Decision<number, never> => NOTHING;
  topicsChanged = (): Decision<number, never> => NOTHING;
  nextDeadlineMs = (): undefined => undefined;

  #valueOf(counter: string): number {
    return this.#counters.get(counter) ?? 0;
  }
}

const recordOf = (key: string, value: number): CoordinatorRecord => ({
  key: utf8Encode(key),
  value: utf8Encode(String(value)),
});

async function refused(what: string, call: Promise<unknown>): Promise<void> {
  try {
    await call;
  } catch (error) {
    if (error instanceof RelevoError && error.code === 'INVALID_TOPIC_EXCEPTION') return;
    throw error;
  }
  throw new Error(`${what} an internal topic was accepted`);
}

class LedgerRun {
  readonly #world: World;
  readonly #cluster: SimulatedCluster;
  readonly #prng: Prng;
  readonly #ledgers = new Map<number, ShardHost<Asked, number, never>>();
  readonly #topics = new Map<number, InternalTopics>();
  /** Answered values, by partition and counter. */
  readonly #answered = new Map<string, number[]>();
  #acknowledged = 0;
  #unknown = 0;
  #faults = 0;
  #ending = false;

  constructor(world: World) {
    this.#world = world;
    this.#prng = world.prng.split('ledger');
    this.#cluster = new SimulatedCluster(world, {
      components: (id, ports, { partitions, internalTopics }) => {
        const deps = { ...ports, partitions, codecs: simulatedCodecs };
        const ledger = new ShardHost(deps, { topic: TOPIC, newShard: () => new LedgerShard() });
        this.#topics.set(id, internalTopics);
        this.#ledgers.set(id, ledger);
        return [{ name: 'ledger', stop: () => ledger.stop() }];
      },
    });
  }

  async run(): Promise<void> {
    const world = this.#world;
    this.#cluster.bootAll();
    await this.#allServe(START_WITHIN_MS);
    const client = await connectClient(world, 'client', this.#cluster.addresses);
    await this.#createTopic();
    const callers = Array.from({ length: CALLERS }, (_, at) => this.#call(at % PARTITIONS));
    for (let round = this.#prng.integer(2, 5); round > 0; round--) await this.#disturb();
    await this.#allServe(WITHIN_MS);
    const before = this.#acknowledged;
    await world.until('counting goes on', () => this.#acknowledged > before + 20, WITHIN_MS);
    this.#ending = true;
    await Promise.all(callers);
    for (let number = 0; number < PARTITIONS; number++) await this.#check(number);
    await refused('a client writes', client.producer().send({ topic: TOPIC, value: 'x' }));
    await refused('a client deletes', client.admin.deleteTopic(TOPIC));
    await client.close();
  }

  /** All brokers create the topic at the same time. */
  async #createTopic(): Promise<void> {
    const topic = { name: TOPIC, partitions: PARTITIONS, replicationFactor: 3, config: new Map() };
    await Promise.all([...this.#topics.values()].map((each) => each.ensure(topic)));
  }

  figures(): RunFigures {
    const { trace, prng, nowMs } = this.#world;
    return {
      ...{ acknowledged: this.#acknowledged, unknown: this.#unknown, failed: 0 },
      ...{ failoverMs: [], wholeMs: [], elections: this.#faults },
      events: trace.events,
      virtualMs: nowMs,
      fingerprint: `${trace.hash}-${prng.recorder.last}`,
    };
  }

  /** Counts up, or reads, at whichever broker serves the partition. */
  async #call(number: number): Promise<void> {
    while (!this.#ending) {
      const counter = this.#prng.pick(COUNTERS);
      const key = `${number}/${counter}`;
      const known = this.#answered.get(key) ?? [];
      this.#answered.set(key, known);
      const add = this.#prng.chance(0.7);
      const atLeast = Math.max(0, ...known);
      const value = await this.#ask(number, { counter, add });
      if (value === undefined) {
        this.#unknown++;
        await this.#world.sleep(5);
        continue;
      }
      if (value < atLeast + (add ? 1 : 0)) {
        throw new Error(`${TOPIC}-${number}: ${counter} was ${atLeast}, and then ${value}`);
      }
      if (add) {
        this.#acknowledged++;
        known.push(value);
      }
      await this.#world.sleep(this.#prng.integer(0, 20));
    }
  }

  /** Undefined: refused, or nobody knows. */
  #ask(number: number, asked: Asked): Promise<number | undefined> {
    const id = this.#prng.pick(this.#cluster.ids);
    const ledger = this.#cluster.process(id).alive ? this.#ledgers.get(id) : undefined;
    const answer = new Promise<number | undefined>((resolve) => {
      if (ledger === undefined) resolve(undefined);
      ledger?.call(number, asked, CALL_BYTES, (outcome) =>
        resolve('response' in outcome ? outcome.response : undefined),
      );
    });
    // A broker that dies answers nothing.
    return Promise.race([answer, this.#world.sleep(ANSWER_MS).then(() => undefined)]);
  }

  async #disturb(): Promise<void> {
    await this.#world.sleep(this.#prng.integer(50, 1500));
    const id = this.#prng.pick(this.#cluster.ids);
    const process = this.#cluster.process(id);
    this.#faults++;
    const fault = this.#prng.pick(['kill', 'power', 'freeze', 'stop'] as const);
    this.#world.note('fault', 'ledger', `${fault} of broker ${id}`);
    if (fault === 'freeze') {
      process.pause();
      await this.#world.sleep(this.#prng.integer(100, 4000));
      process.resume();
    } else {
      if (fault === 'stop') await this.#cluster.stop(id);
      else await process.kill({ unsynced: fault === 'power' ? 'lose' : 'keep' });
      await this.#world.sleep(this.#prng.integer(0, 3000));
      this.#cluster.boot(id);
    }
    await this.#allServe(WITHIN_MS);
  }

  async #allServe(withinMs: number): Promise<void> {
    const serves = (id: number): boolean => {
      const node = this.#cluster.process(id).alive ? this.#cluster.node(id) : undefined;
      return node !== undefined && node.unready() === undefined;
    };
    await this.#world.until('all brokers serve', () => this.#cluster.ids.every(serves), withinMs);
  }

  /** What the log holds, as the broker that leads the partition gives it out. */
  async #check(number: number): Promise<void> {
    const client = await connectClient(this.#world, `reader-${number}`, this.#cluster.addresses);
    const ends = await client.admin.listOffsets({ topic: TOPIC });
    const end = ends.find(({ partition }) => partition === number)?.offset ?? 0;
    const counters = new Map<string, number>();
    if (end > 0) {
      const consumer = client.consumer({ topics: [TOPIC], from: 'earliest', maxWaitMs: 50 });
      for await (const { partition, offset, key, value } of consumer) {
        if (partition !== number) continue;
        const counter = String(key);
        const next = (counters.get(counter) ?? 0) + 1;
        if (Number(value) !== next) {
          const what = `${TOPIC}-${number} has ${String(value)} of ${counter} at offset ${offset}`;
          throw new Error(`${what}, where ${next} follows`);
        }
        counters.set(counter, next);
        if (offset + 1 >= end) break;
      }
      await consumer.close();
    }
    await client.close();
    for (const counter of COUNTERS) {
      const answered = this.#answered.get(`${number}/${counter}`) ?? [];
      const highest = counters.get(counter) ?? 0;
      const lost = answered.find((value) => value > highest);
      if (lost !== undefined) {
        throw new Error(
          `${TOPIC}-${number}: ${counter} was ${lost}, the log ends at ${highest} (P6)`,
        );
      }
      if (new Set(answered).size < answered.length) {
        throw new Error(`${TOPIC}-${number}: a value of ${counter} was given to two callers`);
      }
    }
  }
}
