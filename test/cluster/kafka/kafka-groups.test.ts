/** Members of Kafka's protocols and consumers of the SDK share the partitions of a group. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { Relevo } from '@relevo/client';
import { decodeAssignment } from '@relevo/kafka-protocol/consumer-protocol';
import { FindCoordinatorApi } from '@relevo/kafka-protocol/gen/apis';
import { consumerGroupHeartbeatRequest } from '@relevo/kafka-protocol/gen/consumer-group-heartbeat-request';
import type { TopicPartitions } from '@relevo/kafka-protocol/gen/consumer-group-heartbeat-response';
import { ConsumerProtocolSubscriptionCodec } from '@relevo/kafka-protocol/gen/consumer-protocol-subscription';
import { findCoordinatorRequest } from '@relevo/kafka-protocol/gen/find-coordinator-request';
import { heartbeatRequest } from '@relevo/kafka-protocol/gen/heartbeat-request';
import { joinGroupRequest } from '@relevo/kafka-protocol/gen/join-group-request';
import type { JoinGroupResponse } from '@relevo/kafka-protocol/gen/join-group-response';
import { syncGroupRequest } from '@relevo/kafka-protocol/gen/sync-group-request';
import { KAFKA_JOIN_GROUP_API } from '@relevo/kafka-server/apis/11-join-group';
import { CLASSIC_GROUP_HEARTBEAT_API } from '@relevo/kafka-server/apis/12-heartbeat';
import { KAFKA_SYNC_GROUP_API } from '@relevo/kafka-server/apis/14-sync-group';
import { KAFKA_CONSUMER_GROUP_HEARTBEAT_API } from '@relevo/kafka-server/apis/68-consumer-group-heartbeat';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { until } from '../../lib/wait.ts';

const GROUP = 'billing';
const PARTITIONS = 6;
const SUBSCRIPTION_VERSION = 3;

let cluster: TestCluster;
let relevo: Relevo;
const connections: KafkaConnection[] = [];

const connect = async (address: string): Promise<KafkaConnection> => {
  const connection = await KafkaConnection.open(address);
  connections.push(connection);
  return connection;
};

beforeAll(async () => {
  cluster = await TestCluster.start({ settings: LONG_TIMEOUTS });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, logger: console });
  await relevo.admin.createTopic({ topic: 'orders', partitions: PARTITIONS });
});

afterAll(async () => {
  for (const connection of connections) connection.close();
  await relevo.close();
  await cluster.destroy();
});

/** A member of the protocol of KIP-848. */
class ConsumerMember {
  readonly #coordinator: KafkaConnection;
  #epoch = 0;
  #owned: readonly TopicPartitions[] = [];

  constructor(coordinator: KafkaConnection) {
    this.#coordinator = coordinator;
  }

  get partitions(): readonly number[] {
    return this.#owned.flatMap(({ partitions }) => partitions);
  }

  async goOn(): Promise<void> {
    const isJoining = this.#epoch === 0;
    const answer = await this.#coordinator.call(
      KAFKA_CONSUMER_GROUP_HEARTBEAT_API,
      consumerGroupHeartbeatRequest({
        groupId: GROUP,
        memberId: 'consumer',
        memberEpoch: this.#epoch,
        ...(isJoining && { rebalanceTimeoutMs: 60_000, subscribedTopicNames: ['orders'] }),
        topicPartitions: this.#owned,
      }),
    );
    expect(answer).toMatchObject({ errorCode: 0, errorMessage: null });
    this.#epoch = answer.memberEpoch;
    this.#owned = answer.assignment?.topicPartitions ?? this.#owned;
  }
}

/** A member of the classic protocol that gives everything up before it joins again. */
class ClassicMember {
  readonly #coordinator: KafkaConnection;
  #memberId = '';
  #generation = -1;
  partitions: readonly number[] = [];

  constructor(coordinator: KafkaConnection) {
    this.#coordinator = coordinator;
  }

  async goOn(): Promise<void> {
    const claim = { groupId: GROUP, memberId: this.#memberId, generationId: this.#generation };
    if (this.#generation >= 0) {
      const { errorCode } = await this.#coordinator.call(
        CLASSIC_GROUP_HEARTBEAT_API,
        heartbeatRequest(claim),
      );
      if (errorCode === 0) return;
      expect(errorCode).toBe(ERROR_CODE_TABLE.REBALANCE_IN_PROGRESS.number);
    }
    this.partitions = [];
    let joined = await this.#join();
    if (joined.errorCode === ERROR_CODE_TABLE.MEMBER_ID_REQUIRED.number) {
      this.#memberId = joined.memberId;
      joined = await this.#join();
    }
    expect(joined).toMatchObject({ errorCode: 0 });
    const { generationId, protocolType, protocolName } = joined;
    const { errorCode, assignment } = await this.#coordinator.call(
      KAFKA_SYNC_GROUP_API,
      syncGroupRequest({
        groupId: GROUP,
        memberId: this.#memberId,
        generationId,
        protocolType,
        protocolName,
      }),
    );
    // Without an assignment yet, the heartbeat of this generation says that it has to join again.
    this.#generation = generationId;
    if (errorCode !== 0) return;
    const [orders] = decodeAssignment(assignment).assignedPartitions;
    this.partitions = orders?.partitions ?? [];
  }

  #join(): Promise<JoinGroupResponse> {
    const subscription = {
      topics: ['orders'],
      userData: null,
      ownedPartitions: [],
      generationId: -1,
      rackId: '',
    };
    const metadata = ConsumerProtocolSubscriptionCodec.encodeAfter(
      SUBSCRIPTION_VERSION,
      subscription,
      SUBSCRIPTION_VERSION,
    );
    return this.#coordinator.call(
      KAFKA_JOIN_GROUP_API,
      joinGroupRequest({
        groupId: GROUP,
        memberId: this.#memberId,
        protocolType: 'consumer',
        sessionTimeoutMs: 45_000,
        rebalanceTimeoutMs: 60_000,
        protocols: [{ name: 'range', metadata }],
      }),
    );
  }
}

test('each partition is for one member, whatever protocol it uses', async () => {
  const [first] = cluster.brokers;
  const anyBroker = await connect(first?.kafkaAddress ?? '');
  const request = findCoordinatorRequest({ coordinatorKeys: [GROUP] });
  // The first request creates the topic of the groups. Clients ask again until it is there.
  const { errorCode, nodeId, host, port } = await until('the coordinator', async () => {
    const [found] = (await anyBroker.call(FindCoordinatorApi, request)).coordinators;
    return found?.errorCode !== ERROR_CODE_TABLE.COORDINATOR_NOT_AVAILABLE.number && found;
  });
  expect(errorCode).toBe(0);
  expect(`${host}:${port}`).toBe(cluster.broker(nodeId).kafkaAddress);

  const consumer = relevo.consumer({ group: GROUP, topics: ['orders'], from: 'latest' });
  const reading = (async () => {
    for await (const _ of consumer);
  })();
  const members = [
    new ConsumerMember(await connect(`${host}:${port}`)),
    new ClassicMember(await connect(`${host}:${port}`)),
  ];
  const shares = (): (readonly number[])[] => [
    consumer.assignment().map(({ partition }) => partition),
    ...members.map(({ partitions }) => partitions),
  ];
  await until(
    'all have two partitions',
    async () => {
      for (const member of members) await member.goOn();
      return shares().every(({ length }) => length === 2) && new Set(shares().flat()).size === 6;
    },
    { state: shares },
  );

  const other = cluster.brokers.find(({ id }) => id !== nodeId);
  const elsewhere = await connect(other?.kafkaAddress ?? '');
  const claim = { groupId: GROUP, memberId: 'consumer', memberEpoch: 1 };
  const refused = elsewhere.call(
    KAFKA_CONSUMER_GROUP_HEARTBEAT_API,
    consumerGroupHeartbeatRequest(claim),
  );
  expect((await refused).errorCode).toBe(ERROR_CODE_TABLE.NOT_COORDINATOR.number);

  await consumer.close();
  await reading;
});
