/** Containers, nodes and zones that fail without a warning. */
import assert from 'node:assert/strict';
import {
  eventually,
  isReady,
  killContainer,
  nodeNamed,
  restartsOf,
  switchNode,
} from '../lib/kubernetes.ts';
import { underLoad, type Load } from '../lib/load.ts';
import type { Release } from '../lib/release.ts';
import type { Releases } from '../lib/releases.ts';

export async function killedContainer(releases: Releases): Promise<void> {
  const release = await releases.shared();
  await underLoad(release, async () => {
    const { controllerId } = await release.describe();
    const pod = await release.pod(controllerId);
    await killContainer(pod);
    await eventually(
      'a new container',
      async () => restartsOf(await release.pod(controllerId)) > restartsOf(pod),
    );
  });
}

/** The node of the active controller stays away until Kubernetes has noticed. */
export async function deadNode(releases: Releases): Promise<void> {
  const release = await releases.shared();
  await underLoad(release, async (load) => {
    const { nodeName } = (await release.pod((await release.describe()).controllerId)).spec;
    await switchNode('stop', nodeName);
    await load.flows();
    await eventually('the node to count as dead', async () => !isReady(await nodeNamed(nodeName)));
    await load.flows();
    await switchNode('start', nodeName);
  });
}

/** The cluster grows to four brokers, loses the zone that then has two, and shrinks to three. The commands are those of the chart's README.md. */
export async function scaleAndLostZone(releases: Releases): Promise<void> {
  const release = await releases.shared();
  await underLoad(release, async (load) => {
    await release.type('replicas=4');
    await release.rolledOut();
    await eventually('the balancer to use the new broker', async () =>
      (await release.describe()).brokers.some(({ id, leaders }) => id === 3 && leaders > 0),
    );
    await release.healthy();
    await loseZone(release, load);
    await scaleDown(release);
  });
}

async function loseZone(release: Release, load: Load): Promise<void> {
  const { nodeName } = (await release.pod(3)).spec;
  await switchNode('stop', nodeName);
  await eventually(
    'both brokers of the zone to be fenced',
    async () => (await release.describe()).brokers.filter(({ fenced }) => fenced).length === 2,
  );
  await load.flows();
  assert.equal((await release.describe()).underMinIsr, 0);
  await switchNode('start', nodeName);
  await release.healthy();
  await release.rolledOut();
}

async function scaleDown(release: Release): Promise<void> {
  await release.type('replicas=3');
  assert.deepEqual(
    (await release.healthy()).brokers.map(({ id }) => id).toSorted((a, b) => a - b),
    [0, 1, 2],
  );

  // The broker returns on its old volume. This time its pod stays after it has left, as when Helm waits for others.
  await release.upgrade({ replicas: 4 });
  assert.equal((await release.healthy()).brokers.length, 4);
  await release.relevo('cluster', 'decommission', '3');
  const waiting = await eventually('the next container to pass its startup probe', async () => {
    const pod = await release.pod(3);
    return restartsOf(pod) > 0 && pod.status.containerStatuses?.[0]?.started && pod;
  });
  assert.deepEqual([restartsOf(waiting), isReady(waiting)], [1, false]);
  assert.match(await release.kubectl('logs', 'orders-3'), /^This broker has left the cluster.*\n$/);
  await release.upgrade({ replicas: 3 });
}
