/** A coordinator lives on, but its lease runs out, because the other nodes hang and elect no controller. */
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { Relevo } from '@relevo/client';
import { HeartbeatApi, JoinGroupApi, SyncGroupApi } from '@relevo/kafka-protocol/gen/apis';
import { heartbeatRequest } from '@relevo/kafka-protocol/gen/heartbeat-request';
import { joinGroupRequest } from '@relevo/kafka-protocol/gen/join-group-request';
import { syncGroupRequest } from '@relevo/kafka-protocol/gen/sync-group-request';
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';
import { TestCluster } from '../lib/cluster.ts';
import type { BrokerProcess } from '../lib/cluster.ts';
import { KafkaConnection } from '../lib/kafka-connection.ts';
import { pause, until } from '../lib/wait.ts';
import {
  AIOKAFKA,
  CONFLUENT_KAFKA,
  FRANZ_GO,
  JAVA,
  KAFKAJS,
  KAFKA_PYTHON,
  SARAMA,
} from './clients.ts';
import { required } from './install.ts';
import { Member, missingIn } from './member.ts';
import { Program } from './program.ts';

const CLIENTS = [JAVA, CONFLUENT_KAFKA, FRANZ_GO, SARAMA, KAFKAJS, KAFKA_PYTHON, AIOKAFKA];
/** The members of `programs/` send a heartbeat twice a second. */
const HEARTBEAT_MS = 500;
const REFUSED_HEARTBEATS = 6;
const topic = 'logs';

const commands = new Map(
  CLIENTS.map(({ name, installation }) => [name, required(name, installation)]),
);
let cluster: TestCluster, relevo: Relevo, coordinator: BrokerProcess;

beforeEach(async () => {
  // With one partition, all groups have the same coordinator.
  cluster = await TestCluster.start({
    settings: { 'offsets.topic.num.partitions': 1, 'group.initial.rebalance.delay.ms': 0 },
  });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap });
  await relevo.admin.createTopic({ topic, partitions: 1 });
  const consumer = relevo.consumer({ group: 'first', topics: [topic], from: 'earliest' });
  await consumer.start();
  coordinator = cluster.broker((await relevo.admin.describeGroup('first')).coordinator);
  await consumer.close();
});

afterEach(async () => {
  await relevo?.close();
  await cluster?.destroy();
});

/** A member that sends the requests of ruby-kafka 1.5, in its versions. Each returns the code of its answer. */
async function rubyMember() {
  const connection = await KafkaConnection.open(coordinator.kafkaAddress);
  onTestFinished(() => connection.close());
  const member = { groupId: 'fluentd', memberId: '', generationId: -1 };
  const join = async () => {
    const request = joinGroupRequest({
      groupId: member.groupId,
      memberId: member.memberId,
      sessionTimeoutMs: 30_000,
      rebalanceTimeoutMs: 60_000,
      protocolType: 'consumer',
      // Version 0 of a subscription to `logs`, without user data.
      protocols: [
        { name: 'roundrobin', metadata: Buffer.from('00000000000100046c6f6773ffffffff', 'hex') },
      ],
    });
    const { errorCode, memberId, generationId } = await connection.call(JoinGroupApi, request, 1);
    if (errorCode === 0) Object.assign(member, { memberId, generationId });
    return errorCodeFromWireNumber(errorCode);
  };
  const sync = async () =>
    errorCodeFromWireNumber(
      (await connection.call(SyncGroupApi, syncGroupRequest(member), 0)).errorCode,
    );
  const heartbeat = async () =>
    errorCodeFromWireNumber(
      (await connection.call(HeartbeatApi, heartbeatRequest(member), 0)).errorCode,
    );
  expect([await join(), await sync(), await heartbeat()]).toEqual(['NONE', 'NONE', 'NONE']);
  return { join, sync, heartbeat };
}

/** Runs `work` once the coordinator refuses heartbeats, and then lets the other nodes go on. */
async function withoutLease(heartbeat: () => Promise<string>, work: () => Promise<void>) {
  const others = cluster.brokers.filter((broker) => broker !== coordinator);
  for (const broker of others) broker.signal('SIGSTOP');
  try {
    await until('the end of the lease', async () => (await heartbeat()) !== 'NONE');
    await work();
  } finally {
    for (const broker of others) broker.signal('SIGCONT');
  }
  await cluster.ready();
}

test('the requests of a member get NOT_COORDINATOR, the one code that ruby-kafka retries in all', async () => {
  const { join, sync, heartbeat } = await rubyMember();
  await withoutLease(heartbeat, async () => {
    // The connection stays open too, although a broker closes one that seems to be meant for another.
    for (let round = 0; round < REFUSED_HEARTBEATS; round++) {
      expect({ heartbeat: await heartbeat(), join: await join(), sync: await sync() }).toEqual({
        heartbeat: 'NOT_COORDINATOR',
        join: 'NOT_COORDINATOR',
        sync: 'NOT_COORDINATOR',
      });
      await pause(HEARTBEAT_MS);
    }
  });
});

test('the members of other clients go on afterwards, and read nothing twice', async () => {
  const members = new Map<string, Member>();
  for (const [group, command] of commands) {
    // With NODE_ENV=test, KafkaJS has other retries than its users get.
    const program = new Program(['env', 'NODE_ENV=production', ...command], cluster.kafka);
    onTestFinished(() => program.kill());
    members.set(group, await Member.join(program, { topic, group, protocol: 'eager' }));
  }
  const sent: string[] = [];
  const untilCommitted = async (value: string): Promise<void> => {
    await relevo.producer().send({ topic, value });
    sent.push(value);
    for (const [group, member] of members) {
      const isDone = async () =>
        (await missingIn([member], sent)) === 0 &&
        (await relevo.admin.describeGroup(group)).partitions[0]?.offset === sent.length;
      await until(`${group} to commit "${value}"`, isDone, {
        everyMs: 200,
        state: () => member.program.errors,
      });
    }
  };
  await untilCommitted('before');
  const { heartbeat } = await rubyMember();
  await withoutLease(heartbeat, () => pause(REFUSED_HEARTBEATS * HEARTBEAT_MS));
  await untilCommitted('after');
  for (const [name, { records }] of members)
    expect(
      records.map(({ value }) => value),
      name,
    ).toEqual(sent);
});
