/** What a restore does about the clients and the settings of the cluster before it. */
import { expect, test } from 'vitest';
import { numbers, staged } from './archive-stage.ts';
import type { Stage } from './archive-stage.ts';

/** An empty cluster takes the addresses of this one, whose clients keep running. */
async function replace({ cluster, settings, world }: Stage, changed: Record<string, string> = {}) {
  Object.assign(settings, changed);
  for (const id of cluster.ids) await cluster.process(id).kill({ unsynced: 'lose' });
  for (const id of cluster.ids) {
    cluster.process(id).disk.wipe();
    cluster.reconfigure(id);
  }
  await cluster.start();
  await world.sleep(4000);
}

const teller = ({ relevo }: Stage) =>
  relevo.producer({ transactionalId: 'teller', transactionTimeoutMs: 900_000 });
const entry = (value: number, partition = 0) => ({ topic: 't', partition, value: `${value}` });

test.each(['at once', 'after a power cut', 'after a second restore'])(
  'a transaction that was open at the point cannot commit %s',
  (when) =>
    staged({}, async (stage) => {
      const { backups } = stage;
      await stage.create('t', {});
      const transfer = teller(stage).transaction(async (tx) => {
        await tx.send(entry(-5));
        const { id } = await backups.create();
        await tx.send(entry(5));
        await replace(stage);
        await backups.restoreCluster(id, { wait: when !== 'after a power cut' });
        if (when === 'after a power cut') await stage.restart();
        if (when !== 'after a second restore') return;
        const next = await backups.create();
        await replace(stage);
        await backups.restoreCluster(next.id);
      });
      await expect(transfer).rejects.toMatchObject({ code: 'PRODUCER_FENCED' });
      await teller(stage).transaction((tx) => tx.send(entry(1)));
      await stage.world.sleep(500);
      expect(await stage.read('t')).toEqual([1]);
    }),
);

test.each([0, 1])('a transaction that began %i epoch(s) after the point cannot commit', (epochs) =>
  staged({}, async (stage) => {
    await stage.create('t', {}, 2);
    const old = teller(stage);
    await old.transaction((tx) => tx.send(entry(1)));
    const { id } = await stage.backups.create();
    if (epochs > 0) await old.transaction((tx) => tx.send(entry(2)));
    const transfer = old.transaction(async (tx) => {
      await tx.send(entry(-5));
      await replace(stage);
      await stage.backups.restoreCluster(id);
      // A successor must not get the epoch that the old producer has reached.
      if (epochs > 0) await teller(stage).transaction(() => undefined);
      await tx.send(entry(5, 1));
    });
    await expect(transfer).rejects.toMatchObject({ code: 'PRODUCER_FENCED' });
    expect(await stage.read('t')).toEqual([1]);
  }),
);

test('a leader ends the open transactions without waiting for their coordinator', () =>
  staged({ 'archive.range.bytes': '1000000' }, async (old) => {
    await old.create('t', {});
    await teller(old).transaction(async (tx) => {
      await tx.send(entry(-5));
      await old.write('t', 0, 1);
      await old.backups.create();
    });
    const fresh = await old.another('second', 1);
    await fresh.backups.restoreCluster('latest');
    expect(await fresh.read('t')).toEqual([0]);
    // Two records, the leader's marker, and the coordinator's.
    await fresh.world.sleep(1000);
    expect(await fresh.offset('t', 'latest')).toBe(4);
  }));

test('groups and queues come back with their offsets, but without members', () =>
  staged({ 'share.coordinator.state.topic.num.partitions': '1' }, async (old) => {
    await old.create('t', {});
    await old.write('t', 0, 5);
    const options = { group: 'g', topics: [/^t$/], from: 'earliest', instanceId: 'a' } as const;
    void old.relevo.consumer(options).run({ handler: () => undefined });
    void old.relevo.queue({ group: 'q', topics: ['t'] }).run(() => undefined);
    await old.world.sleep(8000);
    await old.write('t', 5, 6);
    await old.backups.create();
    const counts = async ({ admin }: Stage) => [
      (await admin.describeGroup('g')).members.length,
      (await admin.queues.describe('q')).workers.length,
    ];
    expect(await counts(old)).toEqual([1, 1]);

    const fresh = await old.another('second', 1);
    await fresh.backups.restoreCluster('latest');
    expect(await counts(fresh)).toEqual([0, 0]);
    const consumer = fresh.relevo.consumer(options);
    expect((await consumer[Symbol.asyncIterator]().next()).value.offset).toBe(5);
    expect((await fresh.admin.describeGroup('g')).epoch).toBeGreaterThan(10_000);
  }));

test('damage in the log of a coordinator is named, and does not keep the topics away', () =>
  staged({ 'archive.range.bytes': '1024' }, async (old) => {
    await old.create('t', {});
    const producer = teller(old);
    for (const value of numbers(0, 10)) await producer.transaction((tx) => tx.send(entry(value)));
    await old.world.sleep(1000);
    await old.backups.create();
    const folder = Buffer.from(old.led('__transaction_state').at.topicId, 'base64url');
    old.store.objects.delete(old.store.keys(`/ranges/${folder.toString('hex')}/`)[0]);
    const fresh = await old.another('second', 1);
    const { warnings } = await fresh.backups.restoreCluster('latest', { wait: false });
    expect(warnings.join()).toContain('the clients of __transaction_state-0 are not fenced');
    expect(await fresh.read('t')).toEqual(numbers(0, 10));
  }));
