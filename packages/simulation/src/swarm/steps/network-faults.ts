/** The network faults of randomized runs: blocked links, delays and broken connections. */
import { peerAuthRpcPathOf } from '@relevo/node/security/peer-auth-routes';
import { ControllerService } from '@relevo/rpc/gen/cluster/controller';
import type { NetworkLinkProfile } from '../../world/simulated-connection.ts';
import type { NetworkFault } from '../swarm-plan.ts';
import { skipFaultIfResourceLocked } from './step-context.ts';
import type { SwarmStepAction, SwarmStepContext } from './step-context.ts';

/** TCP sends a lost packet again within this time. */
const RETRANSMISSION_MS = 200;
/** The fault `stalledMetadata` lasts for its planned duration plus this time. */
const STALL_MS = 1_500;

export const NETWORK_FAULT_ACTIONS: Readonly<Record<NetworkFault, SwarmStepAction>> = {
  isolate: (context) =>
    partitionNetwork(context, [context.cluster.hostOf(context.id)], hostsToCutOff(context)),
  partition: (context) => {
    const { cluster, id, prng } = context;
    const side = cluster.members
      .filter((each) => each === id || prng.chance(0.3))
      .map((each) => cluster.hostOf(each));
    // Leave some hosts out of both sides of the network partition. They still reach everyone.
    return partitionNetwork(
      context,
      side,
      hostsToCutOff(context).filter((host) => !side.includes(host) && prng.chance(0.8)),
    );
  },
  oneWay: async (context) => {
    const end = cutOneWay(context, hostsToCutOff(context));
    await context.wait();
    end();
  },
  permanentOneWay: async (context) => {
    const { cuts, cluster, id, prng, wait } = context;
    if (cuts.endPermanent !== undefined) return 'skipped';
    const others = cluster.members
      .filter((each) => each !== id)
      .map((each) => cluster.hostOf(each));
    cuts.endPermanent = cutOneWay(context, prng.chance(0.5) ? others : [prng.pick(others)]);
    return wait();
  },
  clog: degrade(({ prng }) => ({
    meanMs: prng.between(10, 100),
    bytesPerMs: prng.pick([100, 5_000]),
  })),
  packetLoss: degrade(({ prng }) => ({
    tailChance: prng.between(0, 0.3),
    tailMs: RETRANSMISSION_MS,
    breakChance: prng.pick([0, 0.02]),
  })),
  // Brokers that are not controllers get no metadata, but their heartbeats are answered.
  stalledMetadata: skipFaultIfResourceLocked(
    'links',
    'cluster',
    async ({ world, cluster, plan, wait }) => {
      const followers = cluster.members.filter((id) => !cluster.voters.includes(id));
      if (followers.length === 0) return 'skipped';
      const hiccups = {
        path: peerAuthRpcPathOf(ControllerService.followMetadata.path),
        chance: 1,
        maxMs: 20_000,
      };
      world.network.setProfile({ ...plan.network, hiccups });
      // Break the existing connections, because the extra delays apply only to new ones.
      for (const id of followers)
        for (const voter of cluster.voters)
          world.network.breakConnections(cluster.hostOf(id), cluster.hostOf(voter));
      await world.sleep(STALL_MS).then(wait);
      return world.network.setProfile(plan.network);
    },
  ),
  brokenConnections: (context) => {
    for (const host of hostsToCutOff(context))
      context.world.network.breakConnections(context.cluster.hostOf(context.id), host);
    return Promise.resolve();
  },
};

/** The hosts to cut node `id` off from: all other nodes, and half of the time the clients too. */
export function hostsToCutOff({ world, cluster, id, prng }: SwarmStepContext): string[] {
  const hosts = prng.chance(0.5) ? cluster.hosts : world.processes.map(({ name }) => name);
  return hosts.filter((host) => host !== cluster.hostOf(id));
}

export async function partitionNetwork(
  { cuts, wait }: SwarmStepContext,
  one: string[],
  other: string[],
): Promise<void> {
  const ends = [cuts.block(one, other), cuts.block(other, one)];
  await wait();
  for (const end of ends) end();
}

function cutOneWay({ cuts, cluster, id, prng }: SwarmStepContext, others: string[]): () => void {
  return prng.chance(0.5)
    ? cuts.block([cluster.hostOf(id)], others)
    : cuts.block(others, [cluster.hostOf(id)]);
}

function degrade(
  draw: (context: SwarmStepContext) => Partial<NetworkLinkProfile>,
): SwarmStepAction {
  return skipFaultIfResourceLocked('links', 'cluster', async (context) => {
    const { world, plan, wait } = context;
    world.network.setProfile({ ...plan.network, ...draw(context) });
    await wait();
    world.network.setProfile(plan.network);
  });
}
