/** Restore points and deleted topics from a time when all clocks were wrong. */
import { expect, test } from 'vitest';
import { staged } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';

const HOUR_MS = 3_600_000;
const SETTINGS = { 'backup.retention.ms': '40000', 'deleted.topic.retention.ms': '40000' };

async function setClocks({ cluster, world }: Stage, aheadMs: number): Promise<void> {
  for (const id of cluster.ids) cluster.process(id).clock.wallOffsetMs = aheadMs;
  await world.sleep(7_000);
}

const pointsOf = async ({ backups }: Stage): Promise<string[]> =>
  (await backups.list()).points.map(({ id }) => id);

test('a point that is dated in the future keeps its place, and expires although the controller restarts often', () =>
  staged(SETTINGS, async (site) => {
    await site.create('t', {});
    await setClocks(site, 12 * HOUR_MS);
    const first = await site.backups.create();
    await setClocks(site, 0);
    const second = await site.backups.create();
    await site.restart();
    const third = await site.backups.create();
    expect(await pointsOf(site)).toEqual([first.id, second.id, third.id]);
    for (let round = 0; round < 3; round++) {
      await site.world.sleep(12_000);
      await site.restart();
    }
    expect(await pointsOf(site)).toEqual([third.id]);
  }));

test('a deleted topic that is dated in the future is purged', () =>
  staged(SETTINGS, async (site) => {
    await site.create('t', {});
    await setClocks(site, 12 * HOUR_MS);
    await site.admin.deleteTopic('t');
    await setClocks(site, 0);
    await site.world.sleep(30_000);
    expect(await site.admin.listDeletedTopics()).toHaveLength(1);
    await site.world.sleep(12_000);
    expect(await site.admin.listDeletedTopics()).toEqual([]);
  }));

test('clocks that are behind for a moment make neither of them older', () =>
  staged(SETTINGS, async (site) => {
    await site.create('t', {});
    const points = [await site.backups.create(), await site.backups.create()];
    await site.admin.deleteTopic('t');
    await setClocks(site, -12 * HOUR_MS);
    await setClocks(site, 0);
    expect(await pointsOf(site)).toEqual(points.map(({ id }) => id));
    expect(await site.admin.listDeletedTopics()).toHaveLength(1);
  }));
