/** Crashes, pauses and wrong clocks. */
import type { KillOptions } from '../../world/simulated-process.ts';
import type { ProcessFault } from '../swarm-plan.ts';
import { exclusive } from './step-context.ts';
import type { Action, StepContext } from './step-context.ts';

/** Ten session timeouts. */
const LONG_PAUSE_MS = 10_000;

export const PROCESS_ACTIONS: Readonly<Record<ProcessFault, Action>> = {
  kill: (context) => crash(context, { unsynced: 'keep' }),
  powerCut: (context) => crash(context, { unsynced: 'lose' }),
  silentPowerCut: (context) => crash(context, { unsynced: 'lose', silent: true }),
  powerCutAll: async (context) => {
    const { world, nodes, prng } = context;
    const wait = (): Promise<void> => context.wait().then(() => world.sleep(prng.exponential(100)));
    await Promise.all(
      nodes.members.map((id) => crash({ ...context, id, wait }, { unsynced: 'lose' })),
    );
  },
  pause: exclusive('pause', 'node', async ({ world, nodes, id, prng, wait }) => {
    const process = nodes.cluster.process(id);
    process.pause();
    await (prng.chance(0.03) ? world.sleep(LONG_PAUSE_MS) : wait());
    process.resume();
    // It has not heard yet what happened meanwhile.
    if (process.alive) nodes.monitor.partitions.probe(id);
  }),
  slowCpu: exclusive('cpu', 'node', async ({ nodes, id, prng, wait }) => {
    const process = nodes.cluster.process(id);
    process.cpuNsPerByte = prng.pick([1_000, 20_000]);
    await wait();
    process.cpuNsPerByte = 0;
  }),
  clockJump: exclusive('clock', 'cluster', async ({ nodes, plan, id, prng, wait }) => {
    const { clock } = nodes.cluster.process(id);
    const byMs = prng.pick([-1, 1]) * plan.clockJumpMs;
    clock.wallOffsetMs += byMs;
    await wait();
    clock.wallOffsetMs -= byMs;
  }),
  clientFault: exclusive('clients', 'cluster', async ({ clientFaults, prng }) =>
    clientFaults.length === 0 ? 'skipped' : prng.pick(clientFaults)(prng),
  ),
};

/** Kills the node, and starts it again after `wait`. */
export function crash(
  { nodes, id, wait }: Pick<StepContext, 'nodes' | 'id' | 'wait'>,
  how: KillOptions,
): Promise<void> {
  return nodes.keepDown(id, () => nodes.cluster.process(id).kill(how).then(wait));
}
