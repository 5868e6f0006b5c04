/**
 * Drills are short scripts. Each builds one situation in which another system has failed, and which random faults
 * rarely reach. The seed draws latencies, timeouts and the fate of unsynced data. `--profile` chooses the drill;
 * without it, the seed does.
 */
import { defined } from '@relevo/base/assert';
import type { RunFigures, RunOptions } from '../scenarios/failover.ts';
import { World } from '../world/world.ts';
import { CLIENT_DRILLS } from './client-drills.ts';
import { Drill } from './drill.ts';
import type { DrillScript } from './drill.ts';
import { GROUP_DRILLS } from './group-drills.ts';
import { QUORUM_DRILLS } from './quorum-drills.ts';
import { REPLICATION_DRILLS } from './replication-drills.ts';

export const DRILLS: Readonly<Record<string, DrillScript>> = {
  ...REPLICATION_DRILLS,
  ...QUORUM_DRILLS,
  ...CLIENT_DRILLS,
  ...GROUP_DRILLS,
};

/** Slower than `World.until` polls, so that a script can act while a message is on its way. */
const LINKS = {
  minMs: 8,
  meanMs: 10,
  tailChance: 0,
  tailMs: 0,
  breakChance: 0,
  bytesPerMs: 100_000,
};

export async function drillsRun(
  seed: number | string,
  { profile, onLog }: RunOptions = {},
): Promise<RunFigures> {
  const world = new World({ seed, network: { profile: LINKS }, ...(onLog && { onLog }) });
  const names = Object.keys(DRILLS);
  const name = profile ?? world.prng.split('drills').pick(names);
  const drill = new Drill(world, defined(DRILLS[name], `the drill ${name}`));
  world.note('phase', 'scenario', `drill ${name}`);
  await world.run(() => drill.run());
  return {
    ...{ acknowledged: drill.acknowledged, unknown: 0, failed: 0 },
    ...{ failoverMs: [], wholeMs: [], elections: 0 },
    coverage: Object.fromEntries(names.map((each) => [`drill: ${each}`, each === name ? 1 : 0])),
    events: world.trace.events,
    virtualMs: world.nowMs,
    fingerprint: `${world.trace.hash}-${world.prng.recorder.last}`,
  };
}
