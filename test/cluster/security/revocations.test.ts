/** What a user has set up or taken must not outlive its rights. */
import { Relevo } from '@relevo/client';
import {
  GroupAdminService,
  groupSubscribe,
  groupSubscription,
} from '@relevo/rpc/gen/client/groups';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { relevo as command } from '../../../packages/cli/test/host.ts';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { API, basicLogin, httpClient } from '../../lib/http.ts';
import { ADMIN, secureFiles } from '../../lib/secure-files.ts';
import { until } from '../../lib/wait.ts';
import { ONE_BROKER, basic, channelTo, recorder } from './callers.ts';

const files = await secureFiles();
const { password } = ADMIN;
const DEAD_LETTERS = 'errors.deadletterqueue.topic.name';
const SOON = { timeout: 30_000 };
let cluster: TestCluster, root: Relevo;

beforeAll(async () => {
  cluster = await TestCluster.start({
    brokers: 1,
    settings: {
      ...files.settings,
      ...ONE_BROKER,
      ...LONG_TIMEOUTS,
      ...API,
      'sasl.plaintext.secrets.allowed': true,
      'security.transition': 'accept',
      'metrics.record.keys': true,
      'metrics.groups.interval.ms': 100,
      'group.stall.ms': 1000,
    },
  });
  root = await Relevo.connect({ bootstrap: cluster.bootstrap, ...files.admin });
  // As in a cluster that is secured later.
  const anonymous = await Relevo.connect({ bootstrap: cluster.bootstrap, logger: console });
  await anonymous.admin.queues.alter({
    group: 'older',
    mustExist: false,
    set: { [DEAD_LETTERS]: 'b.dead' },
  });
  await anonymous.close();
  await run('config set acl.mode=enforce');
});
afterAll(async () => {
  await root?.close();
  await cluster.destroy();
});

async function run(line: string, user = 'admin'): Promise<string> {
  const env = {
    RELEVO_BOOTSTRAP: cluster.bootstrap.join(),
    RELEVO_CA: files.settings['ssl.ca.location'],
    RELEVO_USER: user,
    RELEVO_PASSWORD: password,
  };
  const { exitCode, stdout, stderr } = await command(line.split(' '), { env });
  if (line !== 'doctor') expect(exitCode, stdout + stderr).toBe(0);
  return stdout.replaceAll(/\s+/g, ' ');
}

const http = (user: string) =>
  httpClient([cluster.broker(1).httpAddress], { headers: basicLogin(user, password) });

async function createUser(user: string, tasks: object): Promise<Relevo> {
  await root.admin.security.setPassword({ user, password });
  await root.admin.security.allow({ user, ...tasks });
  const sasl = { username: user, password };
  const sdk = await Relevo.connect({
    bootstrap: cluster.bootstrap,
    tls: files.tls,
    sasl,
    logLevel: 'silent',
  });
  onTestFinished(() => sdk.close());
  return sdk;
}

const countIn = async (topic: string) =>
  (await http('admin').ok(`GET /v1/topics/${topic}/records?from=earliest`)).records.length;

test('dead letters wait while the user who has set their topic may not write to it', async () => {
  for (const topic of ['jobs', 'b.dead']) await root.admin.createTopic({ topic, partitions: 1 });
  const sdk = await createUser('team', {
    consume: 'jobs',
    produce: 'b.dead',
    group: '*',
    manageGroup: '*',
  });
  await sdk.admin.queues.alter({
    group: 'altered',
    mustExist: false,
    set: { [DEAD_LETTERS]: 'b.dead' },
  });
  await root.producer().send({ topic: 'jobs', value: 'bad' });
  const queues = [
    { group: 'altered' },
    { group: 'joined', deadLetterTopic: 'b.dead' },
    { group: 'older' },
  ];
  const jobs = await Promise.all(
    queues.map((options) =>
      sdk
        .queue({ topics: ['jobs'], ...options })
        [Symbol.asyncIterator]()
        .next(),
    ),
  );

  const revoked = await run('acl revoke team --produce b.dead');
  for (const { value: job } of jobs) await job.reject();
  const unfinished = async (queue: string) =>
    (await root.admin.queues.describe(queue)).partitions[0].lag;
  await expect.poll(() => unfinished('older'), SOON).toBe(0);
  const examined = await run('doctor');
  expect([
    await countIn('b.dead'),
    await unfinished('altered'),
    await unfinished('joined'),
  ]).toEqual([1, 1, 1]);
  for (const text of [revoked, examined])
    expect(text).toMatch(
      /queue altered.*unfinished.*queue joined.*unfinished.*queue older.*not known/,
    );

  await root.admin.queues.alter({ group: 'altered', set: { [DEAD_LETTERS]: 'b.dead' } });
  await expect.poll(() => countIn('b.dead'), SOON).toBe(2);
  await run('acl allow team --produce b.dead');
  await expect.poll(() => countIn('b.dead'), SOON).toBe(3);
  await sdk.close();
  expect(JSON.parse(await run('user delete team --json')).queues).toEqual([
    { queue: 'joined', topic: 'b.dead', user: 'team', allowed: false },
  ]);
});

test('a pattern matches only the topics that its member may see at the moment', async () => {
  for (const topic of ['a.orders', 'b.orders'])
    await root.admin.createTopic({ topic, partitions: 4 });
  const sdk = await createUser('a', { consume: 'a.*', group: 'a.*' });
  const [read, failures] = [[], []];
  const members = [1, 2, 3, 4].map(() =>
    sdk.consumer({
      group: 'a.app',
      topics: [/\.orders$/],
      from: 'earliest',
      autoCommitIntervalMs: 10,
    }),
  );
  for (const member of members)
    member
      .run({ handler: ({ topic }) => void read.push(topic) })
      .catch((error) => failures.push(error));
  const untilEachHas = (count: number) =>
    expect
      .poll(() => [...failures, ...members.map((one) => one.assignment().length)], SOON)
      .toEqual([count, count, count, count]);
  const untilRead = async (topic: string) => {
    await root.producer().send([0, 1, 2, 3].map((partition) => ({ topic, partition })));
    await expect.poll(() => read.filter((one) => one === topic), SOON).toHaveLength(4);
  };
  await untilEachHas(1);
  expect(await run('group lag a.app', 'a')).not.toContain('b.orders');

  await run('acl allow a --consume b.orders');
  await untilEachHas(2);
  await untilRead('b.orders');
  await run('acl revoke a --consume b.orders');
  await untilEachHas(1);
  await untilRead('a.orders');
  expect(failures).toEqual([]);

  const plain = recorder();
  const subscription = groupSubscription({ topicPattern: '.*orders' });
  const value = groupSubscribe({ group: 'a.plain', subscription, start: 'earliest' });
  channelTo(cluster.bootstrap[0], files.tls, basic('a', password))
    .open(GroupAdminService.consume, plain)
    .send({ request: { case: 'subscribe', value } });
  await until('a record', () => plain.messages.some(({ records }) => records.length > 0));
  expect(await run('group lag a.plain', 'a')).not.toContain('b.orders');
});

test.each([
  ['groups', { start: 'earliest', leaseMs: 3_600_000 }, 'records'],
  ['queues', {}, 'jobs'],
])(
  'a take from %s over HTTP is given back when its right is lost',
  async (name, options, field) => {
    await root.admin.createTopic({ topic: name, partitions: 1 });
    await root.producer().send({ topic: name, value: 'work' });
    await root.admin.queues.alter({
      group: 'queues',
      mustExist: false,
      set: { 'share.record.lock.duration.ms': '3600000' },
    });
    await createUser(name, { consume: name, group: name });
    const take = async (user: string) =>
      (
        await http(user).ok(`POST /v1/${name}/${name}/take`, {
          topic: name,
          waitMs: 20_000,
          ...options,
        })
      )[field];
    expect(await take(name)).toHaveLength(1);
    await root.admin.security.revoke({ user: name, group: name });
    expect(await take('admin')).toHaveLength(1);
  },
);

test('a new user inherits neither idempotency keys, nor quotas, nor tokens from a deleted one', async () => {
  const { security } = root.admin;
  await root.admin.createTopic({ topic: 'clicks', partitions: 1 });
  const send = () =>
    http('shop').ok(
      'POST /v1/topics/clicks/records',
      { records: [{ value: 1 }] },
      { 'idempotency-key': '1' },
    );
  await createUser('shop', { produce: 'clicks' });
  await security.setQuotas({
    quotas: ['shop', ''].map((user) => ({ user, name: 'producer_byte_rate', rate: 1e9 })),
  });
  const { token } = await http('shop').ok('POST /v1/session', {});
  await send();
  await security.deleteUser({ user: 'shop' });
  await createUser('shop', { produce: 'clicks' });
  await Promise.all([send(), send()]);
  expect.soft(await countIn('clicks')).toBe(2);
  expect(await security.quotas()).toMatchObject([{ user: '' }]);
  const withToken = await http('shop').send('GET /v1/topics', undefined, {
    authorization: `Bearer ${token}`,
  });
  expect(withToken.status).toBe(401);
});

test('metrics.record.keys shows the key at which a group is stalled', async () => {
  await root.admin.createTopic({ topic: 'mail', partitions: 1 });
  await root.producer().send({ topic: 'mail', key: 'anna' });
  const records = root
    .consumer({ group: 'slow', topics: ['mail'], from: 'earliest' })
    [Symbol.asyncIterator]();
  await records.next();
  await until('the metric', async () =>
    (await http('admin').send('GET /metrics')).text.includes('key="anna"'),
  );
  await records.return();
});
