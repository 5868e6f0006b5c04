/** Upgrades and rollbacks with the commands of the chart's README.md, and its guards against those that would do harm. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { ROOT } from '../../lib/paths.ts';
import { PREVIOUS_COMMIT } from '../../upgrade/earlier-version.ts';
import {
  eventually,
  isReady,
  killContainer,
  restartsOf,
  run,
  whyUnscheduled,
} from '../lib/kubernetes.ts';
import { underLoad } from '../lib/load.ts';
import { DNS_SETTINGS, imageOf, type Release } from '../lib/release.ts';
import type { Releases } from '../lib/releases.ts';

/** A wrong setting is refused. Without that check it stops one pod, and does not reach a container that restarts. */
export async function typo(releases: Releases): Promise<void> {
  const release = await releases.shared();
  await underLoad(release, async (load) => {
    const { version } = JSON.parse(await release.helm('status', '--output=json'));
    const settings = { 'log.levl': 'warn' };
    assert.match(
      await refused(release, () => release.upgrade({ settings })),
      /log\.levl: no such setting/,
    );

    await release.upgrade({ settings, upgrade: { checkVersion: false } });
    await eventually('pod 2 to fail', () =>
      release.logs.text().includes('no such setting in /etc/relevo'),
    );
    await load.flows();
    const before = await release.pod(1);
    await load.expectOutage();
    await killContainer(before);
    await eventually('pod 1 to return', async () => {
      const pod = await release.pod(1);
      return restartsOf(pod) > restartsOf(before) && isReady(pod);
    });
    await load.flows();
    await release.helm('rollback', String(version));
  });
}

/** A pod whose node is drained cannot leave its volume, and upgrades are refused until it is back. */
export async function unschedulablePod(releases: Releases): Promise<void> {
  const release = await releases.shared();
  await underLoad(release, async (load) => {
    const { nodeName } = (await release.pod(0)).spec;
    await release.kubectl('drain', nodeName, '--delete-emptydir-data');
    await eventually('pod 0 to find no node', async () => whyUnscheduled(await release.pod(0)));
    const refusal = await refused(release, () =>
      release.upgrade({ settings: { 'log.retention.ms': '86400000' } }),
    );
    assert.match(refusal, /not ready: orders-0/);
    await load.flows();
    const forceRevision = Number(/upgrade\.forceRevision=(\d+)/.exec(refusal)?.[1]);
    await release.upgrade({ upgrade: { forceRevision } });
    assert.match(await refused(release, () => release.upgrade({})), /not ready: orders-0/);
    await release.kubectl('uncordon', nodeName);
  });
}

/** From an earlier release's chart and image to these and back. Then forward for good, which closes the way back. */
export async function upgrade(releases: Releases): Promise<void> {
  const [previous, current] = [imageOf('PREVIOUS_IMAGE'), imageOf('RELEVO_IMAGE')];
  const release = await releases.fresh();
  const chart = join(release.folder, 'previous.tgz');
  await run(
    'git',
    '-C',
    ROOT,
    'archive',
    '-o',
    chart,
    `${PREVIOUS_COMMIT}:deploy/kubernetes`,
    'relevo',
  );
  await release.install({ image: previous }, chart);
  await release.healthy();
  const version = async () =>
    (await release.describe()).features.find(({ name }) => name === 'metadata.version')?.level;
  const assertRuns = async ({ tag }: { tag: string }): Promise<void> => {
    await release.healthy();
    const tags = (await release.pods()).map(({ spec }) => spec.containers[0]?.image.split(':')[1]);
    assert.deepEqual(tags, [tag, tag, tag]);
  };

  await underLoad(release, async (load) => {
    const beganMs = Date.now();
    const oldLevel = await version();
    const notes = await release.type('image.tag=NEW', { settings: DNS_SETTINGS });
    await assertRuns(current);
    assert.equal(await version(), oldLevel);
    // An old broker cannot call back, and a new one must neither wait for that nor warn of it.
    const warnings = /does not serve a call|some nodes cannot reach this one/;
    assert.deepEqual(
      release.logs.events().filter(({ event }) => warnings.test(event)),
      [],
    );
    // The rollback is slower, because the old brokers lead before DNS has their new addresses.
    for (const writer of ['sdk', 'librdkafka'] as const) {
      const endMs = Date.now();
      await load.flows();
      console.log(`  before the rollback, ${writer}: ${load.longestMs(writer, beganMs, endMs)} ms`);
    }
    await release.type('helm rollback');
    await assertRuns(previous);

    const metadataVersion = Number(/upgrade\.metadataVersion=(\d+)/.exec(notes)?.[1]);
    await release.type('image.tag=NEW', { settings: DNS_SETTINGS });
    await release.healthy();
    await release.type(`upgrade.metadataVersion=${metadataVersion}`);
    await assertRuns(current);
    await eventually('the new metadata.version', async () => (await version()) === metadataVersion);

    const refusal = await refused(release, () => release.helm('rollback', '2'));
    assert.match(refusal, /cannot go back to/);
    // Helm leaves the rollback pending, and the refusal has the command that ends this.
    const unlock = /delete secret .*pending-rollback/.exec(refusal)?.[0] ?? assert.fail(refusal);
    assert.ok(refusal.includes(`kubectl -n ${release.namespace} ${unlock}`), refusal);
    assert.match(await release.type(unlock), /cannot go back to/);
    assert.match(
      await refused(release, () => release.upgrade({ image: previous })),
      /does not support/,
    );
    await release.upgrade({});
    await assertRuns(current);
  });
}

/** Returns Helm's error. The StatefulSet must be unchanged, so that no pod stops. */
async function refused(release: Release, change: () => Promise<string>): Promise<string> {
  const generation = () =>
    release.kubectl('get', 'statefulset', release.name, '--output=jsonpath={.metadata.generation}');
  const before = await generation();
  const refusal = await change().then(() => assert.fail('Helm has accepted the change'), String);
  assert.equal(await generation(), before);
  return refusal;
}
