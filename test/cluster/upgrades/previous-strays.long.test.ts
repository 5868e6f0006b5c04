/** A queue that a misspelt cancellation created in version 0.5 holds nothing back, and one with stopped workers does. */
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { earlierVersion, hasCommit } from '../../upgrade/earlier-version.ts';

/** This is the last release in which a cancellation creates a queue. */
const COMMIT = 'a69868fe0';
const SOON = { timeout: 60_000, interval: 500 };

test.skipIf(!hasCommit(COMMIT))(
  'a stray queue keeps neither names nor records',
  { timeout: 300_000 },
  async () => {
    const previous = earlierVersion(COMMIT);
    onTestFinished(() => previous.remove());
    const cluster = await TestCluster.create({
      brokers: 1,
      settings: {
        ...LONG_TIMEOUTS,
        'default.replication.factor': 1,
        'min.insync.replicas': 1,
        'share.job.names.retention.ms': 1_000,
        'log.retention.check.interval.ms': 500,
      },
    });
    onTestFinished(() => cluster.destroy());
    cluster.broker(1).start([previous.cli]);
    await cluster.ready(120_000);
    await using relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
    const { admin } = relevo;
    const send = (topic: string, jobId: string) => relevo.producer().send({ topic, jobId });
    const work = async (group: string, topic: string, count: number) => {
      for await (const job of relevo.queue({ group, topics: [topic] })) {
        await job.accept();
        if (--count === 0) break;
      }
    };
    const startOf = async (topic: string) =>
      (await admin.listOffsets({ topic, at: 'earliest' }))[0]?.offset;

    const topics = ['mails', 'bills'];
    for (const topic of topics) {
      const config = { 'group.protects.retention': true, 'segment.ms': 1_000 };
      await admin.createTopic({ topic, partitions: 1, config });
      await send(topic, 'first');
    }
    await work('biller', 'bills', 1);
    await admin.queues.cancel('maler', { topic: 'mails', jobId: 'first' });
    for (const topic of topics) await send(topic, 'daily');
    await work('mailer', 'mails', 2);
    await work('auditor', 'bills', 2);

    await cluster.broker(1).stop();
    cluster.broker(1).start();
    await cluster.ready(120_000);
    await expect(
      admin.queues.cancel('maler', { topic: 'mails', jobId: 'daily' }),
    ).rejects.toMatchObject({ code: 'RESOURCE_NOT_FOUND' });
    await expect.poll(async () => (await send('mails', 'daily')).isRepeat, SOON).toBe(false);
    for (const topic of topics)
      await admin.alterTopicConfig({ topic, set: { 'retention.ms': 1_000 } });
    await expect.poll(() => startOf('mails'), SOON).toBeGreaterThan(1);
    expect(await startOf('bills')).toBeLessThan(2);
    expect(await send('bills', 'daily')).toMatchObject({ isRepeat: true });
  },
);
