/** The context that the faults, admin operations and workloads of a random run are given. */
import type { SimulatedClusterFixture } from '../../workloads/rig.ts';
import type { TopicsWorkload } from '../../workloads/topics.ts';
import type { Prng } from '../../world/prng.ts';
import type { SwarmCluster } from '../swarm-cluster.ts';
import type { SwarmPlan } from '../swarm-plan.ts';
import type { NetworkCuts } from './cuts.ts';

export interface SwarmContext extends SimulatedClusterFixture {
  readonly plan: SwarmPlan;
  readonly cluster: SwarmCluster;
  readonly topics: TopicsWorkload;
  readonly cuts: NetworkCuts;
  /** Functions that each apply a fault to a client of one workload, and resolve when it is over. */
  readonly clientFaults: ((prng: Prng) => Promise<void>)[];
  /** The names of the resources that running faults have locked, so that no two change the same one. */
  readonly claimed: Set<string>;
}

export interface SwarmStepContext extends SwarmContext {
  /** The node to hit. */
  readonly id: number;
  readonly prng: Prng;
  /** Resolves after the duration of the step. */
  readonly wait: () => Promise<void>;
}

/** Resolves when the step is over. `skipped`: it was not possible at this moment. */
export type SwarmStepAction = (context: SwarmStepContext) => Promise<'skipped' | void>;

/** Wraps a fault so that it locks the resource `what` while it runs. If that is already locked, it is skipped. */
export const skipFaultIfResourceLocked =
  (what: string, scope: 'node' | 'cluster', action: SwarmStepAction): SwarmStepAction =>
  async (context) => {
    const key = scope === 'node' ? `${what} ${context.id}` : what;
    if (context.claimed.has(key)) return 'skipped';
    context.claimed.add(key);
    return action(context).finally(() => context.claimed.delete(key));
  };
