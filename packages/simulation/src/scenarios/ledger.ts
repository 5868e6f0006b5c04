/**
 * Tests the framework for coordinators with a toy coordinator that keeps counters in an internal
 * topic. A partition's leader loads its counters from the log, and answers an increment once the
 * new value is committed. Meanwhile, brokers are killed, lose power and freeze.
 *
 * In the log, each counter must rise by exactly one per record, and include all values returned to
 * callers. A read must never return less than an earlier call did.
 */
import { assert, defined } from '@relevo/base/assert';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { StateMemoryBudgets } from '@relevo/base/state-budgets';
import { RelevoError } from '@relevo/client';
import { EMPTY_COORDINATOR_DECISION } from '@relevo/coordination/shard';
import type {
  CallId,
  CoordinatorRecord,
  CoordinatorDecision,
  CoordinatorStateShard,
} from '@relevo/coordination/shard';
import { CoordinatorShardHost } from '@relevo/node/coordinators/shard-host';
import { assertInSimulation } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { runRandomOutage } from '../faults/outages.ts';
import { visitRecordsUntil, repeatUntilStopped, scriptedScenario } from '../workloads/rig.ts';
import type { SimulatedClusterFixture } from '../workloads/rig.ts';
import { simulatedCodecs } from '../world/simulated-codecs.ts';

const TOPIC = '__relevo_ledger';
const PARTITIONS = 3;
const CALLERS = 3 * PARTITIONS;
const COUNTERS = ['a', 'b', 'c'];
/** The name of the counter that holds the sum of all other counters. */
const SUM = 'sum';
/** How long a caller waits for an answer. It is longer than a coordinator waits for its replicas. */
const ANSWER_MS = 6_000;
const CALL_BYTES = 100;

type Asked = { readonly counter: string; readonly add: boolean };

/** The counters stored in one partition. Each change of a counter is written together with the new sum. */
class LedgerShard implements CoordinatorStateShard<Asked, number, never> {
  readonly #counters = new Map<string, number>();

  handle({ counter, add }: Asked, to: CallId): CoordinatorDecision<number, never> {
    const response = this.#valueOf(counter) + (add ? 1 : 0);
    const sum = this.#valueOf(SUM) + 1;
    const records = add ? [recordOf(counter, response), recordOf(SUM, sum)] : [];
    return { records, replies: [{ to, outcome: { response } }], notices: [] };
  }

  replay({ key, value }: CoordinatorRecord): void {
    this.#counters.set(utf8Decode(key), Number(utf8Decode(value ?? new Uint8Array(0))));
  }

  loaded(): CoordinatorDecision<number, never> {
    const { size } = this.#counters;
    const values = [...this.#counters].map(([name, value]) => (name === SUM ? -value : value));
    const difference = values.reduce((sum, value) => sum + value, 0);
    assert(difference === 0, 'a decision is in the log as a whole', { size, difference });
    return EMPTY_COORDINATOR_DECISION;
  }

  abandonCall(): void {}
  tick = (): CoordinatorDecision<number, never> => EMPTY_COORDINATOR_DECISION;
  topicsChanged = (): CoordinatorDecision<number, never> => EMPTY_COORDINATOR_DECISION;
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

export const coordinatorFrameworkScenario: Scenario = scriptedScenario(
  'ledger',
  async ({ world, prng, start }) => {
    const ledgers = new Map<number, CoordinatorShardHost<Asked, number, never>>();
    /** The counter values that calls have returned, keyed by `partition/counter`. */
    const answered = new Map<string, number[]>();
    const rig = await start({
      components: (id, ports, { partitions }) => {
        const deps = {
          ...ports,
          partitions,
          stateBudgets: new StateMemoryBudgets(Infinity),
          expiry: { nowMs: () => ports.clock.wallMs(), pause: () => undefined },
          codecs: simulatedCodecs,
        };
        const ledger = new CoordinatorShardHost(deps, {
          topic: TOPIC,
          newShard: () => new LedgerShard(),
        });
        ledgers.set(id, ledger);
        return [{ name: 'ledger', stop: () => ledger.stop() }];
      },
    });
    const { cluster, client } = rig;
    const { tally } = world;

    /** Calls a random broker. Resolves with undefined if the call is refused or its outcome is unknown. */
    function ask(number: number, asked: Asked): Promise<number | undefined> {
      const id = prng.pick(cluster.ids);
      const ledger = cluster.process(id).alive ? ledgers.get(id) : undefined;
      const answer = new Promise<number | undefined>((resolve) => {
        if (ledger === undefined) resolve(undefined);
        ledger?.call(number, asked, CALL_BYTES, (outcome) =>
          resolve('response' in outcome ? outcome.response : undefined),
        );
      });
      // Time out, because a broker that dies never calls back.
      return Promise.race([answer, world.sleep(ANSWER_MS).then(() => undefined)]);
    }

    /** Increments or reads a random counter of the partition, and checks that the value is not stale. */
    async function call(number: number): Promise<void> {
      const counter = prng.pick(COUNTERS);
      const known = answered.getOrInsert(`${number}/${counter}`, []);
      const add = prng.chance(0.7);
      const atLeast = Math.max(0, ...known);
      const value = await ask(number, { counter, add });
      if (value === undefined) {
        tally.unknown++;
        return world.sleep(5);
      }
      const what = `${counter} of ${TOPIC}-${number}`;
      assertInSimulation(
        value >= atLeast + Number(add),
        `${what} was ${atLeast}, and then ${value}`,
      );
      if (add) {
        assertInSimulation(
          !known.includes(value),
          `the value ${value} of ${what} was given to two callers`,
        );
        known.push(value);
        tally.acknowledged++;
      }
      return world.sleep(prng.integer(0, 20));
    }

    // Let all brokers race to create the topic.
    const topic = { name: TOPIC, partitions: PARTITIONS, replicationFactor: 3, config: new Map() };
    await Promise.all(
      cluster.ids.map((id) => defined(cluster.parts(id), 'a broker').internalTopics.ensure(topic)),
    );
    const callers = Array.from({ length: CALLERS }, (_, at) =>
      repeatUntilStopped(() => call(at % PARTITIONS)),
    );
    for (let round = prng.integer(2, 5); round > 0; round--) {
      await world.sleep(prng.integer(50, 1500));
      await runRandomOutage(cluster, prng, 4_000);
    }
    const before = tally.acknowledged;
    await world.until(
      'counting goes on',
      () => tally.acknowledged > before + 20,
      LIVENESS_TIMEOUT_MS,
    );
    await Promise.all(callers.map((stop) => stop()));
    const logged = await readCounters(rig);
    for (const [key, values] of answered) {
      const [highest, last] = [Math.max(0, ...values), logged.get(key) ?? 0];
      assertInSimulation(highest <= last, `P6: ${key} was ${highest}, but the log ends at ${last}`);
    }
    await refused('a client writes', client.producer().send({ topic: TOPIC, value: 'x' }));
    await refused('a client deletes', client.admin.deleteTopic(TOPIC));
  },
);

/** Reads each counter's final value from the log, and checks that it rose by exactly one per record. */
async function readCounters(rig: SimulatedClusterFixture): Promise<Map<string, number>> {
  const counters = new Map<string, number>();
  for (const { partition, offset: end } of await rig.client.admin.listOffsets({ topic: TOPIC })) {
    if (end === 0) continue;
    const partitions = [{ topic: TOPIC, partition, from: 'earliest' as const }];
    await visitRecordsUntil(rig, { partitions, maxWaitMs: 50 }, ({ offset, key, value }) => {
      const counter = `${partition}/${String(key)}`;
      const next = (counters.get(counter) ?? 0) + 1;
      assertInSimulation(
        Number(value) === next,
        `${counter} is ${String(value)} at offset ${offset}, where ${next} follows`,
      );
      counters.set(counter, next);
      return offset + 1 >= end;
    });
  }
  return counters;
}
