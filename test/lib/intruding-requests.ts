/** Data that a cluster must protect, and values with which the requests of `sample-requests.ts` aim at it. */
import { inspect } from 'node:util';
import { utf8Encode } from '@relevo/base/bytes';
import { BatchBuilder, NO_HEADERS } from '@relevo/record/batch-builder';

/** What a client needs before it can have rights. As in Kafka, that includes the brokers' addresses. */
export const OPEN = new Set([
  'ApiVersions',
  'DescribeCluster',
  'SaslHandshake',
  'SaslAuthenticate',
  'Login.Authenticate',
  // These refuse everybody alike.
  ...['Create', 'Renew', 'Expire', 'Describe'].map((verb) => `${verb}DelegationToken`),
]);
/** These leave out what the caller may not see. */
export const LISTINGS =
  /List(DeletedTopics|Groups|Queues|Schedules|Subjects|Transactions)$|DescribeArchive$/;
export const REFUSAL =
  /_AUTHORIZATION_FAILED|(?:[eE]rror|[cC]ode): (?:29|30|31|53|135)\b|granted: \[ 135 /;

export function valuesFor(topicId: string, receipt: string, { clock, crc32c }) {
  const builder = new BatchBuilder(128);
  builder.append(null, utf8Encode('intruder'), NO_HEADERS, clock.wallMs());
  const batch = builder.build({}, crc32c);
  const named = (value, ...names: string[]) => Object.fromEntries(names.map((it) => [it, value]));
  const common = {
    ...named('orders', 'name', 'topic', 'topics', 'topicName', 'topicNames', 'resourceName'),
    ...named('billing', 'group', 'groupId', 'groups', 'groupsNames', 'groupIds'),
    ...named('payments', 'transactionalId', 'transactionalIds', 'v3AndBelowTransactionalId'),
    ...named(1_000, 'timeoutMs', 'maxBytes', 'partitionMaxBytes', 'transactionTimeoutMs'),
    ...named(-1, 'acks', 'leaderEpoch', 'replicationFactor'),
    start: 'earliest',
    ...named(1, 'maxRecords', 'limit', 'before', 'credit', 'committedOffset'),
    topicId,
    partitions: 0,
    memberId: 'member',
    rebalanceTimeoutMs: 10_000,
  };
  const grpc = {
    ...common,
    batch,
    tokens: receipt,
    value: utf8Encode('intruder'),
    execute: true,
    earliest: true,
    ...named({ 'retention.ms': '1000' }, 'AlterTopicConfigRequest.set'),
    ...named(-1, 'lastEpoch'),
    'DescribeMqttClientRequest.clientId': 'pump',
    'DeleteMqttSessionRequest.clientId': 'pump',
    'ListMqttClientsRequest.limit': 100,
    everyMs: 366 * 86_400_000,
    'RemoveScheduleRequest.name': 'secret-schedule',
    ...named(null, 'cron', 'timeZone', 'catchUp'),
    ...named(null, 'assignment', 'headers', 'acknowledgements', 'current', 'owned'),
    ...named(null, 'ProduceRequest.transactionalId', 'DeleteTopicRequest.topicId'),
    ...named(2, 'CreateTopicRequest.partitions', 'CreatePartitionsRequest.partitions'),
    'CreateTopicRequest.name': 'new',
    ...named({}, 'AlterQueueRequest.set', 'CreateQueueRequest.set'),
    holder: 'holder',
    ...named(true, 'users', 'acls', 'quotas', 'DescribeSecurityRequest.roles'),
    ...named(null, 'setPasswords', 'setQuotas'),
    user: 'other',
    role: 'readers',
    principal: 'User:other',
    'AclRule.host': '*',
    ...named('read', 'AclRule.action', 'WantedRight.action'),
    ...named('topic', 'AclRule.type', 'WantedRight.type'),
    subject: 'orders-value',
    'NewSchema.type': 'AVRO',
    'NewSchema.text': '["null","int"]',
    ...named(null, 'NewSchema.references', 'GetSchemaRequest.subject'),
    'GetSchemaRequest.id': 1,
    'RecordWithId.id': 'once',
    compatibility: 'NONE',
  };
  const kafka = {
    ...common,
    records: batch,
    resourceType: 2,
    value: '1000',
    count: 2,
    numPartitions: 1,
    ...named('billing', 'key', 'coordinatorKeys'),
    ...named('retention.ms', 'AlterableConfig.name', 'CreatableTopicConfig.name'),
    ...named(0, 'partitionIndexes', 'ConsumerGroupHeartbeatRequest.memberEpoch'),
    ...named(null, 'assignments', 'cursor', 'forgottenTopicsData', 'replicaState'),
    ...named(null, 'ProduceRequest.transactionalId', 'DeleteTopicState.name', 'topicNames'),
    ...named(null, 'acknowledgementBatches', 'ConsumerGroupHeartbeatRequest.topicPartitions'),
    'CreatableTopic.name': 'new',
    subscribedTopicNames: 'orders',
    protocolType: 'consumer',
    protocolName: 'range',
    ...named(3, 'resourcePatternType', 'operation', 'permissionType'),
    ...named(1, 'resourceTypeFilter', 'patternTypeFilter', 'OpData.value'),
    ...named(null, 'users', 'components'),

    principal: 'User:other',
    entityType: 'user',
    entityName: 'other',
    'OpData.key': 'producer_byte_rate',
    sessionTimeoutMs: 10_000,
    clientSoftwareName: 'test',
    clientSoftwareVersion: '1',
  };
  return { grpc, kafka };
}

/** Bytes appear as text, so that a record in a response is found. */
export const textOf = (value: unknown): string =>
  inspect(
    JSON.parse(
      JSON.stringify(value, function (key) {
        const part = this[key];
        if (part instanceof Error) return { code: part.code, message: part.message };
        return part instanceof Uint8Array ? Buffer.from(part).toString('latin1') : part;
      }),
    ),
    { depth: null, breakLength: Infinity, maxArrayLength: null, maxStringLength: null },
  );

/** All that no request names is called "secret". */
export async function createSecrets(relevo) {
  for (const topic of ['secret-deleted', 'orders']) {
    await relevo.admin.createTopic({ topic, partitions: 1 });
    await relevo.admin.deleteTopic(topic);
  }
  await relevo.admin.createTopic({ topic: 'secret-topic', partitions: 1 });
  const { topicId } = await relevo.admin.createTopic({ topic: 'orders', partitions: 1 });
  const record = { topic: 'orders', value: 'secret record' };
  await relevo.producer().schedule(record, { name: 'secret-schedule', everyMs: 366 * 86_400_000 });
  const [{ token }] = await relevo.producer({ receiptTokens: true }).send([record, record]);
  for (const [transactionalId, group] of [
    ['payments', 'billing'],
    ['secret-id', 'secret-group'],
  ]) {
    await relevo.producer({ transactionalId }).transaction((tx) => void tx.send(record));
    await relevo.admin.resetGroupOffsets({
      group,
      topics: [{ topic: 'orders' }],
      to: 'earliest',
      execute: true,
    });
  }
  await relevo.admin.queues.alter({
    group: 'secret-queue',
    mustExist: false,
    set: { 'share.delivery.count.limit': '3' },
  });
  for (const subject of ['orders-value', 'secret-subject'])
    await relevo.admin.schemas.register({
      subject,
      type: 'AVRO',
      text: '{"type":"int","note":"secret"}',
    });
  await relevo.admin.security.setPassword({ user: 'secret-user', password: 'any' });
  await relevo.admin.security.allow({ user: 'secret-user', consume: 'secret-topic' });
  await relevo.admin.security.setQuotas({
    quotas: [{ user: 'secret-user', name: 'producer_byte_rate', rate: 1000 }],
  });
  return { topicId, token };
}
