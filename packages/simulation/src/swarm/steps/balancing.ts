/** An operator starts a rebalance, or decommissions a broker. The balancer does the rest. */
import { brokerId } from '@relevo/base/ids';
import type { BalancerStepKind } from '../swarm-plan.ts';
import {
  SWARM_ADMIN_TIMEOUT_OPTIONS,
  bootSpareBroker,
  skipStepOnRelevoError,
} from './operations.ts';
import { PROCESS_FAULT_ACTIONS } from './process-faults.ts';
import type { SwarmStepAction, SwarmStepContext, SwarmContext } from './step-context.ts';

const ATTEMPTS = 3;
const LOOK_MS = 250;
const SPARE_LATE_MS = 2_000;
/** Long enough for the automatic balancer to start, which it does 5 s after a broker last joined or left. */
const CALM_MS = 6_000;

export const SWARM_BALANCER_STEP_ACTIONS: Readonly<Record<BalancerStepKind, SwarmStepAction>> = {
  rebalance: skipStepOnRelevoError(async ({ client }) => {
    await client.admin.moves.rebalance({ execute: true, ...SWARM_ADMIN_TIMEOUT_OPTIONS });
  }),
  decommission: (context) => decommission(context),
  decommissionDead: (context) =>
    decommission(context, async (id) => {
      const { cluster, prng } = context;
      const silent = prng.chance(0.5);
      cluster.damage.add(id);
      cluster.absent.add(id);
      cluster.dead.add(id);
      // Sometimes cut the power of all nodes too. A partition may then wait for the dead broker,
      // because its other replicas might have lost records.
      const others = prng.chance(0.5) ? PROCESS_FAULT_ACTIONS.powerCutAll(context) : undefined;
      await Promise.all([cluster.process(id).kill({ unsynced: 'lose', silent }), others]);
      noteRequests(context, id);
    }),
};

/** Replaces a broker with the spare node. That can take the whole run, so it blocks later membership changes. */
async function decommission(
  context: SwarmStepContext,
  destroy?: (id: number) => Promise<void>,
): Promise<'skipped' | void> {
  const { world, cluster, client, plan, claimed, id } = context;
  for (let left = ATTEMPTS; left > 0 && claimed.has('members'); left--)
    await world.sleep(2 * LOOK_MS);
  if (claimed.has('members') || id >= plan.brokers) return 'skipped';
  // Skip if destroying this broker would exceed the run's limit of damaged nodes.
  if (destroy && cluster.damage.pickNode(id, plan.damagedMax) !== id) return 'skipped';
  claimed.add('members');
  await destroy?.(id);
  // Sometimes add the replacement node late, when the old one has already left the quorum.
  const added = world.sleep(context.prng.pick([0, 0, SPARE_LATE_MS])).then(() => addSpare(context));
  if (context.prng.chance(0.7)) await added;
  const begin = skipStepOnRelevoError(async () => {
    await client.admin.brokers.decommission(id, SWARM_ADMIN_TIMEOUT_OPTIONS);
  });
  for (let left = ATTEMPTS; left > 0; left--) {
    if ((await begin(context)) !== 'skipped') return added;
    await Promise.all([added, world.sleep(LOOK_MS)]);
  }
  // A refused decommission cannot succeed later while some nodes run an older version, or while the
  // quorum needs this voter. The broker then stays in the cluster, so restart it if it is down.
  const isHopeless =
    cluster.outdated.size > 0 || (cluster.voters.includes(id) && cluster.voters.length < 3);
  if (isHopeless) cluster.revive(id);
  return 'skipped';
}

/** Starts the extra node as a broker. Upgrade runs first reload its settings, which may now make it a controller. */
async function addSpare(context: SwarmStepContext): Promise<void> {
  const { cluster, plan } = context;
  if (plan.steps.some(({ kind }) => kind === 'rollingUpgrade')) {
    cluster.reconfigure(cluster.spareBroker);
    await cluster.keepDown(cluster.spareBroker, () => cluster.terminate(cluster.spareBroker));
  }
  await bootSpareBroker(context);
}

/** Adds the dead broker `id` to `cluster.requested` when a partition logs that it waits for an absent replica. */
function noteRequests({ world, cluster }: SwarmContext, id: number): void {
  world.logListeners.add(({ event }) => {
    if (event.endsWith('an eligible leader is away') && cluster.image.brokers.has(brokerId(id)))
      cluster.requested.add(id);
  });
}

/** Lets the automatic balancer finish, and turns it off, so that no replica moves during the final checks. */
export async function finishAndDisableBalancer(swarm: SwarmContext): Promise<void> {
  const { world, cluster, client, plan } = swarm;
  if (plan.settings['balancer.mode'] !== 'auto' || cluster.outdated.size > 0) return;
  await world.sleep(CALM_MS);
  await cluster.untilFullyHealthy();
  await client.admin.alterBrokerSettings({ set: { 'balancer.mode': 'off' } });
  await cluster.untilFullyHealthy();
  world.count('balancer: auto');
}
