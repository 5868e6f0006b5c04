/** The controller finalizes feature levels in a rolling upgrade. */
import { brokerId } from '@relevo/base/ids';
import {
  METADATA_VERSION,
  SUPPORTED_FEATURES,
  finalizedFeatureLevel,
} from '@relevo/controller/cluster/features';
import type { SupportedFeatures } from '@relevo/controller/cluster/features';
import { expect, test } from 'vitest';
import { ControllerWorld } from './controller-world.ts';

const supports = (max: number): SupportedFeatures => new Map([[METADATA_VERSION, { min: 0, max }]]);
const levelIn = (cluster: ControllerWorld): number =>
  finalizedFeatureLevel(cluster.image().features, METADATA_VERSION);

/** Restarts a node with another version. */
async function upgrade(
  cluster: ControllerWorld,
  id: number,
  supported: SupportedFeatures,
): Promise<void> {
  await cluster.kill(id);
  if (cluster.quorum.leader === brokerId(id)) cluster.quorum.lead(brokerId(id === 1 ? 2 : 1));
  await cluster.boot([id], { supported });
  await cluster.until(`${id} serves`, () => !cluster.node(id).lifecycle.fenced);
}

test('a new cluster uses the highest level at once', async () => {
  const cluster = new ControllerWorld({ controllers: [1, 2, 3] });
  await cluster.run(async () => {
    await cluster.start([1, 2, 3]);
    const level = SUPPORTED_FEATURES.get(METADATA_VERSION)?.max;
    expect(cluster.active().service?.features()).toEqual([
      { name: METADATA_VERSION, level, supported: level, waitingFor: '' },
    ]);
  });
});

test('the level rises after the last node was upgraded; then an old one cannot start', async () => {
  const cluster = new ControllerWorld({ controllers: [1, 2] });
  await cluster.run(async () => {
    await cluster.boot([1, 2, 3], { supported: supports(31) });
    cluster.quorum.lead(brokerId(1));
    await cluster.until('all serve', () =>
      [1, 2, 3].every((id) => !cluster.node(id).lifecycle.fenced),
    );
    await upgrade(cluster, 1, supports(35));
    await upgrade(cluster, 2, supports(34));
    await cluster.world.sleep(10_000);
    expect(levelIn(cluster)).toBe(31);
    const [feature] = cluster.active().service?.features() ?? [];
    expect(feature?.waitingFor).toContain('node 3 does not support it');

    // A node that is down counts too.
    await cluster.create('t', { assignment: [[brokerId(3)]] });
    await cluster.kill(3);
    await cluster.world.sleep(10_000);
    expect(levelIn(cluster)).toBe(31);
    expect(cluster.active().service?.features()[0]?.waitingFor).toContain(
      'node 3 at node-3:1 does not answer',
    );

    await cluster.boot([3], { supported: supports(36) });
    await cluster.until('the common level is finalized', () => levelIn(cluster) === 34);

    await cluster.kill(3);
    await cluster.boot([3], { supported: supports(31) });
    await cluster.until('3 has given up', () => cluster.node(3).fatal !== undefined);
    expect(cluster.node(3).fatal?.message).toContain(
      'the cluster uses metadata.version 34, and this node supports 0 to 31: start the version',
    );
    expect(levelIn(cluster)).toBe(34);
  });
});
