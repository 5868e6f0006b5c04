/** The controller raises old metadata to a level that runs. A power cut at any step of that loses nothing. */
import { join } from 'node:path';
import { OLDEST_RUNNING_LEVEL } from '@relevo/controller/cluster/features';
import { simulate } from '../../../packages/simulation/src/cluster/run.ts';
import { SimulatedCluster } from '../../../packages/simulation/src/cluster/simulated-cluster.ts';
import {
  checkOldReleaseDataReadable,
  writeOldReleaseData,
} from '../../../packages/simulation/src/swarm/recording.ts';
import { RECORDED_SETTINGS } from '../../../packages/simulation/src/swarm/swarm-cluster.ts';
import { bootSimulatedClient } from '../../../packages/simulation/src/workloads/workload.ts';
import { expect, test } from 'vitest';
import { FOLDER, RECORDINGS } from '../../upgrade/open-recording.ts';
import { readRecorded } from '../../upgrade/recorded-cluster.ts';

const VOTERS = [1, 2, 3];
const isStep = (operation, path) =>
  operation === 'rename' || (operation === 'write' && path.includes('/quorum/'));

/** Cuts the power of all nodes at this step of their first start. Returns false if the level has risen before it. */
async function cutAt(step: number, recording, running: number[]): Promise<boolean> {
  let wasCut = false;
  await simulate({ seed: 1 }, async (world) => {
    const cluster = new SimulatedCluster(world, {
      brokers: 4,
      voters: VOTERS,
      settings: () => RECORDED_SETTINGS,
    });
    writeOldReleaseData(recording, cluster);
    // What a node does at one time cannot be parted.
    const times = new Set();
    let cut: Promise<unknown> | undefined;
    let isRaised = false;
    world.logListeners.add(({ event }) => (isRaised ||= event === 'became the active controller'));
    for (const { disk } of cluster.replicas())
      disk.operationListeners.add((operation, path) => {
        if (!isRaised && isStep(operation, path) && times.add(world.nowMs).size === step)
          cut ??= Promise.all(running.map((id) => cluster.process(id).kill({ unsynced: 'lose' })));
      });
    for (const id of running) cluster.boot(id);
    await world.until(
      'the cut',
      () => cut !== undefined || running.every((id) => cluster.serves(id)),
      60_000,
    );
    wasCut = cut !== undefined;
    await cut;
    if (wasCut) await cluster.start(running);
    const client = await bootSimulatedClient(
      world,
      'client',
      running.map((id) => cluster.addressOf(id)),
    );
    const { features } = await client.admin.describeCluster();
    expect(features[0].level).toBeGreaterThanOrEqual(OLDEST_RUNNING_LEVEL);
    // Some topics have a single replica.
    await cluster.start(VOTERS.filter((id) => !running.includes(id)));
    await checkOldReleaseDataReadable({ world, client }, recording);
  });
  return wasCut;
}

test.for(
  RECORDINGS.filter((name) => name < `level-${OLDEST_RUNNING_LEVEL}`).flatMap((name) => [
    [name, VOTERS],
    [name, VOTERS.slice(0, 2)],
  ]),
)('%s, with the voters %j', { timeout: 300_000 }, async ([name, running], { annotate }) => {
  const recording = readRecorded(join(FOLDER, name));
  let step = 1;
  while (await cutAt(step, recording, running)) expect(++step).toBeLessThan(500);
  expect(step).toBeGreaterThan(10);
  await annotate(`${step - 1} steps`);
});
