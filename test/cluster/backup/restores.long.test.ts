/** Real clusters that are restored while the clients of the old one keep running. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { Relevo } from '@relevo/client';
import * as apis from '@relevo/kafka-protocol/gen/apis';
import { findCoordinatorRequest } from '@relevo/kafka-protocol/gen/find-coordinator-request';
import { heartbeatRequest } from '@relevo/kafka-protocol/gen/heartbeat-request';
import { initProducerIdRequest } from '@relevo/kafka-protocol/gen/init-producer-id-request';
import { joinGroupRequest } from '@relevo/kafka-protocol/gen/join-group-request';
import { syncGroupRequest } from '@relevo/kafka-protocol/gen/sync-group-request';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';
import { crc32c } from '@relevo/record/crc32c';
import { connectAsync } from 'mqtt';
import { expect, onTestFinished, test } from 'vitest';
import type { TestCluster } from '../../lib/cluster.ts';
import { basicLogin, httpClient } from '../../lib/http.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { ROOT } from '../../lib/paths.ts';
import { freePorts } from '../../lib/ports.ts';
import { ADMIN, secureFiles } from '../../lib/secure-files.ts';
import { storeDirectory } from '../../lib/store-directory.ts';
import { until } from '../../lib/wait.ts';
import { readRecorded, unpackRecorded } from '../../upgrade/recorded-cluster.ts';
import { operate } from './operator.ts';

/** A client of Kafka's protocol. It can use the identity that it got from another cluster. */
async function kafkaOf(cluster: TestCluster) {
  const connection = await KafkaConnection.open(cluster.kafka);
  onTestFinished(() => connection.close());
  const call = (api, request, version: number) =>
    until('a final answer', async () => {
      const answer = await connection.call(api, request, version);
      const codes = [...JSON.stringify(answer).matchAll(/rrorCode":(\d+)/g)].map(([, n]) => +n);
      const retries = Object.values(ERROR_CODE_TABLE).some(
        (one) => one.retriable && codes.includes(one.number),
      );
      return !retries && { ...answer, errorCode: Math.max(...codes) };
    });
  const write = ({ transactionalId = null, ...producer }, baseSequence: number, value: string) => {
    const builder = new BatchBuilder(100);
    builder.append(null, value, NO_HEADERS, Date.now());
    const options = { ...producer, baseSequence, isTransactional: transactionalId !== null };
    const partitionData = [{ index: 0, records: builder.build(options, crc32c) }];
    const topicData = [{ name: 'ledger', partitionData }];
    return call(apis.ProduceApi, { transactionalId, acks: -1, timeoutMs: 5000, topicData }, 8);
  };
  const init = async (transactionalId: string | null) => {
    const request = initProducerIdRequest({ transactionalId, transactionTimeoutMs: 900_000 });
    return { transactionalId, ...(await call(apis.InitProducerIdApi, request, 4)) };
  };
  return { call, write, init };
}

test("a restore fences Kafka's producers and members, and drops the offsets in their transactions", async () => {
  const store = storeDirectory();
  const settings = {
    'transaction.state.log.num.partitions': 1,
    'group.initial.rebalance.delay.ms': 0,
  };
  const [old, fresh] = await Promise.all([operate(store, { settings }), operate(store)]);
  await old.ok('topic create ledger -p 1');
  const { call, write, init } = await kafkaOf(old.cluster);
  for (const keyType of [0, 1])
    await call(apis.FindCoordinatorApi, findCoordinatorRequest({ key: 'g', keyType }), 2);
  const protocols = [{ name: 'any', metadata: new Uint8Array() }];
  const joining = {
    groupId: 'g',
    protocolType: 'other',
    sessionTimeoutMs: 300_000,
    rebalanceTimeoutMs: 60_000,
    protocols,
  };
  const { memberId, generationId } = await call(apis.JoinGroupApi, joinGroupRequest(joining), 3);
  const member = { groupId: 'g', memberId, generationId };
  const [teller, idempotent] = [await init('teller'), await init(null)];
  const partitions = [{ partitionIndex: 0, committedOffset: 1, committedMetadata: '' }];
  const answers = [
    await call(apis.SyncGroupApi, syncGroupRequest(member), 2),
    await write(idempotent, 0, 'first'),
    await call(
      apis.AddPartitionsToTxnApi,
      {
        v3AndBelowTransactionalId: 'teller',
        v3AndBelowProducerId: teller.producerId,
        v3AndBelowProducerEpoch: teller.producerEpoch,
        v3AndBelowTopics: [{ name: 'ledger', partitions: [0] }],
      },
      2,
    ),
    await write(teller, 0, 'debit'),
    await call(apis.AddOffsetsToTxnApi, { ...teller, groupId: 'g' }, 2),
    await call(
      apis.TxnOffsetCommitApi,
      { ...teller, groupId: 'g', topics: [{ name: 'ledger', partitions }] },
      1,
    ),
  ];
  expect(answers.filter(({ errorCode }) => errorCode !== 0)).toEqual([]);
  await old.ok('backup create');
  await write(teller, 1, 'credit');

  await fresh.ok('backup restore latest --execute');
  const later = await kafkaOf(fresh.cluster);
  const commit = await later.call(apis.EndTxnApi, { ...teller, committed: true }, 3);
  expect.soft(commit.errorCode).toBe(ERROR_CODE_TABLE.PRODUCER_FENCED.number);
  const heartbeat = await later.call(apis.HeartbeatApi, heartbeatRequest(member), 2);
  expect.soft(heartbeat.errorCode).toBe(ERROR_CODE_TABLE.UNKNOWN_MEMBER_ID.number);
  const offsets = await later.call(
    apis.OffsetFetchApi,
    { groupId: 'g', topics: [{ name: 'ledger', partitionIndexes: [0] }], requireStable: true },
    7,
  );
  expect.soft(offsets.topics[0].partitions[0].committedOffset).toBe(-1);
  // Some clients go on with the next epoch after an error.
  for (const producerEpoch of [0, 1]) {
    const { errorCode } = await later.write({ ...idempotent, producerEpoch }, 0, 'first');
    expect.soft(errorCode).toBe(ERROR_CODE_TABLE.PRODUCER_FENCED.number);
  }
  await later.write(await later.init(null), 0, 'second');
  expect(await fresh.ok('consume ledger --from earliest --isolation read_committed')).toContain(
    'first\nsecond\n',
  );
});

test('a ledger of 90 days outlives the default retention of the new cluster', async () => {
  const store = storeDirectory();
  const settings = {
    'backup.restore.pause.ms': 0,
    'log.retention.ms': 2000,
    'log.retention.check.interval.ms': 100,
  };
  const old = await operate(store, { settings: { 'log.retention.ms': -1 } });
  const fresh = await operate(store, { settings });
  const fill = async ({ ok, cluster }, topic: string) => {
    await ok(`topic create ${topic} -p 1`);
    await using relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
    await relevo
      .producer()
      .send({ topic, value: 'ancient', timestamp: Date.now() - 90 * 86_400_000 });
  };
  const has = async (topic: string) =>
    (await fresh.ok(`consume ${topic} --from earliest`)).includes('ancient');
  await fill(old, 'ledger');
  await old.ok('backup create');
  expect
    .soft(await fresh.ok('backup restore latest'))
    .toContain('retention.ms=-1 is set on "ledger"');
  await fresh.ok('backup restore latest --execute');
  await fill(fresh, 'new');
  await until('retention in a new topic', async () => !(await has('new')));
  expect(await has('ledger')).toBe(true);
});

test('the plan for a point of an earlier version names the topics that retention will shorten', async () => {
  const { archive } = readRecorded(join(ROOT, 'test/upgrade/recordings/level-15-cb5b4500.json.gz'));
  const root = storeDirectory();
  unpackRecorded({ files: archive.store }, root);
  const secret = join(root, 'secret');
  writeFileSync(secret, 'the secret of the recorded restore point\n', { mode: 0o600 });
  const { ok } = await operate(join(root, 'store'), {
    settings: { 'archive.secret.file': secret },
  });
  expect(await ok('backup restore latest --execute')).toMatch(
    /log.retention.ms=604800000 will delete .*"tiered"/,
  );
});

test('a cluster that waits for its restore serves its operator, and no client at any door', async () => {
  const store = storeDirectory();
  const [port] = await freePorts(1);
  const settings = { 'backup.restore.wait': true, 'listener.mqtt': `127.0.0.1:${port}` };
  const [old, { ok, cluster }] = await Promise.all([operate(store), operate(store, { settings })]);
  await old.ok('topic create ledger -p 1');
  await old.ok('backup create');
  const http = httpClient([cluster.broker(1).httpAddress]);
  await using relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  const doors = {
    grpc: () => relevo.admin.createTopic({ topic: 'a', timeoutMs: 2000 }),
    http: () => http.ok('POST /v1/topics', { name: 'b' }),
    registry: () => http.ok('POST /subjects/s/versions', { schema: '"int"' }),
    mqtt: async () =>
      (await connectAsync(`mqtt://127.0.0.1:${port}`, { reconnectPeriod: 0 }, false)).end(),
    async kafka() {
      const connection = await KafkaConnection.open(cluster.kafka);
      await connection.call(apis.FindCoordinatorApi, findCoordinatorRequest({ key: 'g' }), 2);
      connection.close();
    },
  };
  for (const [door, use] of Object.entries(doors))
    expect
      .soft(await use().then(() => 'served', String), door)
      .toMatch(/waits for its restore|closed|connect/);
  expect(await http.send('GET /v1/topics')).toMatchObject({ status: 503 });
  for (const path of ['/healthz', '/readyz', '/v1/backups'])
    expect(await http.send(`GET ${path}`)).toMatchObject({ status: 200 });
  for (const line of ['doctor', 'cluster status', 'backup status', 'backup list', 'backup verify'])
    await ok(line);
  await ok('backup restore latest --execute');
  for (const use of Object.values(doors)) await use();
});

test('a user whom the restore will bring back is told to try again', async () => {
  const files = await secureFiles();
  const env = { RELEVO_CA: files.settings['ssl.ca.location'], RELEVO_PASSWORD: ADMIN.password };
  const settings = {
    ...files.settings,
    'sasl.plaintext.secrets.allowed': true,
    'backup.restore.wait': true,
  };
  const { ok, cluster } = await operate(storeDirectory(), { settings, env });
  await ok('backup list --user admin');
  const options = { headers: basicLogin('anna', 'hers') };
  const { text } = await httpClient([cluster.broker(1).httpAddress], options).send(
    'GET /v1/session',
  );
  expect(JSON.parse(text)).toMatchObject({ code: 'LOGIN_UNAVAILABLE', retriable: true });
});
