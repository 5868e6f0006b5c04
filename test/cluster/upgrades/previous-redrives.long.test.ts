/** The positions of version 0.1 hold, and its command line repeats no job that a newer broker has retried. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API, clientOf, readAll } from '../../lib/http.ts';
import { until } from '../../lib/wait.ts';
import { earlierVersion, hasCommit } from '../../upgrade/earlier-version.ts';

/** This is the last release whose positions have no marks. */
const COMMIT = '245b8e30';

test.skipIf(!hasCommit(COMMIT))(
  'old and new redrives share their position',
  { timeout: 300_000 },
  async () => {
    const previous = earlierVersion(COMMIT);
    onTestFinished(() => previous.remove());
    const cluster = await TestCluster.create({
      brokers: 1,
      settings: {
        ...API,
        ...LONG_TIMEOUTS,
        'default.replication.factor': 1,
        'min.insync.replicas': 1,
      },
    });
    onTestFinished(() => cluster.destroy());
    const old = [previous.cli];
    cluster.broker(1).start(old);
    await cluster.ready(120_000);
    const api = clientOf(cluster);
    const redriveAsBefore = (...more: string[]) =>
      promisify(execFile)(process.execPath, [
        ...old,
        'queue',
        'redrive',
        'crew',
        '--bootstrap',
        cluster.bootstrap.join(),
        ...more,
      ]);
    const settle = (verb: string, offset: number) =>
      api.ok(`POST /v1/topics/failed/dead-letters/${verb}`, {
        group: 'crew',
        letters: [{ partition: 0, offset }],
        execute: true,
      });

    for (const name of ['jobs', 'failed']) await api.ok('POST /v1/topics', { name, partitions: 1 });
    await api.ok('PATCH /v1/queues/crew/settings', {
      set: { 'errors.deadletterqueue.topic.name': 'failed' },
    });
    for (const value of 'abcde') {
      await api.ok('POST /v1/topics/jobs/records', { records: [{ value }] });
      const { jobs } = await api.ok('POST /v1/queues/crew/take', { topic: 'jobs', waitMs: 30_000 });
      await api.ok('POST /v1/queues/crew/reject', { token: jobs[0].token });
    }
    await until('the dead letters', async () => (await readAll(api, 'failed')).length === 5);
    await redriveAsBefore('--max', '1');

    await cluster.broker(1).stop();
    cluster.broker(1).start();
    await cluster.ready(120_000);
    await until('the new level', () => settle('redrive', 2));
    await expect(redriveAsBefore()).rejects.toThrow('would send them again');
    await settle('discard', 1);
    await redriveAsBefore();
    await expect
      .poll(async () => (await readAll(api, 'jobs')).slice(5).map(({ value }) => value), {
        timeout: 30_000,
      })
      .toEqual(['a', 'c', 'd', 'e']);
  },
);
