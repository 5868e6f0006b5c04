/** A release is removed and installed again on its volumes, as the chart's README.md describes. */
import assert from 'node:assert/strict';
import { eventually } from '../lib/kubernetes.ts';
import { underLoad } from '../lib/load.ts';
import { SHARED_VALUES, type Releases } from '../lib/releases.ts';

/** After the other scenarios of the shared release, its volumes have seen restarts, scaling, a rollback and a drain. */
export async function reinstall(releases: Releases): Promise<void> {
  const release = await releases.shared();
  const load = await underLoad(release, (running) => running.flows());

  const installAgain = async (): Promise<void> => {
    await release.install(SHARED_VALUES);
    // A failure here means that the StatefulSet controller is backing off. A later one is the brokers'.
    await eventually(
      'Kubernetes to create three new pods',
      async () => {
        const pods = await release.pods();
        return pods.filter(({ metadata }) => !metadata.deletionTimestamp).length === 3;
      },
      { deadlineMs: 90_000 },
    );
    await release.healthy();
    const relevo = await release.connect('reader');
    try {
      await load.assertStored(relevo);
    } finally {
      await relevo.close();
    }
  };

  // In the worst order, pod 0 is replaced while the other old pods still hold their names.
  await release.helm('uninstall', '--wait');
  await release.kubectl('delete', 'pod', `${release.name}-0`, '--now', '--ignore-not-found');
  console.log(`  ${(await release.pods()).length} old pods are left at the install`);
  await installAgain();

  await release.type('helm uninstall');
  assert.deepEqual(await release.pods(), []);
  await installAgain();
}
