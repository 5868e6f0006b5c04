/** `@relevo/testing` as users' tests use it. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, readdirSync, rmSync, statSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Relevo, serializers } from '@relevo/client';
import { startCluster } from '@relevo/testing';
import type { ClusterOptions, TestCluster } from '@relevo/testing';
import { afterAll, afterEach, describe, expect, test, vi } from 'vitest';
import { until } from '../../lib/wait.ts';

/** Its own, because other tests run at the same time. */
const temporary = mkdtempSync(join(tmpdir(), 'relevo-test-'));
process.env['TMPDIR'] = temporary;
afterAll(() => rmSync(temporary, { recursive: true, force: true }));

const closers: (() => Promise<void> | void)[] = [];
afterEach(async () => {
  for (const close of closers.splice(0).toReversed()) await close();
});

async function started(options: ClusterOptions = {}): Promise<TestCluster> {
  const cluster = await startCluster(options);
  closers.push(() => cluster.stop());
  return cluster;
}

async function connected(cluster: TestCluster): Promise<Relevo> {
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap, logLevel: 'silent' });
  closers.push(() => relevo.close());
  return relevo;
}

function newDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'relevo-kept-'));
  closers.push(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** The first `count` values of a topic. */
async function valuesOf(relevo: Relevo, topic: string, count: number): Promise<string[]> {
  const values: string[] = [];
  for await (const record of relevo.consumer({ topics: [topic], from: 'earliest' })) {
    values.push(String(record.value));
    if (values.length === count) break;
  }
  return values;
}

const connections = (): number =>
  process.getActiveResourcesInfo().filter((name) => name.startsWith('TCP')).length;

const temporaryIn = (directory: string): string[] =>
  readdirSync(directory).filter((name) => name.startsWith('relevo-testing-'));

/** What this process holds open, and the directories of clusters. */
const possessions = (): unknown => ({
  connections: connections(),
  descriptors: readdirSync('/proc/self/fd').length,
  listeners: process.eventNames().map((name) => [String(name), process.listenerCount(name)]),
  directories: temporaryIn(tmpdir()),
});

/** Returns the addresses of the cluster. */
async function oneCluster(): Promise<readonly string[]> {
  const cluster = await startCluster();
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap });
  await relevo.admin.createTopic({ topic: 'orders' });
  await relevo.producer().send({ topic: 'orders', value: 'paid' });
  await relevo.close();
  await cluster.stop();
  return [...cluster.bootstrap, ...cluster.httpUrls.map((url) => new URL(url).host)];
}

/** The first cluster and the first client load code, which leaves some descriptors. */
async function possessionsAfterOneCluster(): Promise<unknown> {
  await oneCluster();
  await until('its connections to be closed', () => connections() === 0);
  return possessions();
}

const isListening = (address: string): Promise<boolean> =>
  new Promise((resolve) => {
    const [host, port] = address.split(':');
    const socket = connect(Number(port), host);
    socket.once('error', () => resolve(false));
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
  });

describe('nothing stays behind', () => {
  test('after 20 clusters, one after the other', async () => {
    const before = await possessionsAfterOneCluster();
    const addresses: string[] = [];
    for (let round = 0; round < 20; round++) addresses.push(...(await oneCluster()));
    await until('everything to be released', () => {
      expect(possessions()).toEqual(before);
      return true;
    });
    expect(await Promise.all(addresses.map(isListening))).not.toContain(true);
  });

  test('after a failed start', async () => {
    const before = await possessionsAfterOneCluster();
    await expect(startCluster({ startTimeoutMs: 1 })).rejects.toThrow(
      /^broker \d was not ready within 1 ms: .*startTimeoutMs/,
    );
    const directory = newDirectory();
    const first = await startCluster({ directory });
    await expect(startCluster({ directory })).rejects.toThrow(
      /^broker \d cannot start: .*broker-\d is in use by/,
    );
    await first.stop();
    await until('everything to be released', () => {
      expect(possessions()).toEqual(before);
      return true;
    });
  });
});

test.each(['SIGINT', 'SIGKILL'] as const)('%s ends a process and its data', async (signal) => {
  const directory = newDirectory();
  const program = `
    const { startCluster } = await import('@relevo/testing');
    await startCluster({ brokers: 1 });
    console.log('ready');`;
  const node = ['--input-type=module'];
  const child = spawn(process.execPath, [...node, '--eval', program], {
    env: { ...process.env, TMPDIR: directory },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const closed = once(child, 'close');
  await Promise.race([once(child.stdout, 'data'), closed]);
  expect(temporaryIn(directory)).toHaveLength(1);
  child.kill(signal);
  expect(await closed).toEqual([null, signal]);
  await until('its data to be removed', () => temporaryIn(directory).length === 0);
});

describe('a cluster', () => {
  test('does not notice another one', async () => {
    const clusters = await Promise.all([started(), started({ brokers: 1 })]);
    const clients = await Promise.all(clusters.map(connected));
    for (const [index, relevo] of clients.entries()) {
      await relevo.admin.createTopic({ topic: 'orders' });
      await relevo.producer().send({ topic: 'orders', value: `of cluster ${index}` });
    }
    await clusters[0].kill(1);
    const values = await Promise.all(clients.map((relevo) => valuesOf(relevo, 'orders', 1)));
    expect(values).toEqual([['of cluster 0'], ['of cluster 1']]);
    expect(clients[0]?.clusterId).not.toBe(clients[1]?.clusterId);
  });

  test('serves HTTP on each broker that runs', async () => {
    const cluster = await started();
    await (await connected(cluster)).admin.createTopic({ topic: 'orders', partitions: 1 });
    const [first, second] = cluster.httpUrls;
    const records = '/v1/topics/orders/records';
    const events = await fetch(`${first}/v1/topics/orders/events`);
    await cluster.kill(1);
    await expect(events.text()).rejects.toThrow('terminated');
    await expect(fetch(`${first}/healthz`)).rejects.toThrow('fetch failed');

    expect(cluster.httpUrl).toBe(second);
    await fetch(`${second}${records}`, { method: 'POST', body: 'paid' });
    await cluster.restart(1);
    expect(await (await fetch(`${first}${records}?waitMs=5000`)).json()).toMatchObject({
      records: [{ value: 'paid' }],
    });
  });

  test('loses nothing acknowledged when its brokers are killed and restarted', async () => {
    const cluster = await started();
    const relevo = await connected(cluster);
    await relevo.admin.createTopic({ topic: 'orders', partitions: 3 });
    const producer = relevo.producer();
    const acknowledged: string[] = [];
    let isDone = false;
    const producing = (async (): Promise<void> => {
      for (let next = 0; !isDone; next++) {
        const values = Array.from({ length: 20 }, (_, index) => `${next}-${index}`);
        await Promise.all(values.map((value) => producer.send({ topic: 'orders', value })));
        acknowledged.push(...values);
      }
    })();
    for (const id of [1, 2, 3]) {
      const so = acknowledged.length;
      await cluster.kill(id);
      await until('records without the broker', () => acknowledged.length > so + 200);
      await cluster.restart(id);
    }
    isDone = true;
    await producing;
    const values = await valuesOf(relevo, 'orders', acknowledged.length);
    expect(values.toSorted()).toEqual(acknowledged.toSorted());
  });

  test('comes back when all its brokers are killed, and restarted in turn', async () => {
    const cluster = await started();
    const relevo = await connected(cluster);
    await relevo.admin.createTopic({ topic: 'orders' });
    await relevo.producer().send({ topic: 'orders', value: 'kept' });
    for (const id of [1, 2, 3]) await cluster.kill(id);
    for (const id of [1, 2, 3]) await cluster.restart(id);
    expect(await valuesOf(relevo, 'orders', 1)).toEqual(['kept']);
  });

  test('works while a test fakes the date', async () => {
    vi.useFakeTimers({ toFake: ['Date'], now: new Date('2040-01-01') });
    closers.push(() => void vi.useRealTimers());
    const relevo = await connected(await started());
    await relevo.admin.createTopic({ topic: 'orders' });
    await relevo.producer().send({ topic: 'orders', value: 'from the future' });
    expect(await valuesOf(relevo, 'orders', 1)).toEqual(['from the future']);
  });

  test('deletes old records at once when a test moves the date by a year', async () => {
    const settings = { 'log.retention.check.interval.ms': 100 };
    const relevo = await connected(await started({ brokers: 1, settings }));
    await relevo.admin.createTopic({ topic: 'orders', partitions: 1 });
    await relevo.producer().send({ topic: 'orders', value: 'old' });
    vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 365 * 24 * 3_600_000 });
    closers.push(() => void vi.useRealTimers());
    const starts = () => relevo.admin.listOffsets({ topic: 'orders', at: 'earliest' });
    await until('retention', async () => (await starts())[0].offset === 1);
  });

  test('keeps its leaders while a test blocks the event loop', async () => {
    const cluster = await started();
    const relevo = await connected(cluster);
    await relevo.admin.createTopic({ topic: 'orders', partitions: 3 });
    const epochs = async (): Promise<unknown> =>
      (await relevo.admin.describeTopic('orders')).partitions.map(({ leaderEpoch }) => leaderEpoch);
    const before = await epochs();
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3000);
    await relevo.producer().send({ topic: 'orders', value: 'after the pause' });
    expect(await epochs()).toEqual(before);
  });

  test('has groups: instances share the work, and bad records go to another topic', async () => {
    const cluster = await started({ brokers: 1 });
    const relevo = await connected(cluster);
    for (const topic of ['orders', 'orders.bad']) {
      await relevo.admin.createTopic({ topic, partitions: 4 });
    }
    const handled: unknown[] = [];
    const instances = [await connected(cluster), await connected(cluster)].map((client) =>
      client.consumer({
        group: 'billing',
        topics: ['orders'],
        from: 'earliest',
        value: serializers.json<{ readonly id: number }>(),
        onInvalidRecord: { deadLetterTopic: 'orders.bad' },
      }),
    );
    const running = instances.map((consumer) =>
      consumer.run({ concurrency: 4, by: 'key', handler: ({ value }) => handled.push(value?.id) }),
    );
    await until('both have partitions', () =>
      instances.every((consumer) => consumer.assignment().length === 2),
    );
    const values = ['{"id":0}', '{"id":1}', '{"id":', '{"id":3}'];
    await relevo
      .producer()
      .send(values.map((value, partition) => ({ topic: 'orders', partition, value })));
    await until('the others are handled', () => handled.length === 3);
    expect(new Set(handled)).toEqual(new Set([0, 1, 3]));
    expect(await valuesOf(relevo, 'orders.bad', 1)).toEqual(['{"id":']);
    await Promise.all(instances.map((consumer) => consumer.close()));
    await Promise.all(running);
  });

  test('continues in the directory of an earlier one', async () => {
    const directory = newDirectory();
    const earlier = await startCluster({ directory });
    const writer = await Relevo.connect({ brokers: earlier.bootstrap });
    await writer.admin.createTopic({ topic: 'orders' });
    await writer.producer().send({ topic: 'orders', value: 'kept' });
    await writer.close();
    await earlier.stop();
    await expect(startCluster({ directory, brokers: 1 })).rejects.toThrow(
      `the cluster in ${directory} has 3 brokers, not 1: use brokers: 3, or another directory`,
    );
    const relevo = await connected(await started({ directory }));
    expect(await valuesOf(relevo, 'orders', 1)).toEqual(['kept']);
  });

  test('tells its log only to those who ask', async () => {
    const events: string[] = [];
    const logger = {
      debug: (): void => undefined,
      info: (event: string): void => void events.push(event),
      warn: (): void => undefined,
      error: (): void => undefined,
      child: () => logger,
    };
    await started({ brokers: 1, logger });
    expect(events).toContain('became the active controller');
  });

  test('takes settings of brokers', async () => {
    const cluster = await started({ brokers: 1, settings: { 'num.partitions': 4 } });
    const relevo = await connected(cluster);
    await relevo.admin.createTopic({ topic: 'orders' });
    expect((await relevo.admin.describeTopic('orders')).partitions).toHaveLength(4);
  });
});

describe('a killed broker', () => {
  test('writes nothing any more', async () => {
    const directory = newDirectory();
    const cluster = await started({ directory });
    const relevo = await connected(cluster);
    await relevo.admin.createTopic({ topic: 'orders', partitions: 3 });
    const producer = relevo.producer();
    const send = (): Promise<unknown> =>
      Promise.all(
        Array.from({ length: 300 }, (_, index) =>
          producer.send({ topic: 'orders', value: `${index}` }),
        ),
      );
    const sending = send();
    await cluster.kill(1);
    const files = (): unknown =>
      readdirSync(join(directory, 'broker-1'), { recursive: true, encoding: 'utf8' })
        .toSorted()
        .map((name) => {
          const { size, mtimeMs } = statSync(join(directory, 'broker-1', name));
          return [name, size, mtimeMs];
        });
    const left = files();
    await sending;
    await send();
    expect(files()).toEqual(left);
    // A clean shutdown would have left a file that says so.
    expect(JSON.stringify(left)).not.toContain('cleanshutdown');
  });

  test('differs from one that is restarted while it runs', async () => {
    const cluster = await started({ settings: { 'leader.handback.delay.ms': 60_000 } });
    const relevo = await connected(cluster);
    await relevo.admin.createTopic({ topic: 'orders' });
    const leader = await cluster.partitionLeader('orders', 0);
    // It runs: the restart hands its partitions over first.
    await cluster.restart(leader);
    expect(await cluster.partitionLeader('orders', 0)).not.toBe(leader);
  });

  test('is replaced as a leader, and leads again after its restart', async () => {
    const cluster = await started({ settings: { 'leader.handback.delay.ms': 100 } });
    const relevo = await connected(cluster);
    await relevo.admin.createTopic({ topic: 'orders' });
    const first = await cluster.partitionLeader('orders', 0);
    await cluster.kill(first);
    expect(await isListening(String(cluster.bootstrap[first - 1]))).toBe(false);
    expect(await cluster.partitionLeader('orders', 0)).not.toBe(first);
    await expect(cluster.kill(first)).rejects.toThrow(
      `broker ${first} cannot be killed: it was killed; restart(${first}) starts it again`,
    );
    await cluster.restart(first);
    await until('it to lead again', async () => {
      return (await cluster.partitionLeader('orders', 0)) === first;
    });
  });
});

describe('partitionLeader says why there is none', () => {
  test('no such topic or partition', async () => {
    const cluster = await started({ brokers: 1 });
    const relevo = await connected(cluster);
    await relevo.admin.createTopic({ topic: 'orders' });
    await expect(cluster.partitionLeader('order', 0)).rejects.toThrow(
      'topic "order" does not exist: create it first, with admin.createTopic',
    );
    await expect(cluster.partitionLeader('orders', 1)).rejects.toThrow(
      'topic "orders" has no partition 1, only 0',
    );
  });

  test('its brokers are down', async () => {
    const cluster = await started({ brokers: 2 });
    const relevo = await connected(cluster);
    await relevo.admin.createTopic({ topic: 'orders', replicationFactor: 1, partitions: 2 });
    await cluster.kill(2);
    const leaders = await Promise.allSettled(
      [0, 1].map((partition) => cluster.partitionLeader('orders', partition)),
    );
    const failed = leaders.find((leader) => leader.status === 'rejected');
    expect(String(failed?.reason)).toMatch(
      /: orders-\d has had no leader for 4000 ms:\n  - broker 2: it was killed\nStart it with restart\(2\)$/,
    );
  });
});

test('the id of a broker is a number', async () => {
  const cluster = await started({ brokers: 1 });
  await expect(cluster.kill('1' as unknown as number)).rejects.toThrow(
    "id must be the number of a broker, from 1 to 1, not '1'",
  );
  await expect(cluster.kill(2)).rejects.toThrow('there is no broker 2: the ids are 1 to 1');
});

test.each<[unknown, string]>([
  [{ broker: 3 }, 'startCluster has no option "broker": did you mean "brokers"?'],
  [{ 'num.partitions': 3 }, "put it into settings: { 'num.partitions': … }"],
  [{ brokers: 0 }, 'brokers must be a whole number from 1 to 9, not 0'],
  [{ brokers: '3' }, "brokers must be a whole number from 1 to 9, not '3'"],
  [{ settings: [] }, "settings must be an object such as { 'num.partitions': 6 }, not []"],
  [{ settings: { 'num.partition': 1 } }, 'did you mean num.partitions?'],
  [{ settings: { 'num.partitions': 0 } }, 'num.partitions (0): must be a whole number from 1'],
  [{ settings: { 'log.dir': 'x' } }, 'log.dir cannot be set for startCluster: use the option'],
  [{ directory: '' }, "directory must be the path of a directory, not ''"],
  [{ directory: fileURLToPath(new URL('.', import.meta.url)) }, 'use a new or empty directory'],
  [{ flush: 'yes' }, "flush must be true or false, not 'yes'"],
  [{ logLevel: 'loud' }, 'logLevel must be one of debug, info, warn, error, silent'],
  [
    { logger: console },
    'logger must be an object with the methods debug, info, warn, error, child',
  ],
  [{ startTimeoutMs: -1 }, 'startTimeoutMs must be a whole number from 1'],
  [3, 'the argument of startCluster must be an object, not 3'],
])('startCluster(%o) is refused', async (options, message) => {
  await expect(startCluster(options as ClusterOptions)).rejects.toThrow(message);
});

test('the README has the example for vitest', () => {
  const [readme, example] = ['README.md', 'examples/vitest.test.ts'].map((name) =>
    readFileSync(new URL(`../../../packages/testing/${name}`, import.meta.url), 'utf8'),
  );
  expect(readme).toContain(`\`\`\`ts\n${example?.replaceAll("'@relevo/", "'relevo/")}\`\`\`\n`);
});

test('the example for node:test runs', async () => {
  const example = fileURLToPath(
    new URL('../../../packages/testing/examples/node.test.ts', import.meta.url),
  );
  const node = ['--import', 'tsx', '--test', example];
  const environment = { ...process.env, NODE_TEST_CONTEXT: undefined };
  const child = spawn(process.execPath, node, { env: environment });
  let output = '';
  child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
  child.stderr.on('data', (chunk: Buffer) => (output += chunk.toString()));
  const [code] = (await once(child, 'close')) as [number | null];
  expect(code, output).toBe(0);
  expect(output).toContain('pass 1');
});
