/** A mirror copies group offsets and ACLs from real Kafka, and a failover from it skips nothing. */
import { Relevo } from '@relevo/client';
import { kafkaAclBindingOf } from '@relevo/kafka-protocol/acl-bindings';
import * as apis from '@relevo/kafka-protocol/gen/apis';
import {
  creatableTopic,
  createTopicsRequest,
} from '@relevo/kafka-protocol/gen/create-topics-request';
import { findCoordinatorRequest } from '@relevo/kafka-protocol/gen/find-coordinator-request';
import { initProducerIdRequest } from '@relevo/kafka-protocol/gen/init-producer-id-request';
import { offsetCommitRequest } from '@relevo/kafka-protocol/gen/offset-commit-request';
import { offsetFetchRequest } from '@relevo/kafka-protocol/gen/offset-fetch-request';
import { txnOffsetCommitRequest } from '@relevo/kafka-protocol/gen/txn-offset-commit-request';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { createTopic } from '../bench/kafka-admin.ts';
import { installKafka } from '../bench/kafka.ts';
import { Fleet } from '../faults/chaos/fleet.ts';
import { withLibrdkafka } from '../faults/chaos/programs.ts';
import { KafkaConnection } from '../lib/kafka-connection.ts';

const KAFKA_SETTINGS = [
  'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer',
  'allow.everyone.if.no.acl.found=true',
  'transaction.state.log.num.partitions=1',
];
const kafka = installKafka(KAFKA_SETTINGS, { isQuick: true });
const eventually = <Value>(read: () => Value) =>
  expect.poll(read, { timeout: 30_000, interval: 300 });
const RULE = {
  principal: 'User:*',
  host: '*',
  action: 'all',
  prefixed: false,
  deny: false,
} as const;
const RULES = [
  { ...RULE, type: 'topic', name: 'ord', prefixed: true },
  { ...RULE, type: 'topic', name: 'orders', principal: 'User:eve', deny: true },
  { ...RULE, type: 'transactionalId', name: '*' },
] as const;
const ACCEPTED = { topics: [{ partitions: [{ errorCode: 0 }] }] };

beforeAll(() => kafka?.start(1), 180_000);
afterAll(() => kafka?.stop());

test.skipIf(!kafka)(
  'ACLs follow, and group offsets never have a higher leader epoch than the target (KIP-1279)',
  async () => {
    await using cluster = await startCluster({ brokers: 1 });
    const relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
    onTestFinished(() => relevo.close());
    const { mirrors, security } = relevo.admin;
    const [there, here] = await Promise.all(
      [kafka.bootstrap, cluster.kafkaBootstrap[0]].map((one) => KafkaConnection.open(one)),
    );
    const at = (committedOffset: number) => [
      {
        name: 'orders',
        topicId: '',
        partitions: [
          {
            partitionIndex: 0,
            committedOffset,
            committedLeaderEpoch: 9,
            committedMetadata: 'AgAAAQ==',
          },
        ],
      },
    ];
    const copied = async (groupId: string) =>
      (await here.call(apis.OffsetFetchApi, offsetFetchRequest({ groupId, topics: null }), 7))
        .topics[0]?.partitions[0];

    await there.call(
      apis.CreateTopicsApi,
      createTopicsRequest({
        topics: [creatableTopic({ name: 'orders', numPartitions: 1, replicationFactor: 1 })],
      }),
    );
    await kafka.tool(
      'VerifiableProducer',
      '--bootstrap-server',
      kafka.bootstrap,
      '--topic',
      'orders',
      '--max-messages',
      '10',
    );
    for (const keyType of [0, 1])
      await there.call(apis.FindCoordinatorApi, findCoordinatorRequest({ key: 'any', keyType }), 3);
    for (const [groupId, offset] of Object.entries({ zero: 0, billing: 4, beyond: 99, hidden: 1 }))
      await eventually(() =>
        there.call(apis.OffsetCommitApi, offsetCommitRequest({ groupId, topics: at(offset) }), 8),
      ).toMatchObject(ACCEPTED);
    const creations = [...RULES, { ...RULE, type: 'group', name: 'hidden', deny: true } as const]
      .map(kafkaAclBindingOf)
      .map((one) => ({ ...one, resourcePatternType: one.patternType }));
    await there.call(apis.CreateAclsApi, { creations });
    await there.call(apis.AlterClientQuotasApi, {
      validateOnly: false,
      entries: [
        {
          entity: [{ entityType: 'user', entityName: 'eve' }],
          ops: [{ key: 'producer_byte_rate', value: 1000, remove: false }],
        },
      ],
    });
    const transactionalId = 'app';
    const init = () =>
      there.call(
        apis.InitProducerIdApi,
        initProducerIdRequest({ transactionalId, transactionTimeoutMs: 120_000 }),
        4,
      );
    await eventually(init).toMatchObject({ errorCode: 0 });
    const transaction = { ...(await init()), transactionalId, groupId: 'billing' };
    await there.call(apis.AddOffsetsToTxnApi, transaction, 3);
    expect(
      await there.call(
        apis.TxnOffsetCommitApi,
        txnOffsetCommitRequest({ ...transaction, topics: at(7) }),
        3,
      ),
    ).toMatchObject(ACCEPTED);

    const create = (excludedGroups: string[]) =>
      mirrors.create('old', {
        source: { bootstrap: [kafka.bootstrap] },
        options: { topics: ['orders'], acls: true, refreshMs: 1000, excludedGroups },
      });
    await expect(create([])).rejects.toThrow(/"hidden".*--exclude-groups/);
    const { groups, warnings } = await create(['hidden']);
    expect(groups).toEqual(['beyond', 'billing', 'zero']);
    expect(warnings).toContain('these quotas are not copied: user eve');
    expect(warnings.join()).not.toMatch(/--registry|may not describe|does not list/);
    await eventually(async () => new Set(await security.acls())).toEqual(new Set(RULES));
    for (const [group, committedOffset] of Object.entries({ zero: 0, billing: 4, beyond: 10 }))
      await eventually(() => copied(group)).toMatchObject({
        committedOffset,
        committedLeaderEpoch: -1,
        metadata: 'AgAAAQ==',
      });

    const promotion = mirrors.promote('old', { execute: true, quietMs: 100 });
    await eventually(async () => (await mirrors.status('old')).problems.join()).toContain(
      'a transaction with its offsets is open',
    );
    await there.call(apis.EndTxnApi, { ...transaction, committed: true }, 3);
    await promotion;
    expect(await copied('billing')).toMatchObject({ committedOffset: 7 });
  },
);

/** Runs librdkafka's transactional pipeline from `in` to `out` until its group is at `end`. */
async function copyUntil(brokers: string, end: number): Promise<void> {
  const command = () => [
    ...withLibrdkafka('processor.py'),
    brokers,
    'in',
    'out',
    'copier',
    '6000',
    'copier',
  ];
  const fleet = new Fleet({ name: 'copier', size: 1, directory: kafka.directory, command });
  try {
    await fleet.ready();
    await eventually(() => copierOffset(brokers)).toBe(end);
  } finally {
    await fleet.stop();
  }
}

async function copierOffset(address: string): Promise<number | undefined> {
  const broker = await KafkaConnection.open(address);
  const request = offsetFetchRequest({ groupId: 'copier', topics: null });
  const { topics } = await broker
    .call(apis.OffsetFetchApi, request, 7)
    .finally(() => broker.close());
  return topics[0]?.partitions[0].committedOffset;
}

// This test kills Kafka, so it comes last.
test.skipIf(!kafka)(
  'a pipeline whose output lags skips nothing after a failover, which names its group',
  async () => {
    await using cluster = await startCluster({ brokers: 1 });
    await using relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
    const { mirrors } = relevo.admin;
    const [here] = cluster.kafkaBootstrap;
    const write = (count: number) =>
      kafka.tool(
        'VerifiableProducer',
        ...`--bootstrap-server ${kafka.bootstrap} --topic in --max-messages ${count} --value-prefix ${count}`.split(
          ' ',
        ),
      );
    const read = async (topic: string): Promise<string[]> => {
      const [{ offset: until }] = await relevo.admin.listOffsets({
        topic,
        isolation: 'read_committed',
      });
      const values = [];
      for await (const { value } of relevo.consumer({
        partitions: [{ topic, partition: 0, until }],
        from: 'earliest',
      }))
        values.push(String(value));
      return values;
    };
    const options = { topics: ['in', 'out'], groups: ['copier'], refreshMs: 1000 };
    for (const name of options.topics)
      await createTopic(kafka.bootstrap, { name, numPartitions: 1, replicationFactor: 1 });
    await write(270);
    await copyUntil(kafka.bootstrap, 270);
    await mirrors.create('old', { source: { bootstrap: [kafka.bootstrap] }, options });
    await eventually(async () => (await mirrors.status('old')).moment).toBeDefined();

    await mirrors.pause('old');
    await write(30);
    await copyUntil(kafka.bootstrap, 300);
    // The copy of the output stops, because the source deletes what it lacks.
    const there = await KafkaConnection.open(kafka.bootstrap);
    const topics = [{ name: 'out', partitions: [{ partitionIndex: 0, offset: -1 }] }];
    expect(await there.call(apis.DeleteRecordsApi, { topics, timeoutMs: 10_000 })).toMatchObject(
      ACCEPTED,
    );
    await mirrors.resume('old');
    await eventually(() => copierOffset(here)).toBe(300);
    expect(await read('out')).toHaveLength(270);
    await kafka.stop();

    const [{ handover }] = await mirrors.failover('old');
    expect(await copierOffset(here)).toBe(270);
    expect(handover).toMatchObject({
      moment: { isExact: false },
      notes: [expect.stringMatching(/copier.*repeat.*270/)],
    });
    await copyUntil(here, 300);
    const inputs = await read('in');
    expect(inputs).toHaveLength(300);
    await eventually(() => read('out')).toEqual(inputs);
  },
);
