/** The rate limit of a queue, and the warnings about its settings, with real brokers and through each protocol. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { Relevo } from '@relevo/client';
import { IncrementalAlterConfigsApi } from '@relevo/kafka-protocol/gen/apis';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestCluster } from '../../lib/cluster.ts';
import { API, clientOf } from '../../lib/http.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { CLI, ROOT } from '../../lib/paths.ts';
import { until } from '../../lib/wait.ts';

const topics = ['urgent', 'normal'];
const ORDER = expect.stringContaining('ordering holds within each topic');
let cluster: TestCluster, relevo: Relevo;

const node = (...words: string[]) => promisify(execFile)(process.execPath, words, { cwd: ROOT });
const queueCommand = (line: string) =>
  node(CLI, 'queue', ...line.split(' '), '--bootstrap', cluster.bootstrap.join());

beforeAll(async () => {
  cluster = await TestCluster.start({
    settings: { ...API, 'share.coordinator.state.topic.num.partitions': 1 },
  });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  for (const topic of topics) {
    await relevo.admin.createTopic({ topic, partitions: 3 });
    await relevo
      .producer()
      .send(Array.from({ length: 2_000 }, (_, n) => ({ topic, key: `${n}`, value: '' })));
  }
});
afterAll(async () => {
  await relevo?.close();
  await cluster?.destroy();
});

test('the command line, HTTP and the Kafka protocol warn of ordering with several topics', async () => {
  const api = clientOf({ brokers: [cluster.broker(1)] });
  const take = (topic: string) => api.ok('POST /v1/queues/ordered/take', { topic, waitMs: 10_000 });
  for (const topic of topics) expect(await take(topic)).not.toHaveProperty('warnings');
  expect.soft((await queueCommand('alter ordered -c share.ordering=key')).stderr).toEqual(ORDER);
  expect.soft((await queueCommand('describe ordered')).stdout).toEqual(ORDER);
  const set = { 'share.ordering': 'key' };
  expect
    .soft((await api.ok('PATCH /v1/queues/ordered/settings', { set })).warnings)
    .toEqual([ORDER]);
  await take('urgent');
  expect.soft((await take('normal')).warnings).toEqual([ORDER]);
  const kafka = await KafkaConnection.open(cluster.broker(1).kafkaAddress);
  const configs = [{ name: 'share.ordering', value: 'key', configOperation: 0 }];
  const resources = [{ resourceType: 32, resourceName: 'ordered', configs }];
  const { responses } = await kafka.call(IncrementalAlterConfigsApi, {
    resources,
    validateOnly: false,
  });
  kafka.socket.destroy();
  expect(responses).toMatchObject([{ errorCode: 0, errorMessage: ORDER }]);
});

test('the default logger shows a setting that was deleted from the code, with a command that resets it', async () => {
  const logOf = async (options: string) => {
    const program = `import { Relevo } from '@relevo/client';
      const relevo = await Relevo.connect({ bootstrap: '${cluster.bootstrap[0]}' });
      for await (const job of relevo.queue({ group: 'mailer', topics: ['normal'], ${options} })) break;
      await relevo.close();`;
    return (await node('--input-type=module', '-e', program)).stderr;
  };
  expect(await logOf('retry: { attempts: 1 }')).not.toContain('stored settings');
  const reset = 'alter mailer --unset share.delivery.count.limit';
  expect(await logOf('')).toContain(`relevo queue ${reset}`);
  await queueCommand(reset);
  expect(await logOf('')).not.toContain('stored settings');
});

test('over HTTP, a take that does not wait gets the one job that the limit allows', async () => {
  await queueCommand(
    'create hourly --topic normal -c share.rate.limit.max=1 -c share.rate.limit.per.ms=3600000',
  );
  expect((await queueCommand('describe hourly')).stdout).toMatch(/share.rate.limit.max +1\b/);
  const api = clientOf(cluster);
  const take = async () =>
    (await api.ok('POST /v1/queues/hourly/take', { topic: 'normal', limit: 10, waitMs: 0 })).jobs
      .length;
  expect(await until('a job', async () => (await take()) || undefined)).toBe(1);
  expect([await take(), await take(), await take()]).toEqual([0, 0, 0]);
});

test('workers share one limit, also when its coordinator is killed', async () => {
  const max = 50;
  const beginMs = performance.now();
  const times: number[] = [];
  const workers = [1, 2, 3].map(() =>
    relevo.queue({ group: 'limited', topics, rateLimit: { max, perMs: 1_000 } }),
  );
  const running = workers.map((queue) =>
    queue.run({ concurrency: 10, handler: () => times.push(performance.now()) }),
  );
  await until('100 jobs', () => times.length >= 100);
  const { partitions } = await relevo.admin.describeTopic('__share_group_state');
  await cluster.broker(partitions[0].leader).kill();
  await until('250 jobs', () => times.length >= 250);
  await Promise.all([...running, ...workers.map((queue) => queue.close())]);
  // All windows begin before the first job, so a busy machine cannot fail this. The simulator checks the others.
  expect(times.filter((atMs, n) => n > (max * (atMs - beginMs + 100)) / 1_000)).toEqual([]);
});
