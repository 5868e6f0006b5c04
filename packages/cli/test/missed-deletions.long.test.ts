/** With a real broker: a group that has missed a deletion stops, and the printed command lets it go on. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { Relevo } from '@relevo/client';
import { relevo as run } from './host.ts';
import { StartedCluster } from './started-cluster.ts';

test('skip-gaps goes on without the deletion, and skips no record', async () => {
  const cluster = await StartedCluster.start(1);
  onTestFinished(() => cluster.destroy());
  const relevo = (line) => run(line.split(' '), { env: { RELEVO_BOOTSTRAP: cluster.bootstrap } });
  const client = await Relevo.connect({ bootstrap: cluster.bootstrap.split(',') });
  onTestFinished(() => client.close());
  const config = {
    'cleanup.policy': 'compact',
    'delete.retention.ms': 10_000,
    'max.compaction.lag.ms': 1_000,
  };
  await client.admin.createTopic({ topic: 'users', partitions: 1, config });
  const send = (key, value) => client.producer().send({ topic: 'users', key, value });
  await send('a', 'first');
  const consume = 'consume users --group copy --from earliest --max 1';
  expect(await relevo(consume)).toMatchObject({ exitCode: 0, stdout: 'first\n' });
  await send('a', null);
  await send('b', 'second');
  await vi.waitFor(
    async () =>
      expect((await relevo('group describe copy')).stdout).toContain('deletions at 1 to 1'),
    { timeout: 120_000, interval: 1_000 },
  );

  const { exitCode, stdout, stderr } = await relevo(consume);
  expect({ exitCode, stdout }).toEqual({ exitCode: 1, stdout: '' });
  expect(stderr).toContain('deletions at offsets 1 to 1 of users-0');
  expect(await relevo(/run: relevo (.*)/.exec(stderr)?.[1])).toMatchObject({ exitCode: 0 });
  expect(await relevo(consume)).toMatchObject({ exitCode: 0, stdout: 'second\n' });
}, 180_000);
