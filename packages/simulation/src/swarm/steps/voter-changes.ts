/** An operator adds and removes controllers, as `deploy/README.md` describes it. */
import { RelevoError } from '@relevo/client';
import type { VoterChangeStepKind } from '../swarm-plan.ts';
import { untilNodeServes, skipStepOnRelevoError, restartEachNode } from './operations.ts';
import { skipFaultIfResourceLocked } from './step-context.ts';
import type { SwarmStepAction, SwarmStepContext } from './step-context.ts';

/** The fewest voters that a run keeps, so that the quorum survives one damaged disk. */
const VOTERS_MIN = 3;
const ATTEMPTS = 5;
/** How long the run waits for `addVoter`, which a network cut may block. Retries then go on in the background. */
const ADD_WITHIN_MS = 60_000;
/** Errors of `addVoter` to ignore: the node is already a voter, or the cluster is too old to need this call. */
const NOTHING_TO_ADD = ['DUPLICATE_VOTER', 'UNSUPPORTED_VERSION'];
const PAUSE_MS = 500;
const CALL = { timeoutMs: 3_000 };

export const VOTER_CHANGE_ACTIONS: Readonly<Record<VoterChangeStepKind, SwarmStepAction>> = {
  addVoter: skipFaultIfResourceLocked('members', 'cluster', addVoter),
  removeVoter: skipFaultIfResourceLocked('members', 'cluster', removeVoter),
};

/** Adds a voter to the settings, and restarts the nodes in random order. It may be elected before all know of it. */
async function addVoter(context: SwarmStepContext): Promise<'skipped' | void> {
  const { cluster, plan, prng } = context;
  const ids = Array.from({ length: plan.nodes }, (_, id) => id);
  const others = [...ids, cluster.spareVoter].filter((id) => !cluster.voters.includes(id));
  if (others.length === 0) return 'skipped';
  const added = prng.pick(others);
  cluster.voters = [...cluster.voters, added];
  cluster.reconfigure(added);
  cluster.absent.delete(added);
  await restartEachNode(context, (id) => cluster.reconfigure(id), prng.shuffled(cluster.members));
  await giveVote(context, added);
}

const giveVote = (context: SwarmStepContext, id: number): Promise<void> =>
  new Promise((resolve) => {
    void addUntilConfirmed(context, id).then(resolve);
    void context.world.sleep(ADD_WITHIN_MS).then(resolve);
  });

/** Retries `addVoter` until the node votes. The settings alone do not bring back a voter that was removed. */
async function addUntilConfirmed(context: SwarmStepContext, id: number): Promise<void> {
  const { client, cluster, world } = context;
  const add = skipStepOnRelevoError(async () => {
    // Call this even if the node is a voter: an earlier, timed-out removal could still take effect.
    await client.admin.addVoter(id, CALL).catch((error: unknown) => {
      if (!(error instanceof RelevoError) || !NOTHING_TO_ADD.includes(error.code)) throw error;
    });
    const { voters } = await client.admin.describeCluster(CALL);
    return voters.some((voter) => voter.id === id && voter.silentForMs >= 0)
      ? undefined
      : 'skipped';
  });
  while (cluster.voters.includes(id) && (await add(context)) === 'skipped')
    await world.sleep(PAUSE_MS);
}

/** Removes a voter, after adding another if too few would remain. A failed removal is rolled back. */
async function removeVoter(context: SwarmStepContext): Promise<'skipped' | void> {
  const { cluster, plan, client, prng } = context;
  if (cluster.voters.length <= VOTERS_MIN) await addVoter(context);
  const before = cluster.voters;
  const areAllVoters: SwarmStepAction = () =>
    Promise.resolve(cluster.monitor.quorum.voters.length === before.length ? undefined : 'skipped');
  if (before.length <= VOTERS_MIN || !(await succeeds(context, areAllVoters))) return 'skipped';
  const removed = before.includes(context.id) ? context.id : prng.pick(before);
  const change = async (voters: readonly number[]): Promise<void> => {
    await cluster.keepDown(removed, async () => {
      await cluster.terminate(removed);
      cluster.voters = voters;
      if (voters.includes(removed) || removed < plan.brokers) {
        cluster.absent.delete(removed);
        cluster.reconfigure(removed);
      } else cluster.absent.add(removed);
    });
    await untilNodeServes(context, removed);
  };
  const after = before.filter((id) => id !== removed);
  const remove: SwarmStepAction = () => client.admin.removeVoter(removed, CALL);
  // In this variant, the removed voter keeps running as an observer, and no settings change.
  if (removed < plan.brokers && prng.chance(0.5)) {
    cluster.voters = after;
    if (await succeeds(context, remove)) return;
    cluster.voters = before;
  } else {
    await change(after);
    if (await succeeds(context, remove))
      return restartEachNode(context, (id) => cluster.reconfigure(id));
    await change(before);
  }
  await giveVote(context, removed);
  return 'skipped';
}

async function succeeds(context: SwarmStepContext, action: SwarmStepAction): Promise<boolean> {
  for (let left = ATTEMPTS; left > 0; left--) {
    if ((await skipStepOnRelevoError(action)(context)) !== 'skipped') return true;
    await context.world.sleep(PAUSE_MS);
  }
  return false;
}
