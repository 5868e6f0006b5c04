/**
 * An overloaded machine: every node stalls again and again, for hundreds of milliseconds or for
 * seconds, and runs only briefly in between. Records must keep reaching a consumer. The checks of
 * `failover` apply too.
 */
import { assertInSimulation } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import type { SimulatedClusterFixture } from '../workloads/rig.ts';
import { DEFAULT_WORKLOAD_TOPIC } from '../workloads/workload.ts';
import { Prng } from '../world/prng.ts';
import type { SimulatedProcess } from '../world/simulated-process.ts';
import type { SimulationWorld } from '../world/simulation-world.ts';
import { drawFailoverScenarioPlan } from './failover-plan.ts';
import { leaderFailoverScenario } from './failover.ts';

const OVERLOAD_MS = 120_000;
const PARTITIONS = 3;
/** The longest time that a partition may go without a new record, as a multiple of the longest node stall. */
const GAP_STALLS_MAX = 10;

export const overloadScenario: Scenario = (seed, options) => {
  const drawn = drawFailoverScenarioPlan(new Prng(seed).split('plan'));
  const load = { partitions: PARTITIONS, producers: 1, sendEveryMs: 20, valueBytesMax: 20 };
  return leaderFailoverScenario(seed, {
    ...options,
    plan: { ...drawn, ...load, deliveryTimeoutMs: 2 * OVERLOAD_MS, rounds: [] },
    companion: async (rig) => {
      const stallMaxMs = rig.world.prng.split('overload').pick([1_000, 2_000, 3_000]);
      const gapMs = await longestGapMs(rig, stallMaxMs);
      rig.world.count('longest time without a record, ms', gapMs);
      assertInSimulation(
        gapMs <= GAP_STALLS_MAX * stallMaxMs,
        `a partition delivered no record for ${gapMs} ms`,
      );
    },
  });
};

/** Stalls a process again and again, until `forMs` have passed. */
export async function stallProcessRepeatedly(
  world: SimulationWorld,
  process: SimulatedProcess,
  { forMs, stallMaxMs }: { readonly forMs: number; readonly stallMaxMs: number },
): Promise<void> {
  const prng = world.prng.split(`stalls/${process.name}`);
  const endMs = world.nowMs + forMs;
  while (world.nowMs < endMs) {
    process.pause();
    await world.sleep(prng.between(100, prng.chance(0.3) ? stallMaxMs : stallMaxMs / 3));
    process.resume();
    await world.sleep(prng.between(5, 100));
  }
}

/** Makes a process wait up to `waitMaxMs` for the CPU before nearly every step, until `forMs` have passed. */
export async function starveOfCpu(
  world: SimulationWorld,
  process: SimulatedProcess,
  { forMs, waitMaxMs }: { readonly forMs: number; readonly waitMaxMs: number },
): Promise<void> {
  const prng = world.prng.split(`starvation/${process.name}`);
  const endMs = world.nowMs + forMs;
  while (world.nowMs < endMs) {
    process.pause();
    await world.sleep(prng.between(waitMaxMs / 2, waitMaxMs));
    process.resume();
    await world.sleep(0.01);
  }
}

async function longestGapMs(
  { world, cluster, client }: SimulatedClusterFixture,
  stallMaxMs: number,
): Promise<number> {
  const lastMs = Array.from({ length: PARTITIONS }, () => world.nowMs);
  let gapMs = 0;
  const measure = (): void => void (gapMs = Math.max(gapMs, world.nowMs - Math.min(...lastMs)));
  const consumer = client.consumer({ topics: [DEFAULT_WORKLOAD_TOPIC], from: 'earliest' });
  const reading = (async (): Promise<void> => {
    for await (const { partition } of consumer) {
      measure();
      lastMs[partition] = world.nowMs;
    }
  })();
  await world.sleep(1_000);
  const stalls = { forMs: OVERLOAD_MS, stallMaxMs };
  await Promise.all(
    cluster.ids.map((id) => stallProcessRepeatedly(world, cluster.process(id), stalls)),
  );
  measure();
  await consumer.close();
  await reading;
  return Math.round(gapMs);
}
