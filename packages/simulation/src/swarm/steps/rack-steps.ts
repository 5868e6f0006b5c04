/** Faults of a whole rack, and changes of the settings for racks. */
import { drawPreferredRacks } from '../draw-plan.ts';
import {
  LOWEST_MIN_INSYNC_RACKS,
  SIMULATED_RACK_NAMES,
  isDecommissionStep,
  simulatedRackOfNode,
} from '../swarm-plan.ts';
import type { RackFaultStepKind } from '../swarm-plan.ts';
import { hostsToCutOff, partitionNetwork } from './network-faults.ts';
import { SWARM_ADMIN_TIMEOUT_OPTIONS, skipStepOnRelevoError } from './operations.ts';
import { crashAndRestart } from './process-faults.ts';
import { skipFaultIfResourceLocked } from './step-context.ts';
import type { SwarmStepAction, SwarmStepContext } from './step-context.ts';

export const RACK_FAULT_ACTIONS: Readonly<Record<RackFaultStepKind, SwarmStepAction>> = {
  cutRack: (context) => {
    const inside = nodesInRack(context).map((each) => context.cluster.hostOf(each));
    const outside = hostsToCutOff(context).filter((host) => !inside.includes(host));
    return partitionNetwork(context, inside, outside);
  },
  loseRack: skipFaultIfResourceLocked('rack', 'cluster', async (context) => {
    const { cluster, plan, prng } = context;
    // A decommission may put two of the three voters in this rack. Losing both would end the
    // quorum.
    if (plan.steps.some(({ kind }) => isDecommissionStep(kind))) return 'skipped';
    const silent = prng.chance(0.5);
    const losses = nodesInRack(context).map((id) => {
      cluster.damage.add(id);
      const wait = (): Promise<void> => context.wait().then(() => cluster.wipe(id));
      return crashAndRestart({ cluster, id, wait }, { unsynced: 'lose', silent });
    });
    await Promise.all(losses);
    return;
  }),
  alterRackSettings: skipStepOnRelevoError(async ({ client: { admin }, topics, prng, wait }) => {
    const set = { 'leader.preferred.racks': drawPreferredRacks(prng) };
    if (topics.live.length === 0 || prng.chance(0.3))
      return admin.alterBrokerSettings({ set, ...SWARM_ADMIN_TIMEOUT_OPTIONS });
    const { name: topic } = prng.pick(topics.live);
    await admin.alterTopicConfig({ topic, set, ...SWARM_ADMIN_TIMEOUT_OPTIONS });
    await admin.alterTopicConfig({
      topic,
      set: { 'min.insync.racks': SIMULATED_RACK_NAMES.length },
      ...SWARM_ADMIN_TIMEOUT_OPTIONS,
    });
    await wait();
    return admin.alterTopicConfig({
      topic,
      set: { 'min.insync.racks': LOWEST_MIN_INSYNC_RACKS },
      ...SWARM_ADMIN_TIMEOUT_OPTIONS,
    });
  }),
};

const nodesInRack = ({ cluster, id }: SwarmStepContext): number[] =>
  cluster.members.filter((other) => simulatedRackOfNode(other) === simulatedRackOfNode(id));
