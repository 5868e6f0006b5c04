/** A folder has one history. The scenario `forks` runs two histories at once, under faults. */
import { expect, test } from 'vitest';
import { numbers, staged, type Stage } from '../stages/archive-stage.ts';

const SETTINGS = { 'archive.heartbeat.interval.ms': '2000', 'backup.retention.ms': '60000' };

const disputeOf = async ({ backups }: Stage) => (await backups.status()).dispute;

/** The keys that are deleted from now on. */
function deletions({ store }: Stage): string[] {
  const keys: string[] = [];
  store.listeners.add(({ operation, key }) => operation === 'delete' && keys.push(key));
  return keys;
}

test('an entry whose write fails, and takes effect under the next controller, is no rival', () =>
  staged(SETTINGS, async (stage) => {
    const { store, world, backups } = stage;
    await stage.create('t', {});
    const end = store.intercept(({ operation, key }) =>
      operation === 'put' && key.includes('/history/')
        ? { effectMs: 8000, answerMs: 10, error: 'UNAVAILABLE' }
        : undefined,
    );
    await world.sleep(4000);
    end();
    await stage.restart();
    for (let left = 10; left > 0; left--, await world.sleep(1000))
      expect(await disputeOf(stage)).toBe('');
    expect((await backups.status()).problems).toEqual([]);
    expect(store.keys('/history/').length).toBeLessThan(3);
  }));

test('no record leaves the disks before an entry shows its upload', () =>
  staged(SETTINGS, async (stage) => {
    await stage.create('t');
    const end = stage.store.intercept(({ operation, key }) =>
      operation === 'put' && key.includes('/history/')
        ? { answerMs: 10, error: 'UNAVAILABLE' }
        : undefined,
    );
    await stage.write('t', 0, 50);
    await stage.world.sleep(5000);
    expect(stage.store.keys('/ranges/')).not.toEqual([]);
    expect(await stage.offset('t', 'earliestLocal')).toBe(0);
    end();
    await stage.untilRemote('t');
  }));

test('a heartbeat of version 0.5 stops all deletions, until the cluster is told to keep the folder', () =>
  staged(SETTINGS, async (stage) => {
    const { store, world, backups } = stage;
    await world.sleep(3000);
    const own = store.keys('/heartbeats/').at(-1);
    store.objects.set(own.replace('-1-', '-'), store.objects.get(own));
    await world.sleep(5000);
    expect(await disputeOf(stage)).toContain("this one's identity");
    const deleted = deletions(stage);
    await world.sleep(10_000);
    expect(deleted).toEqual([]);
    await backups.keepFolder();
    await world.sleep(10_000);
    expect([await disputeOf(stage), deleted.length > 0]).toEqual(['', true]);
  }));

test.each(['erased', 'unpinned'])('a wrong marker in %s/ is found, and undone', (folder) =>
  staged(SETTINGS, async (stage) => {
    const { store, world, backups } = stage;
    await stage.create('t', {});
    await stage.write('t', 0, 53);
    const { id, generation } = await backups.create();
    const name = Buffer.from(stage.led('t').at.topicId, 'base64url').toString('hex');
    store.objects.set(`${generation}/${folder}/${name}`, new Uint8Array());
    expect((await backups.verify(id)).problems.join()).toContain('topic "t" exists');
    await world.sleep(12_000);
    expect(await disputeOf(stage)).toContain('topic "t" exists');
    expect(await backups.keepFolder()).toMatchObject({ unmarkedTopics: ['t'] });
    expect(await backups.keepFolder()).toMatchObject({ dispute: '' });
    await backups.restoreTopic(id, { topic: 't', as: 'copy' });
    expect(await stage.read('copy')).toEqual(numbers(0, 53));
  }),
);

test('a cluster at level 22 writes no history, but stops for that of an upgraded copy, and answers it', () =>
  staged({ ...SETTINGS, 'metadata.version.max': '22' }, async (stage) => {
    const { store, world, backups } = stage;
    const { generation } = await backups.create();
    expect(store.keys('/history/')).toEqual([]);
    store.objects.set(`${generation}/history/1-1-${'a'.repeat(16)}-0`, new Uint8Array());
    await world.sleep(5000);
    await expect(backups.eraseTopic('t')).rejects.toThrow('nothing is deleted');
    await expect(backups.keepFolder()).rejects.toThrow('needs metadata.version 23');
    expect(store.keys('/history/')).toHaveLength(2);
    await backups.create();
  }));

test('uploads that the other history has collected are made again during the dispute', () =>
  staged(SETTINGS, async (stage) => {
    const { store, world, backups } = stage;
    await stage.create('t', {});
    await stage.write('t', 0, 53);
    const { generation } = await backups.create();
    store.objects.delete(store.keys('/ranges/')[0]);
    store.objects.set(`${generation}/history/1-99-${'a'.repeat(16)}-0`, new Uint8Array());
    await world.sleep(8000);
    expect(await disputeOf(stage)).not.toBe('');
    await backups.restoreTopic((await backups.create()).id, { topic: 't', as: 'copy' });
    expect(await stage.read('copy')).toEqual(numbers(0, 53));
  }));

test('the first point after a stop needs nothing that a copy is still collecting', () =>
  staged(SETTINGS, async (stage) => {
    const { store, world, backups } = stage;
    await stage.create('t', {});
    await stage.write('t', 0, 53);
    const { generation } = await backups.create();
    const [first] = store.keys('/ranges/');
    store.objects.set(`${generation}/history/1-99-${'a'.repeat(16)}-0`, new Uint8Array());
    await stage.restart();
    // The copy notices the original only at its next look.
    const late = world.sleep(1500).then(() => store.objects.delete(first));
    const { id } = await stage.backups.create();
    expect(await late).toBe(true);
    await stage.backups.restoreTopic(id, { topic: 't', as: 'copy' });
    expect(await stage.read('copy')).toEqual(numbers(0, 53));
  }));
