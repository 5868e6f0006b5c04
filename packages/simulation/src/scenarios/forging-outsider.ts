/** Runs the scenario `failover` while an intruder sends forged messages to the nodes' internal services. */
import type { Scenario } from '../cluster/run.ts';
import { startIntruder } from '../workloads/outsider.ts';
import { Prng } from '../world/prng.ts';
import { failoverRun } from './failover.ts';

export const forgingOutsiderRun: Scenario = (seed, options) => {
  const isOpen = new Prng(seed).split('outsider/plan').chance(0.25);
  return failoverRun(seed, {
    ...options,
    ...(isOpen && { secrets: [] }),
    companion: (rig) => startIntruder(rig, { isOpen, topics: 1 }),
  });
};
