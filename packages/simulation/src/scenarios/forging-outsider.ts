/** Runs the scenario `failover` while an intruder sends forged messages to the nodes' internal services. */
import type { Scenario } from '../cluster/run.ts';
import { startIntruder } from '../workloads/outsider.ts';
import { Prng } from '../world/prng.ts';
import { leaderFailoverScenario } from './failover.ts';

export const forgingIntruderScenario: Scenario = (seed, options) => {
  const isOpen = new Prng(seed).split('outsider/plan').chance(0.25);
  return leaderFailoverScenario(seed, {
    ...options,
    ...(isOpen && { secrets: [] }),
    companion: (rig) => startIntruder(rig, { isOpen, topics: 1 }),
  });
};
