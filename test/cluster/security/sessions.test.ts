/** What happens to open streams and connections when a right, a user or a CA goes, or a quota comes. All on one shared port. */
import { Relevo } from '@relevo/client';
import { FetchApi } from '@relevo/kafka-protocol/gen/apis';
import { fetchPartition, fetchRequest, fetchTopic } from '@relevo/kafka-protocol/gen/fetch-request';
import { FetchService, consumeRequest } from '@relevo/rpc/gen/client/fetch';
import { QueuesService, queueSubscription, workRequest } from '@relevo/rpc/gen/client/queues';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { secureFiles } from '../../lib/secure-files.ts';
import { until } from '../../lib/wait.ts';
import { ONE_BROKER, basic, channelTo, recorder } from './callers.ts';

const files = await secureFiles();
const { tls } = files;
const otherCa = await createCertificate({ subject: 'CN=Other CA' });
files.write('ca.pem', files.authority.cert + otherCa.cert);
const clusters: TestCluster[] = [];
let withPasswords, withCertificates;

async function start(settings, login) {
  // A job that comes again within the test was released, and has not timed out.
  const longTimeouts = {
    ...LONG_TIMEOUTS,
    'group.consumer.disconnect.grace.ms': 30_000,
    'offsets.topic.num.partitions': 1,
  };
  const cluster = await TestCluster.create({
    brokers: 1,
    onePort: true,
    settings: { ...files.settings, ...ONE_BROKER, ...longTimeouts, ...settings },
  });
  clusters.push(cluster);
  cluster.broker(1).start();
  const [address] = cluster.bootstrap;
  return {
    address,
    root: await Relevo.connect({
      bootstrap: address,
      ...login,
      logLevel: 'silent',
      waitForBrokers: true,
      connectTimeoutMs: 60_000,
    }),
  };
}

beforeAll(async () => {
  const root = {
    tls: { ...tls, ...(await createCertificate({ subject: 'CN=root' }, files.authority)) },
  };
  const mutual = {
    'listener.security.protocol.map': 'default:SSL',
    'ssl.client.auth': 'required',
    'super.users': 'User:CN=root',
  };
  [withPasswords, withCertificates] = await Promise.all([
    start({}, files.admin),
    start(mutual, root),
  ]);
});

afterAll(async () => {
  await Promise.all([withPasswords?.root.close(), withCertificates?.root.close()]);
  for (const cluster of clusters) await cluster.destroy();
});

/** A user with a topic and a queue of its name, and its clients. */
async function newUser(topic: string, hasCertificate = false) {
  const { address, root } = hasCertificate ? withCertificates : withPasswords;
  const user = hasCertificate ? `CN=${topic}` : topic;
  const own = {
    ...tls,
    ...(hasCertificate && (await createCertificate({ subject: user }, otherCa))),
  };
  const [{ topicId }] = await Promise.all([
    root.admin.createTopic({ topic }),
    root.admin.security.setPassword({ user, password: 'pw' }),
    root.admin.security.allow({ user, consume: topic, produce: topic, group: `${topic}*` }),
  ]);
  const sdk = await Relevo.connect({
    bootstrap: address,
    tls: own,
    sasl: hasCertificate ? undefined : { username: user, password: 'pw' },
    logLevel: 'silent',
  });
  onTestFinished(() => sdk.close());
  const kafka = await KafkaConnection.open(address, own);
  if (!hasCertificate) await kafka.logIn(user, 'pw');
  const fetchFrom = (fetchOffset: number) =>
    kafka.call(
      FetchApi,
      fetchRequest({
        maxWaitMs: 30_000,
        minBytes: 1,
        topics: [
          fetchTopic({
            topicId,
            partitions: [fetchPartition({ fetchOffset, partitionMaxBytes: 2 ** 20 })],
          }),
        ],
      }),
    );
  return { root, user, sdk, fetchFrom, channel: channelTo(address, own, basic(user, 'pw')) };
}

const next = async (iterable) => (await iterable[Symbol.asyncIterator]().next()).value;

test.each([
  ['deleted', (security, user) => security.deleteUser({ user })],
  ['new-password', (security, user) => security.setPassword({ user, password: 'new' })],
  ['no-right', (security, user) => security.revoke({ user, consume: user })],
  ['dropped-ca', () => files.write('ca.pem', files.authority.cert)],
])(
  'a revocation ends streams and waiting fetches, and releases jobs: %s',
  async (topic, revoke) => {
    const { root, user, sdk, fetchFrom, channel } = await newUser(topic, topic === 'dropped-ca');
    await sdk.producer().send({ topic, value: 'job' });
    const groups = [`${topic}-sdk`, `${topic}-relayed`];
    for (const group of groups)
      await root.admin.queues.alter({
        group,
        mustExist: false,
        set: { 'share.auto.offset.reset': 'earliest' },
      });
    const [reader, worker] = [recorder(), recorder()];
    const waiting = fetchFrom(1).catch(({ message }) => message);
    const consuming = next(sdk.consumer({ topics: [topic] })).catch(({ code }) => code);
    channel.subscribe(
      FetchService.consume,
      consumeRequest({ topic, from: { case: 'earliest', value: true } }),
      reader,
    );
    channel.open(QueuesService.work, worker).send(
      workRequest({
        credit: 1,
        subscribe: queueSubscription({ group: groups[1], topics: [topic] }),
      }),
    );
    await next(sdk.queue({ group: groups[0], topics: [topic] }));
    await until(
      'a record and a job',
      () => reader.messages.length > 0 && worker.messages.some(({ jobs }) => jobs.length > 0),
    );

    await revoke(root.admin.security, user);
    const status = topic === 'no-right' ? 'PERMISSION_DENIED' : 'UNAVAILABLE';
    expect(await Promise.all([reader.ended, worker.ended])).toMatchObject([{ status }, { status }]);
    expect(await waiting).toMatch('closed');
    expect(await consuming).toBe(
      topic === 'no-right' ? 'TOPIC_AUTHORIZATION_FAILED' : 'SASL_AUTHENTICATION_FAILED',
    );
    for (const group of groups) {
      const job = await next(root.queue({ group, topics: [topic] }));
      expect(String(job.value)).toBe('job');
      await job.accept();
    }
  },
  25_000,
);

test('a producer whose user is deleted learns why', async () => {
  const { root, user, sdk } = await newUser('writer');
  const producer = sdk.producer();
  await producer.send({ topic: user, value: 'before' });
  await root.admin.security.deleteUser({ user });
  await expect(producer.send({ topic: user, value: 'after' })).rejects.toMatchObject({
    code: 'SASL_AUTHENTICATION_FAILED',
  });
});

test('quotas slow a client down, and nothing fails', async () => {
  const { root, user, sdk, fetchFrom } = await newUser('greedy');
  await root.admin.security.setQuotas({
    quotas: ['producer_byte_rate', 'consumer_byte_rate'].map((name) => ({
      user,
      name,
      rate: 100_000,
    })),
  });
  const producer = sdk.producer();
  const startMs = performance.now();
  for (const bytes of [200_000, 1])
    await producer.send({ topic: user, value: Buffer.alloc(bytes) });
  const producedMs = performance.now();
  expect(producedMs - startMs).toBeGreaterThan(950);
  expect((await fetchFrom(0)).throttleTimeMs).toBeCloseTo(1000, -2);
  expect((await next(sdk.consumer({ topics: [user], from: 'earliest' }))).value).toHaveLength(
    200_000,
  );
  expect(performance.now() - producedMs).toBeGreaterThan(950);
});

test('a worker that is far above its quota can still accept its job', async () => {
  const { root, user, sdk } = await newUser('worker');
  await root.admin.security.setQuotas({
    quotas: [{ user, name: 'consumer_byte_rate', rate: 1000 }],
  });
  await root.admin.queues.alter({
    group: user,
    mustExist: false,
    set: { 'share.auto.offset.reset': 'earliest' },
  });
  await sdk.producer().send({ topic: user, value: Buffer.alloc(200_000) });
  const job = await next(sdk.queue({ group: user, topics: [user] }));
  await expect(job.accept()).resolves.toBeUndefined();
}, 25_000);

test('why names a denial of describe, which stops a consumer too', async () => {
  const { root, user, sdk } = await newUser('blind');
  await root.admin.security.deny({ user, monitor: true });
  expect((await sdk.admin.security.why({ consume: user })).rights).toMatchObject([
    { action: 'read', allowed: true },
    { action: 'describe', allowed: false },
  ]);
});

test('topics and connections above a quota are refused', async () => {
  const { root, user, sdk } = await newUser('busy');
  await root.admin.security.allow({ user, manage: 'busy*' });
  await root.admin.security.setQuotas({
    quotas: ['controller_mutation_rate', 'connection_creation_rate'].map((name) => ({
      user,
      name,
      rate: 0.01,
    })),
  });
  await expect(sdk.admin.createTopic({ topic: 'busy 0' })).rejects.toThrow('invalid');
  await sdk.admin.createTopic({ topic: 'busy-1' });
  await expect(sdk.admin.createTopic({ topic: 'busy-2', timeoutMs: 1000 })).rejects.toThrow(
    'controller_mutation_rate',
  );
  const events = recorder();
  for (let count = 0; count < 2; count++) {
    channelTo(withPasswords.address, tls, basic(user, 'pw')).subscribe(
      FetchService.consume,
      consumeRequest({ topic: user }),
      events,
    );
  }
  expect(await events.ended).toMatchObject({ code: 'THROTTLING_QUOTA_EXCEEDED' });
});
