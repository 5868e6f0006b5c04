/** What a topic's restore does about its groups and queues. */
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { httpClient } from '../../lib/http.ts';
import { storeDirectory } from '../../lib/store-directory.ts';
import { until } from '../../lib/wait.ts';
import { operate } from './operator.ts';

test('after a wrong delete-records, a group gets its six unread records once the operator has chosen', async () => {
  const { ok, fails, json, cluster } = await operate(storeDirectory(), {
    settings: { 'share.coordinator.state.topic.num.partitions': 2 },
  });
  await ok('topic create orders -p 1');
  await ok('produce orders', { stdin: '0\n1\n2\n3\n4\n5\n6\n7\n8\n9\n' });
  await ok('consume orders --group billing --from earliest --max 4');
  await ok('queue create mailer --topic orders');
  await ok('queue reset mailer --to 7 --execute');
  const { id } = await json('backup create');
  await ok('topic delete-records orders --before latest');

  const restore = `backup restore ${id} --topic orders`;
  const preview = /billing +group +0 +4 +0 +10 +6\n+mailer +queue +0 +7 +0 +10 +3\n/;
  const taken = await fails(restore);
  expect(taken).toContain('delete that topic first');
  await ok(`${restore} --as copy`);
  expect(await ok('group export billing')).toBe('orders,0,4\n');
  await ok('topic delete orders');
  const asked = await fails(restore);
  for (const text of [taken, asked]) expect(text).toMatch(preview);
  expect(await ok('topic list')).not.toContain('orders');
  const api = httpClient([cluster.broker(1).httpAddress]);
  const path = `/v1/backups/points/${id}/topics/orders`;
  expect((await api.ok(`GET ${path}`)).readers).toMatchObject([{ offsets: [4] }, { offsets: [7] }]);
  expect((await api.send(`POST ${path}/restore`, {})).text).toContain('POLICY_VIOLATION');

  // This member would start at the end as soon as the topic appears.
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap, logLevel: 'error' });
  onTestFinished(() => relevo.close());
  const seen: number[] = [];
  const consumer = relevo.consumer({ group: 'billing', topics: [/^orders$/], from: 'latest' });
  const running = consumer.run({ handler: ({ offset }) => void seen.push(offset) });
  await until(
    'the member',
    async () => (await relevo.admin.describeGroup('billing')).members.length > 0,
  );
  await ok(/relevo (backup restore [^;]*point[^;]*);/.exec(asked)?.[1] ?? asked);
  await until('the unread records', () => seen.length >= 6, { state: () => seen });
  expect(seen).toEqual([4, 5, 6, 7, 8, 9]);
  await consumer.close();
  await running;
  expect((await relevo.admin.queues.describe('mailer')).partitions).toMatchObject([{ lag: 3 }]);
});
