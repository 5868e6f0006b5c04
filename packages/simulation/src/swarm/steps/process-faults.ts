/** Crashes, pauses and wrong clocks. */
import type { PartitionImage } from '@relevo/controller/parts/partitions';
import type { KillOptions } from '../../world/simulated-process.ts';
import { UNCLEAN_ELECTION_TOPIC } from '../lossy.ts';
import type { ProcessFault } from '../swarm-plan.ts';
import { skipFaultIfResourceLocked } from './step-context.ts';
import type { SwarmStepAction, SwarmStepContext } from './step-context.ts';

/** The length of a rare long pause: ten broker session timeouts. */
const LONG_PAUSE_MS = 10_000;
const ELECTION_MS = 3_000;

export const PROCESS_FAULT_ACTIONS: Readonly<
  Record<ProcessFault | 'uncleanElection', SwarmStepAction>
> = {
  kill: (context) => crashAndRestart(context, { unsynced: 'keep' }),
  powerCut: (context) => crashAndRestart(context, { unsynced: 'lose' }),
  silentPowerCut: (context) => crashAndRestart(context, { unsynced: 'lose', silent: true }),
  powerCutAll: async (context) => {
    const { world, cluster, prng } = context;
    const wait = (): Promise<void> => context.wait().then(() => world.sleep(prng.exponential(100)));
    await Promise.all(
      cluster.members.map((id) => crashAndRestart({ ...context, id, wait }, { unsynced: 'lose' })),
    );
  },
  pause: skipFaultIfResourceLocked('pause', 'node', async ({ world, cluster, id, prng, wait }) => {
    const process = cluster.process(id);
    process.pause();
    await (prng.chance(0.03) ? world.sleep(LONG_PAUSE_MS) : wait());
    process.resume();
    // Query the broker at once, before it learns what happened during its pause.
    if (process.alive) cluster.monitor.partitions.probe(id);
  }),
  slowCpu: skipFaultIfResourceLocked('cpu', 'node', async ({ cluster, id, prng, wait }) => {
    const process = cluster.process(id);
    process.cpuNsPerByte = prng.pick([1_000, 20_000]);
    await wait();
    process.cpuNsPerByte = 0;
  }),
  clockJump: skipFaultIfResourceLocked(
    'clock',
    'cluster',
    async ({ cluster, plan, id, prng, wait }) => {
      const { clock } = cluster.process(id);
      const byMs = prng.pick([-1, 1]) * plan.clockJumpMs;
      clock.wallOffsetMs += byMs;
      await wait();
      clock.wallOffsetMs -= byMs;
    },
  ),
  uncleanElection: skipFaultIfResourceLocked('unclean', 'cluster', uncleanElection),
  clientFault: skipFaultIfResourceLocked('clients', 'cluster', async ({ clientFaults, prng }) =>
    clientFaults.length === 0 ? 'skipped' : prng.pick(clientFaults)(prng),
  ),
};

/** Provokes an unclean election: kills the followers until they leave the ISR, restarts them, and kills the leader. */
async function uncleanElection(context: SwarmStepContext): Promise<'skipped' | void> {
  const { world, cluster, prng } = context;
  const state = (): PartitionImage | undefined => cluster.partitions(UNCLEAN_ELECTION_TOPIC)[0];
  const { leader = -1, replicas = [] } = state() ?? {};
  if (leader < 0) return 'skipped';
  // Wait for a condition, but go on after a timeout: concurrent faults may keep it from coming
  // true.
  const hopeFor = (holds: () => boolean): Promise<void> =>
    world
      .until('', holds, ELECTION_MS)
      .catch(() => undefined)
      .then(() => world.sleep(prng.exponential(150)));
  const down = (id: number, wait: () => Promise<void>): Promise<void> =>
    crashAndRestart({ cluster, id, wait }, { unsynced: prng.pick(['keep', 'lose']) });
  const followers = replicas.filter((id) => id !== leader);
  await Promise.all(
    followers.map((id) => down(id, () => hopeFor(() => state()?.isr.length === 1))),
  );
  await down(leader, () => hopeFor(() => followers.some((id) => id === state()?.leader)));
}

/** Kills the node, and starts it again after `wait`. */
export function crashAndRestart(
  { cluster, id, wait }: Pick<SwarmStepContext, 'cluster' | 'id' | 'wait'>,
  how: KillOptions,
): Promise<void> {
  return cluster.keepDown(id, () => cluster.process(id).kill(how).then(wait));
}
