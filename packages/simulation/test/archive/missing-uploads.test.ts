/** A lifecycle rule removes objects that are still needed. */
import { expect, test } from 'vitest';
import { numbers, staged } from '../stages/archive-stage.ts';
import type { Stage } from '../stages/archive-stage.ts';

const KEPT_LOCAL = { 'remote.storage.enable': true, 'local.retention.ms': 3_600_000 };
const COMPACTED = { 'cleanup.policy': 'compact' };
const NO_COLLECTION = { 'archive.gc.interval.ms': '3600000' };
const COLLECTION_MS = 3500;

const offsetOf = (key: string) => Number.parseInt(key.split('/')[4]);
const problemsOf = async ({ backups }: Stage) => (await backups.status()).problems.join('\n');

/** Writes 103 records, of which the last are in a tail. Returns the point and its ranges, oldest first. */
async function backedUp(stage: Stage, config = {}) {
  await stage.create('t', config);
  const keyed = (value: number) => ({ key: `${value}` });
  await stage.write('t', 0, 100, keyed);
  await stage.backups.create();
  await stage.write('t', 100, 103, keyed);
  const { id } = await stage.backups.create();
  return { id, ranges: stage.store.keys('/ranges/').sort((a, b) => offsetOf(a) - offsetOf(b)) };
}

function expire({ store }: Stage, ...keys: string[]) {
  for (const key of keys)
    for (const copy of [key, key.replace('/ranges/', '/indexes/')]) store.objects.delete(copy);
}

test.each([
  ['a backup', {}, '/0/0-'],
  ['a tiered topic', KEPT_LOCAL, '/0/0-'],
  ['all ranges', KEPT_LOCAL, '/ranges/'],
  ['the tails', {}, '/tails/'],
])('the next collection notices the loss of %s, and it is uploaded again', (_, config, lost) =>
  staged({}, async (stage) => {
    const { id } = await backedUp(stage, config);
    expire(stage, ...stage.store.keys(lost));
    await stage.world.sleep(COLLECTION_MS);
    expect(await problemsOf(stage)).toContain(`the last restore point, ${id}, is damaged`);
    await stage.world.sleep(1000);
    // If the list of partitions has gone with the tails, only the next point shows which ones it reuses.
    if (lost === '/tails/') await stage.backups.create();
    await stage.world.sleep(500);
    await stage.backups.restoreTopic((await stage.backups.create()).id, { topic: 't', as: 'copy' });
    expect(await stage.read('copy')).toEqual(numbers(0, 103));
    expect(await problemsOf(stage)).not.toContain('damaged');
  }),
);

test('a point that is made during a repair is not called intact', () =>
  staged({}, async (stage) => {
    const { ranges } = await backedUp(stage, KEPT_LOCAL);
    const end = stage.store.intercept(({ operation, key }) =>
      operation === 'put' && key.includes('/0/0-') ? { answerMs: 5, error: 'REFUSED' } : undefined,
    );
    expire(stage, ranges[0]);
    await stage.world.sleep(COLLECTION_MS);
    expect(await problemsOf(stage)).toContain('t-0 is being repaired');
    const { id } = await stage.backups.create();
    end();
    await stage.world.sleep(500);
    expect(await problemsOf(stage)).toContain(`the last restore point, ${id}, is damaged`);
  }));

test("a restored cluster notices a loss in the old cluster's folder", () =>
  staged({}, async (old) => {
    const { id, ranges } = await backedUp(old);
    const fresh = await old.another('second', 1);
    await fresh.backups.restoreCluster(id);
    expire(old, ranges[0]);
    await old.world.sleep(COLLECTION_MS);
    const last = offsetOf(ranges[1]) - 1;
    expect(await problemsOf(fresh)).toContain(`offsets 0 to ${last} of t-0 have no intact copy`);
  }));

test.each([
  ['the oldest range', {}, 0],
  ['a range of a compacted topic', COMPACTED, 1],
])('without %s a restore is refused, or begins after it if that is accepted', (_, config, at) =>
  staged(NO_COLLECTION, async (stage) => {
    const { id, ranges } = await backedUp(stage, config);
    expire(stage, ranges[at]);
    const start = offsetOf(ranges[at + 1]);
    const loss = `t-0 begins at offset ${start} instead of 0`;
    const refusal = { code: 'POLICY_VIOLATION', message: expect.stringContaining(loss) };
    const copy = { topic: 't', as: 'copy' };
    await expect(stage.backups.restoreTopic(id, copy)).rejects.toMatchObject(refusal);
    const fresh = await stage.another('second', 1);
    expect(await problemsOf(stage)).toContain('is damaged');
    for (const validateOnly of [true, false])
      await expect(fresh.backups.restoreCluster(id, { validateOnly })).rejects.toMatchObject(
        refusal,
      );

    const topic = await stage.backups.restoreTopic(id, { ...copy, acceptLoss: true });
    const cluster = await fresh.backups.restoreCluster(id, { acceptLoss: true });
    for (const { warnings } of [topic, cluster]) expect(warnings).toContain(loss);
    for (const read of [stage.read('copy'), fresh.read('t')])
      expect(await read).toEqual(numbers(start, 103));
  }),
);

test('an accepted loss of all ranges leaves the tail', () =>
  staged(NO_COLLECTION, async (stage) => {
    const { id, ranges } = await backedUp(stage);
    expire(stage, ...ranges);
    await stage.backups.restoreTopic(id, { topic: 't', as: 'copy', acceptLoss: true });
    const values = await stage.read('copy');
    expect(values).toEqual(numbers(Math.min(values[0], 100), 103));
  }));

test('an accepted gap keeps the records before it, and the status names it', () =>
  staged(NO_COLLECTION, async (stage) => {
    const { id, ranges } = await backedUp(stage);
    expire(stage, ranges[1]);
    const gap = `offsets ${offsetOf(ranges[1])} to ${offsetOf(ranges[2]) - 1}`;
    const copy = { topic: 't', as: 'copy', acceptLoss: true };
    expect((await stage.backups.restoreTopic(id, copy)).warnings.join()).toContain(gap);
    await stage.world.sleep(1000);
    expect(await problemsOf(stage)).toContain(`${gap} of copy-0 have no intact copy`);
    expect(await stage.offset('copy', 'earliest')).toBe(0);
  }));
