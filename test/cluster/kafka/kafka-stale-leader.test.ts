/** The workaround `stale_leader`, as raw requests. `chaos --zones` has the real librdkafka. */
import { Relevo } from '@relevo/client';
import { ApiVersionsApi, FetchApi } from '@relevo/kafka-protocol/gen/apis';
import { fetchPartition, fetchRequest, fetchTopic } from '@relevo/kafka-protocol/gen/fetch-request';
import { kafkaErrorCode } from '@relevo/kafka-server/error-numbers';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { until } from '../../lib/wait.ts';

/** The last version with the names of topics. */
const BY_NAME = 12;
const topic = 'orders';

let cluster: TestCluster;
let leader: number;
let other: number;

beforeAll(async () => {
  cluster = await TestCluster.start({
    settings: { ...LONG_TIMEOUTS, 'replica.selector.class': 'rack-aware' },
    settingsOf: (id) => ({ 'broker.rack': `zone-${id}` }),
  });
  const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
  await relevo.admin.createTopic({ topic, partitions: 1, replicationFactor: 1 });
  [{ leader }] = (await relevo.admin.describeTopic(topic)).partitions;
  other = (leader % 3) + 1;
  await relevo.close();
});
afterAll(() => cluster?.destroy());

/** Fetches from a broker that does not lead. The leader's epoch is 0. */
async function fetchElsewhere({
  software = 'librdkafka',
  rackId = `zone-${leader}`,
  currentLeaderEpoch = 0,
} = {}) {
  const client = await KafkaConnection.open(cluster.broker(other).kafkaAddress);
  onTestFinished(() => client.close());
  const names = { clientSoftwareName: software, clientSoftwareVersion: '2.16.1' };
  await client.call(ApiVersionsApi, names, 3);
  const partitions = [fetchPartition({ currentLeaderEpoch, partitionMaxBytes: 1 })];
  const request = fetchRequest({ rackId, topics: [fetchTopic({ topic, partitions })] });
  return until('the broker to know the topic', async () => {
    const [data] = (await client.call(FetchApi, request, BY_NAME)).responses[0].partitions;
    return data.errorCode !== kafkaErrorCode('UNKNOWN_TOPIC_OR_PARTITION') && data;
  });
}

test('librdkafka is redirected if it knows the leader in its zone, and fetches elsewhere', async () => {
  expect(await fetchElsewhere()).toMatchObject({ errorCode: 0, preferredReadReplica: leader });
});

test.each([
  ['another client', { software: 'apache-kafka-java' }],
  ['librdkafka without a rack', { rackId: '' }],
  ['librdkafka in another zone', { rackId: 'zone-9' }],
  ['librdkafka that may not know the leader', { currentLeaderEpoch: -1 }],
])('%s gets the usual error', async (_, options) => {
  expect(await fetchElsewhere(options)).toMatchObject({
    errorCode: kafkaErrorCode('NOT_LEADER_OR_FOLLOWER'),
    preferredReadReplica: -1,
    currentLeader: { leaderId: -1 },
  });
});
