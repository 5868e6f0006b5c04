import { loadSchemaParsers } from '@relevo/services/schemas/parsed-schemas';
import { expect, test } from 'vitest';
import { numbers, staged } from '../stages/archive-stage.ts';

await loadSchemaParsers();

test('a restore that a failure of the controller has cut off says so, and goes on', () =>
  staged({}, async (old) => {
    // These take several entries of the metadata log, and come before the topics.
    for (const at of numbers(0, 12)) {
      const text = JSON.stringify({ type: 'fixed', name: `F${at}`, size: 1, doc: 'x'.repeat(8e5) });
      await old.admin.schemas.register({ subject: `s${at}`, type: 'AVRO', text });
    }
    await old.create('t', {});
    await old.write('t', 0, 5);
    const { id } = await old.backups.create();
    const fresh = await old.another('second', 3);
    const { cluster, world, backups } = fresh;
    const stop = new AbortController();
    const first = backups.restoreCluster(id, { signal: stop.signal }).catch(() => 'stopped');
    const hasBegun = (at: number) => cluster.parts(at)?.image().archive?.restoringFrom === id;
    while (!cluster.ids.some(hasBegun)) await world.sleep(0.05);
    // The controller is the first to know of a commit. It alone has all entries, and stays down.
    const [controller = 0] = cluster.ids.filter(hasBegun);
    stop.abort();
    await Promise.all(cluster.ids.map((at) => cluster.process(at).kill({ unsynced: 'lose' })));
    for (const at of cluster.ids) if (at !== controller) cluster.boot(at);
    await world.sleep(5000);
    expect(await first).toBe('stopped');

    expect((await backups.status()).problems.join()).toContain(`backup restore ${id} --execute`);
    await old.backups.create();
    expect(await backups.restoreCluster('latest')).toMatchObject({ point: { id } });
    expect(await fresh.read('t')).toEqual(numbers(0, 5));
    expect(await fresh.admin.schemas.list()).toHaveLength(12);
    expect((await backups.status()).problems).toEqual([]);
  }));
