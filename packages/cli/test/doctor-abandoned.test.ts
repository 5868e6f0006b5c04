/** The doctor examines a real broker, with its own clock ten days ahead. */
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { relevo as run } from './host.ts';
import { StartedCluster } from './started-cluster.ts';

let cluster: StartedCluster;
beforeAll(async () => {
  cluster = await StartedCluster.start(1);
});
afterAll(() => cluster.destroy());

const relevo = (...argv: string[]) => run(argv, { env: { RELEVO_BOOTSTRAP: cluster.bootstrap } });

async function abandonedAfter(days: number) {
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + days * 86_400_000 + 60_000 });
  const { stdout } = await relevo('doctor', '--json').finally(() => vi.useRealTimers());
  return JSON.parse(stdout).checks.filter(({ check }) => check === 'abandoned');
}

test('the doctor names what looks abandoned, and its commands delete that', async () => {
  const client = await Relevo.connect({ brokers: [cluster.bootstrap] });
  onTestFinished(() => client.close());
  for (const topic of ['orders', 'other']) await client.admin.createTopic({ topic, partitions: 1 });
  await client.producer().send(['a', 'b', 'c'].map((value) => ({ topic: 'orders', value })));
  const reset = { topics: [{ topic: 'orders' }], execute: true };
  await client.admin.resetGroupOffsets({ ...reset, group: 'stopped', to: { offset: 1 } });
  await client.admin.resetGroupOffsets({ ...reset, group: 'moved', to: { offset: 2 } });
  await relevo('queue', 'create', 'mailer', '--topic', 'orders');
  const moved = client.consumer({ group: 'moved', topics: ['other'], from: 'earliest' });
  await moved.start();
  const lag = async () => (await client.admin.queues.describe('mailer')).partitions[0]?.lag;
  await vi.waitFor(async () => expect(await lag()).toBe(3), { timeout: 30_000 });

  expect(await abandonedAfter(6)).toEqual([]);
  const findings = await abandonedAfter(10);
  expect(findings.map(({ subject, found }) => `${subject}: ${found}`)).toEqual([
    'queue mailer: no worker for 10 days; it has 3 unfinished jobs',
    'group stopped: no member and no commit for 10 days; it has 2 unread records',
    'group moved in topic orders: no member has read this topic for 10 days; it has 1 unread record',
  ]);
  for (const { change } of findings) {
    const outcome = await relevo(...change.split(': relevo ')[1].split(' '));
    expect(outcome).toMatchObject({ exitCode: 0 });
  }
  expect(await abandonedAfter(10)).toEqual([]);
  expect((await client.admin.listGroups()).groups).toMatchObject([{ group: 'moved' }]);
}, 60_000);
