/** What operators ask of a running cluster: traffic and sizes by topic, sizes of logs, forgetting a broker. */
import { connect as connectHttp2 } from 'node:http2';
import { execFile, spawn } from 'node:child_process';
import { promisify } from 'node:util';
import { Relevo } from '@relevo/client';
import { AdminService } from '@relevo/rpc/gen/client/admin';
import { createIoPorts } from '@relevo/runtime/ports';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { relevo as run } from '../../../packages/cli/test/host.ts';
import { TestCluster } from '../../lib/cluster.ts';
import { until } from '../../lib/wait.ts';

let cluster: TestCluster;
let relevo: Relevo;

beforeAll(async () => {
  cluster = await TestCluster.start({ brokers: 4, settings: { 'metrics.topics.max': 1 } });
  relevo = await Relevo.connect({ brokers: cluster.bootstrap });
}, 60_000);

afterAll(async () => {
  await relevo.close();
  await cluster.destroy();
});

/** The sum of a metric over all brokers, by topic. */
async function byTopic(metric: string): Promise<Record<string, number>> {
  const sums: Record<string, number> = {};
  for (const { httpAddress } of cluster.brokers.filter(({ running }) => running)) {
    const text = await (await fetch(`http://${httpAddress}/metrics`)).text();
    for (const [, topic = '', value] of text.matchAll(
      new RegExp(`^${metric}\\{topic="(.*?)"\\} (\\S+)$`, 'gm'),
    )) {
      sums[topic] = (sums[topic] ?? 0) + Number(value);
    }
  }
  return sums;
}

test('traffic and sizes are known by topic, and the sizes of each log', async () => {
  const onThree = { assignment: [[1, 2, 3]] };
  await relevo.admin.createTopic({ topic: 'orders', ...onThree });
  await relevo.admin.createTopic({ topic: 'payments', ...onThree });
  const producer = relevo.producer();
  const values = Array.from({ length: 50 }, (_, at) => `order ${at}`);
  await Promise.all(values.map((value) => producer.send({ topic: 'orders', value })));
  await producer.send({ topic: 'payments', value: 'one' });
  let read = 0;
  for await (const _ of relevo.consumer({ topics: ['orders'], from: 'earliest' })) {
    if (++read === values.length) break;
  }
  expect(await byTopic('relevo_topic_produce_records_total')).toEqual({ orders: 50, '(other)': 1 });
  const fetched = await byTopic('relevo_topic_fetch_records_total');
  expect(fetched['orders']).toBeGreaterThanOrEqual(50);
  expect(fetched['(other)']).toBe(0);

  const dirs = await relevo.admin.describeLogDirs({ topics: ['orders'] });
  expect(dirs.map(({ broker, logs }) => [broker, logs.length])).toEqual([
    [1, 1],
    [2, 1],
    [3, 1],
    [4, 0],
  ]);
  for (const { broker, directory, freeBytes, error } of dirs) {
    expect([directory, error]).toEqual([cluster.broker(broker).directory, undefined]);
    expect(freeBytes).toBeGreaterThan(0);
  }
  const [log] = dirs[0]?.logs ?? [];
  expect(log).toMatchObject({ topic: 'orders', partition: 0, logStartOffset: 0, logEndOffset: 50 });
  const produced = await byTopic('relevo_topic_produce_bytes_total');
  expect(log?.sizeBytes).toBe(produced['orders']);
  const sizes = await byTopic('relevo_topic_log_bytes');
  expect(sizes['orders']).toBe(dirs.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0));
});

test('relevo config changes the log level and the limits of a running broker', async () => {
  const { address } = cluster.broker(2);
  const config = async (line: string): Promise<string> => {
    const argv = ['config', ...line.split(' '), '--bootstrap', cluster.broker(1).address];
    const { stdout, stderr } = await run(argv);
    return stdout + stderr;
  };
  expect(await config('set log.level=error max.calls.per.connection=10 --broker 2')).toMatch(
    /log\.level +info +default +broker 2 has error/,
  );
  expect(JSON.parse(await config('get log.level --broker 2 --json'))).toMatchObject({
    broker: 2,
    settings: [{ name: 'log.level', value: 'error', source: 'broker' }],
  });
  const session = connectHttp2(`http://${address}`);
  await until('the new limit', () => session.remoteSettings.maxConcurrentStreams === 10);
  session.destroy();
  const channel = createIoPorts({ logger: { level: 'silent' } }).transport.dial(address);
  const calls = await Promise.allSettled(
    Array.from({ length: 100 }, () =>
      channel.call(AdminService.describeCluster, {}, { deadlineMs: 10_000 }),
    ),
  );
  channel.close();
  expect(calls.filter((call) => call.status === 'rejected')).toEqual([]);

  await config('unset log.level max.calls.per.connection --broker 2');
  const events = (): string[] =>
    cluster
      .broker(2)
      .logLines()
      .map(({ event }) => event);
  await until('a line of the level info', () => events().includes('settings have changed'));
  expect(events()).not.toContain('client limit reached');

  expect(await config('get')).not.toContain('log.dir ');
  expect(await config('get --all')).toMatch(/log\.dir .* file +a change needs a restart/);
  expect(await config('get log.levle')).toContain('did you mean log.level?');
  expect(await config('set log.level')).toContain('use NAME=VALUE');
  expect(await config('set log.level=warn --dry-run')).toContain('nothing was changed');
});

test('a broker can be forgotten when it is stopped and has no replicas; it can come back', async () => {
  const { admin } = relevo;
  const ids = async (): Promise<number[]> =>
    (await admin.describeCluster()).brokers.map(({ id }) => id).toSorted((a, b) => a - b);
  await expect(admin.unregisterBroker(4)).rejects.toMatchObject({
    code: 'INVALID_REQUEST',
    message: expect.stringMatching(/^removing broker 4: .*running at 127\.0\.0\.1:\d+: stop it/),
  });
  await expect(admin.unregisterBroker(9)).rejects.toMatchObject({
    code: 'BROKER_ID_NOT_REGISTERED',
    message: expect.stringContaining('registered: 1, 2, 3, 4'),
  });
  const stopped = cluster.broker(4);
  await stopped.stop();
  const silent = (await admin.describeLogDirs()).find(({ broker }) => broker === 4);
  expect(silent?.error?.message).toContain(`asking broker 4 at ${stopped.address}`);
  await admin.unregisterBroker(4);
  expect(await ids()).toEqual([1, 2, 3]);
  stopped.start();
  await cluster.ready();
  expect(await ids()).toEqual([1, 2, 3, 4]);
});

test('a broker whose replicas would be lost cannot be forgotten', async () => {
  const { admin } = relevo;
  await admin.createTopic({ topic: 'alone', assignment: [[4, 1, 2]] });
  await cluster.broker(4).kill();
  await until('broker 4 to be fenced', async () => {
    const { brokers } = await admin.describeCluster();
    return brokers.find(({ id }) => id === 4)?.fenced === true;
  });
  await expect(admin.unregisterBroker(4)).rejects.toThrow(
    'broker 4 has replicas of 1 partitions (alone-0): start it again, or move them away with "relevo cluster decommission 4"',
  );
});

test('the command line removes a broker too', async () => {
  const relevoCommand = async (...args: string[]): Promise<unknown> => {
    const options = ['--bootstrap', cluster.broker(1).address, '--json'];
    const ran = promisify(execFile)(process.execPath, [
      cluster.cli,
      'cluster',
      ...args,
      ...options,
    ]);
    return JSON.parse(
      (await ran.catch((error: { stderr: string }) => ({ stdout: error.stderr }))).stdout,
    );
  };
  expect(await relevoCommand('remove-broker', '4')).toMatchObject({
    error: { code: 'INVALID_REQUEST', message: expect.stringContaining('has replicas') },
  });
  await relevo.admin.deleteTopic('alone');
  expect(await relevoCommand('remove-broker', '4')).toMatchObject({ removed: 4 });
});

test('variables of a Kubernetes service are ignored with one hint', async () => {
  const { configFile, running } = cluster.broker(4);
  expect(running).toBe(false);
  const links = { RELEVO_PORT: 'tcp://10.96.0.7:9093', RELEVO_SERVICE_HOST: '10.96.0.7' };
  const child = spawn(process.execPath, [cluster.cli, 'broker', '--config', configFile], {
    env: { PATH: process.env['PATH'], ...links },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const exited = new Promise((resolve) => child.once('exit', resolve));
  let said = '';
  child.stdout.on('data', (chunk: Buffer) => (said += chunk.toString()));
  try {
    await until('the broker to serve', () => said.includes('unfenced: this broker is serving'));
    const hints = said.split('\n').filter((line) => line.includes('enableServiceLinks: false'));
    expect(hints).toHaveLength(1);
    expect(JSON.parse(hints[0] ?? '')).toMatchObject({ variables: Object.keys(links) });
  } finally {
    child.kill('SIGTERM');
    await exited;
  }
});
