/** The lag that brokers report, against what the group then reads. */
import type { Relevo } from '@relevo/client';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { historySeeds } from '../../../../test/lib/history-seeds.ts';
import { queueScenario, type QueueWorld } from '../queue/queue-world.ts';

const SETTINGS = {
  'group.stall.ms': '3000',
  'log.cleaner.backoff.ms': '200',
  'offsets.retention.minutes': '60',
  'transaction.state.log.num.partitions': '1',
};
const COMPACTED = {
  'cleanup.policy': 'compact,delete',
  'segment.bytes': '65536',
  'min.cleanable.dirty.ratio': '0.01',
};
const STEPS = ['write', 'write', 'write', 'commit', 'abort', 'delete'] as const;

const scenario = (run: (scene: QueueWorld) => Promise<void>) => queueScenario(run, 1, SETTINGS);
const partitionsOf = async ({ admin }: Relevo, group = 'g') =>
  (await admin.describeGroup(group)).partitions;
const commit = ({ admin }: Relevo, group: string, topic: string, offset: number) =>
  admin.resetGroupOffsets({
    group,
    to: { offsets: [{ topic, partition: 0, offset }] },
    execute: true,
  });

/** The returned function commits the transaction. */
const leaveOpen = (client: Relevo, topic: string) =>
  new Promise<() => Promise<void>>((resolve, reject) => {
    const ended = client.producer({ transactionalId: `open-${topic}` }).transaction(async (tx) => {
      await tx.send({ topic, partition: 0, key: 'open', value: '' });
      await new Promise<void>((end) => resolve(() => (end(), ended)));
    });
    ended.catch(reject);
  });

/** Writes a history, and checks groups at several offsets of it. Only partition 0 gets commits. */
async function checkHistory({ client, world }: QueueWorld, topic: string, seed: number) {
  const { admin } = client;
  const hasTransactions = topic.includes('transactions');
  const isCompacted = topic.includes('compacted');
  await admin.createTopic({ topic, partitions: 2, config: isCompacted ? COMPACTED : {} });
  const [plain, transactional] = [client.producer(), client.producer({ transactionalId: topic })];
  const value = 'x'.repeat(isCompacted ? 8_000 : 1);
  const endOf = async () => (await admin.listOffsets({ topic }))[0].offset;
  const steps = fc.tuple(
    fc.constantFrom(...STEPS),
    fc.array(fc.nat(4), { minLength: 1, maxLength: 6 }),
  );
  for (const [step, keys] of await fc.sample(steps, { seed, numRuns: 12, unbiased: true })) {
    const records = keys.map((key) => ({ topic, partition: key >> 2, key: `k${key}`, value }));
    if (step === 'delete')
      await admin.deleteRecords({ topic, partitions: [0], before: (await endOf()) >> 2 });
    else if (step === 'write' || !hasTransactions) await plain.send(records);
    else {
      const ended = transactional.transaction(async (tx) => {
        await tx.send(records);
        if (step === 'abort') throw new Error('given up');
      });
      await (step === 'abort' ? expect(ended).rejects.toThrow('given up') : ended);
    }
  }
  // Compaction waits for a checkpoint.
  await world.sleep(65_000);
  if (hasTransactions && seed % 3 === 0) await leaveOpen(client, topic);
  const offsets = new Set([0, ...(await fc.sample(fc.nat(await endOf()), { seed, numRuns: 4 }))]);
  const checks = [...offsets].map(async (offset) => {
    const group = `${topic}-${offset}`;
    await commit(client, group, topic, offset);
    const reported = await partitionsOf(client, group);
    const read = [0, 0];
    const consumer = client.consumer({ group, topics: [topic], from: 'earliest' });
    const running = consumer.run({
      handler: ({ partition }) => {
        read[partition]++;
      },
    });
    await world.sleep(2_000);
    await consumer.close();
    await running;
    for (const [partition, count] of read.entries()) {
      const { lag = 0, maxLag } = reported[partition] ?? {};
      if (maxLag === undefined) expect(lag, `${group}, partition ${partition}`).toBe(count);
      else expect(maxLag, `${group}, partition ${partition}`).toBeGreaterThanOrEqual(count);
    }
    if (topic === 'compacted' && offset === 0)
      expect(read[0], 'after compaction').toBeLessThan(reported[0].lag);
    if (topic === 'plain')
      expect([reported[0].maxLag, reported[1]?.maxLag ?? 0]).toEqual([undefined, read[1]]);
  });
  await Promise.all(checks);
}

test.each(historySeeds(3))(
  'lag is what the group then reads, or says that it is a bound: seed %i',
  (seed) =>
    scenario(async (scene) => {
      const topics = ['plain', 'transactions', 'compacted', 'compacted-transactions'];
      await Promise.all(topics.map((topic) => checkHistory(scene, topic, seed)));
    })(),
);

test(
  'a blocking transaction is named to those who may describe it, and its end is no stall',
  scenario(async ({ client, world, refused }) => {
    await commit(client, 'g', 'failed', 0);
    const first = client
      .consumer({ group: 'g', topics: ['failed'], from: 'latest' })
      [Symbol.asyncIterator]()
      .next();
    const end = await leaveOpen(client, 'failed');
    expect((await partitionsOf(client))[0].blockedBy).toBeUndefined();
    await world.sleep(6_000);
    const [blocked] = await partitionsOf(client);
    expect(blocked).toMatchObject({
      maxLag: 1,
      stall: undefined,
      blockedBy: { transactionalId: 'open-failed', firstOffset: 0 },
    });
    expect(blocked.lagMs).toBeCloseTo(6_000, -3);
    refused.add('describe transactionalId open-failed');
    expect(await partitionsOf(client)).toMatchObject([
      { blockedBy: { transactionalId: undefined } },
    ]);
    await end();
    await first;
    expect(await partitionsOf(client)).toMatchObject([{ blockedBy: undefined, stall: undefined }]);
  }),
);

test(
  'a group is not blocked before it reaches the transaction, or while it reads beyond it',
  scenario(async (scene) => {
    const { client, world } = scene;
    await scene.write(1, 'failed');
    await leaveOpen(client, 'failed');
    await scene.write(1, 'failed');
    await world.sleep(6_000);
    for (const offset of [0, 1, 2, 3]) {
      await commit(client, 'g', 'failed', offset);
      expect((await partitionsOf(client))[0].blockedBy !== undefined).toBe(offset === 1);
    }
  }),
);

test(
  'a reset is previewed while members run',
  scenario(async (scene) => {
    const { client } = scene;
    await scene.write(3, 'failed');
    await commit(client, 'g', 'failed', 2);
    await client.consumer({ group: 'g', topics: ['failed'], from: 'latest' }).start();
    expect(await client.admin.resetGroupOffsets({ group: 'g', to: 'earliest' })).toMatchObject([
      { before: 2, after: 0, note: 'group "g" has 1 member to stop first' },
    ]);
    expect(await partitionsOf(client)).toMatchObject([{ offset: 2 }]);
  }),
);
