import { errorCodeFromWireNumber } from '@relevo/base/errors';
import type { ProducerIdentity } from '@relevo/coordination/transactions/transaction';
import { addOffsetsToTxnRequest } from '@relevo/kafka-protocol/gen/add-offsets-to-txn-request';
import { addPartitionsToTxnRequest } from '@relevo/kafka-protocol/gen/add-partitions-to-txn-request';
import { apiVersionsRequest } from '@relevo/kafka-protocol/gen/api-versions-request';
import {
  AddOffsetsToTxnApi,
  AddPartitionsToTxnApi,
  ApiVersionsApi,
  DescribeTransactionsApi,
  EndTxnApi,
  FindCoordinatorApi,
  InitProducerIdApi,
  ListTransactionsApi,
  OffsetCommitApi,
  ProduceApi,
  WriteTxnMarkersApi,
} from '@relevo/kafka-protocol/gen/apis';
import { describeTransactionsRequest } from '@relevo/kafka-protocol/gen/describe-transactions-request';
import { endTxnRequest } from '@relevo/kafka-protocol/gen/end-txn-request';
import { findCoordinatorRequest } from '@relevo/kafka-protocol/gen/find-coordinator-request';
import { initProducerIdRequest } from '@relevo/kafka-protocol/gen/init-producer-id-request';
import { listTransactionsRequest } from '@relevo/kafka-protocol/gen/list-transactions-request';
import {
  offsetCommitRequest,
  offsetCommitRequestPartition,
  offsetCommitRequestTopic,
} from '@relevo/kafka-protocol/gen/offset-commit-request';
import { produceRequest } from '@relevo/kafka-protocol/gen/produce-request';
import { writeTxnMarkersRequest } from '@relevo/kafka-protocol/gen/write-txn-markers-request';
import { AdminService, deleteTopicRequest } from '@relevo/rpc/gen/client/admin';
import {
  GroupAdminService,
  GroupsService,
  committedOffset,
  resetOffsetsRequest,
} from '@relevo/rpc/gen/client/groups';
import {
  TransactionAdminService,
  listTransactionsRequest as listRequest,
} from '@relevo/rpc/gen/client/transactions';
import { KafkaBrokerConnection } from '@relevo/simulation/kafka/kafka-link';
import {
  simulatedBrokerGrpcAddress,
  simulatedBrokerHost,
} from '@relevo/simulation/simulated-cluster';
import { describe, expect, test } from 'vitest';
import { CALL, ID, TransactionWorld } from './transaction-world.ts';

/** Versions by API, of a client from before KIP-588 and KIP-890. */
const OLD = { 0: 7, 22: 1, 24: 0, 25: 0, 26: 1 };
const transactionalId = ID;

/** Uses the newest version of each API that is not in `versions`. */
async function connect(
  it: TransactionWorld,
  broker: number,
  versions: Record<number, number> = {},
) {
  const link = await KafkaBrokerConnection.open({
    ports: it.ports,
    address: `${simulatedBrokerHost(broker)}:9092`,
    clientId: 'test',
    requestTimeoutMs: 10_000,
    // Producers send AddPartitionsToTxn up to version 3.
    choose: (key, _, max) => versions[key] ?? (key === AddPartitionsToTxnApi.key ? 3 : max),
    onWrong: (error) => it.world.fail(error),
  });
  return {
    link,
    init: () =>
      link.call(
        InitProducerIdApi,
        initProducerIdRequest({ transactionalId, transactionTimeoutMs: 60_000 }),
      ),
    end: (producer: ProducerIdentity, committed: boolean) =>
      link.call(EndTxnApi, endTxnRequest({ ...producer, transactionalId, committed })),
    add: async (producer: ProducerIdentity, partitions: number[], name = 'orders') => {
      const request = addPartitionsToTxnRequest({
        v3AndBelowTransactionalId: ID,
        v3AndBelowProducerId: producer.producerId,
        v3AndBelowProducerEpoch: producer.producerEpoch,
        v3AndBelowTopics: [{ name, partitions }],
      });
      const [topic] = (await link.call(AddPartitionsToTxnApi, request)).resultsByTopicV3AndBelow;
      return topic?.resultsByPartition.map(({ partitionErrorCode }) =>
        errorCodeFromWireNumber(partitionErrorCode),
      );
    },
    produce: async (producer: ProducerIdentity, index: number, value: string, sequence = 0) => {
      const partitionData = [{ index, records: it.batch(producer, value, sequence) }];
      const topicData = [{ name: 'orders', topicId: it.at(index).topicId, partitionData }];
      const { responses } = await link.call(
        ProduceApi,
        produceRequest({ transactionalId, acks: -1, timeoutMs: 5_000, topicData }),
      );
      return codeOf(responses[0]?.partitionResponses[0]);
    },
  };
}

const codeOf = (answer: { readonly errorCode: number } | undefined): string =>
  errorCodeFromWireNumber(answer?.errorCode ?? -1);

test('an old client adds its partitions itself, and gets only errors that it knows', () =>
  TransactionWorld.run({}, async (it) => {
    const stale = await it.init();
    const { coordinator } = it;
    const other = await connect(it, (coordinator + 1) % 3, OLD);
    expect(codeOf(await other.init())).toBe('NOT_COORDINATOR');
    const found = await other.link.call(
      FindCoordinatorApi,
      findCoordinatorRequest({ keyType: 1, coordinatorKeys: [ID] }),
    );
    expect(found.coordinators).toMatchObject([{ nodeId: coordinator }]);

    const kafka = await connect(it, coordinator, OLD);
    const partition = coordinator;
    const producer = await kafka.init();
    expect(await kafka.produce(producer, partition, 'not added')).toBe('INVALID_TXN_STATE');
    expect(await kafka.add(producer, [0, 9])).toEqual([
      'OPERATION_NOT_ATTEMPTED',
      'UNKNOWN_TOPIC_OR_PARTITION',
    ]);
    expect(await kafka.add(producer, [0], '__transaction_state')).toEqual([
      'TOPIC_AUTHORIZATION_FAILED',
    ]);
    expect(await kafka.add(stale, [0])).toEqual(['INVALID_PRODUCER_EPOCH']);
    expect(codeOf(await kafka.end(stale, true))).toBe('INVALID_PRODUCER_EPOCH');
    for (const [sequence, commits] of [true, false].entries()) {
      expect(await kafka.add(producer, [partition])).toEqual(['NONE']);
      expect(await kafka.produce(producer, partition, 'a', sequence)).toBe('NONE');
      const offsets = addOffsetsToTxnRequest({ ...producer, transactionalId, groupId: 'billing' });
      while (
        codeOf(await kafka.link.call(AddOffsetsToTxnApi, offsets)) === 'COORDINATOR_NOT_AVAILABLE'
      )
        await it.world.sleep(50);
      expect((await it.describe()).topics.map(({ topic }) => topic)).toEqual([
        'orders',
        '__consumer_offsets',
      ]);
      expect(codeOf(await kafka.end(producer, commits))).toBe('NONE');
    }
    expect(await it.settledLog(partition)).toEqual(['a', 'commit', 'a', 'abort']);
    expect(await kafka.produce(producer, partition, 'late', 2)).toBe('INVALID_TXN_STATE');
  }));

test('kafka.proxy passes the caller on, and nothing that its own broker refuses', () =>
  TransactionWorld.run({ settings: { 'kafka.proxy': 'localhost:9092' } }, async (it) => {
    await it.init();
    const [proxy, leader] = [(it.coordinator + 1) % 3, (it.coordinator + 2) % 3];
    const kafka = await connect(it, proxy);
    const producer = await kafka.init();
    expect(await kafka.produce(producer, leader, 'a')).toBe('NONE');
    expect(it.callers.get(leader)).toEqual({ ...it.callers.get(proxy), arrival: undefined });
    it.deniedOn = proxy;
    it.denied = ['write topic orders'];
    expect(await kafka.produce(producer, leader, 'b', 1)).toBe('TOPIC_AUTHORIZATION_FAILED');
    it.denied = [`write transactionalId ${ID}`, `describe transactionalId ${ID}`];
    expect(await kafka.produce(producer, leader, 'b', 1)).toMatch(/^TRANSACTIONAL_ID_AUTH/);
    const listed = await kafka.link.call(ListTransactionsApi, listTransactionsRequest());
    expect(listed.transactionStates).toEqual([]);

    it.denied = ['read topic refunds'];
    const partitions = [offsetCommitRequestPartition({ committedOffset: 1 })];
    const topics = ['orders', 'refunds'].map((name) =>
      offsetCommitRequestTopic({ name, partitions }),
    );
    const request = offsetCommitRequest({ groupId: 'billing', topics });
    for (const broker of it.cluster.ids) {
      it.deniedOn = broker;
      const { link } = await connect(it, broker, { 8: 9 });
      let codes: string[] = [];
      // Until the topic with the state of groups is created.
      for (let attempt = 0; attempt < 50 && codes[0] !== 'NONE'; attempt++) {
        await it.world.sleep(100);
        const response = await link.call(OffsetCommitApi, request);
        codes = response.topics.flatMap((topic) => topic.partitions.map(codeOf));
      }
      expect(codes).toEqual(['NONE', 'TOPIC_AUTHORIZATION_FAILED']);
    }
  }));

test('a new client and its tools work through kafka.proxy on another broker', () =>
  TransactionWorld.run({ settings: { 'kafka.proxy': 'localhost:9092' } }, async (it) => {
    const stale = await it.init();
    await it.init(0, 'refunds');
    const kafka = await connect(it, (it.coordinator + 1) % 3);
    const { link } = kafka;
    const producer = await kafka.init();
    for (const partition of [0, 1])
      expect(await kafka.produce(producer, partition, 'a')).toBe('NONE');
    expect(await kafka.produce(stale, 2, 'x')).toBe('INVALID_PRODUCER_EPOCH');
    expect(codeOf(await kafka.end(stale, false))).toBe('PRODUCER_FENCED');

    const filter = { stateFilters: ['Ongoing', 'Empty', 'Odd'], transactionalIdPattern: 'pay.*' };
    expect(await link.call(ListTransactionsApi, listTransactionsRequest(filter))).toMatchObject({
      unknownStateFilters: ['Odd'],
      transactionStates: [{ transactionalId, transactionState: 'Ongoing' }],
    });
    const { transactionStates } = await link.call(
      DescribeTransactionsApi,
      describeTransactionsRequest({ transactionalIds: [ID, 'nobody'] }),
    );
    expect(transactionStates.map(codeOf)).toEqual(['NONE', 'TRANSACTIONAL_ID_NOT_FOUND']);

    await it.hang(producer, 2);
    const mark = async (transactionResult: boolean): Promise<string[] | undefined> => {
      const topics = [{ name: 'orders', partitionIndexes: [1, 2] }];
      const markers = [
        { ...producer, transactionResult, topics, coordinatorEpoch: 0, transactionVersion: 0 },
      ];
      const response = await link.call(WriteTxnMarkersApi, writeTxnMarkersRequest({ markers }));
      return response.markers[0]?.topics[0]?.partitions.map(codeOf);
    };
    expect(await mark(true)).toEqual([
      'CLUSTER_AUTHORIZATION_FAILED',
      'CLUSTER_AUTHORIZATION_FAILED',
    ]);
    expect(await mark(false)).toEqual(['INVALID_TXN_STATE', 'NONE']);

    expect(await kafka.end(producer, true)).toMatchObject({ errorCode: 0, producerEpoch: 2 });
    expect([await it.settledLog(1), await it.settledLog(2)]).toEqual([
      ['a', 'commit'],
      ['hangs', 'abort'],
    ]);
  }));

test('transaction.version is 2', () =>
  TransactionWorld.run({}, async (it) => {
    const { link } = await connect(it, 0);
    const { finalizedFeatures } = await link.call(
      ApiVersionsApi,
      apiVersionsRequest({ clientSoftwareName: 'test', clientSoftwareVersion: '1' }),
    );
    expect(
      finalizedFeatures.find(({ name }) => name === 'transaction.version')?.maxVersionLevel,
    ).toBe(2);
  }));

test('a transaction, and the tools for its group, touch only topics that the client has rights on', () =>
  TransactionWorld.run({}, async (it) => {
    const producer = await it.init();
    const kafka = await connect(it, it.coordinator, OLD);
    const channel = it.ports.transport.dial(simulatedBrokerGrpcAddress(it.coordinator));
    it.denied = ['write topic orders', 'write topic gone'];
    expect(await kafka.add(producer, [0])).toEqual(['TOPIC_AUTHORIZATION_FAILED']);
    expect(await kafka.add(producer, [0], 'gone')).toEqual(['TOPIC_AUTHORIZATION_FAILED']);
    expect((await it.describe()).state).toBe('Empty');

    it.denied = ['read topic secret', 'describe topic __consumer_offsets'];
    const group = 'billing';
    const { brokerId } = await it.ask((any) =>
      any.call(GroupsService.findCoordinator, { group }, CALL),
    );
    const offsets = ['secret', 'orders'].map((topic) => committedOffset({ topic, offset: 0 }));
    const commit = { group, memberId: '', memberEpoch: -1, offsets };
    const request = { ...producer, transactionalId, commit, isPermanent: false };
    const { errors } = await it.ask(
      (at) => at.call(GroupsService.commitInTransaction, request, CALL),
      () => brokerId,
    );
    expect(errors.map(({ topic, error }) => `${topic} ${errorCodeFromWireNumber(error)}`)).toEqual([
      'secret TOPIC_AUTHORIZATION_FAILED',
    ]);
    expect(await it.describe()).toMatchObject({ state: 'Ongoing', topics: [] });
    await it.end(producer, 'commit');
    await it.world.sleep(1_000);

    const reset = (execute: boolean) => {
      const to = { case: 'latest', value: true } as const;
      return channel.call(
        GroupAdminService.resetOffsets,
        resetOffsetsRequest({ group, to, execute }),
        CALL,
      );
    };
    it.denied = ['read topic orders'];
    expect((await reset(false)).offsets).toMatchObject([{ topic: 'orders', before: 0 }]);
    await expect(reset(true)).rejects.toMatchObject({ code: 'TOPIC_AUTHORIZATION_FAILED' });
    it.denied = ['describe topic orders', `describe transactionalId ${ID}`];
    expect((await reset(false)).offsets).toEqual([]);
    const listed = await channel.call(
      TransactionAdminService.listTransactions,
      listRequest(),
      CALL,
    );
    expect(listed.transactions).toEqual([]);
  }));

test('a producer that stalls after naming a group is disconnected, and its transaction goes on', () =>
  TransactionWorld.run({}, async (it) => {
    await it.init();
    const { coordinator } = it;
    let kafka = await connect(it, coordinator, OLD);
    const producer = await kafka.init();
    const offsets = addOffsetsToTxnRequest({ ...producer, transactionalId, groupId: 'billing' });
    const nameGroup = async () => {
      while (codeOf(await kafka.link.call(AddOffsetsToTxnApi, offsets)) !== 'NONE') {
        await it.world.sleep(100);
      }
    };
    // A broker that has just started may have missed a fencing.
    await nameGroup();
    await it.world.sleep(3_000);
    expect(kafka.link.isOpen).toBe(false);

    kafka = await connect(it, coordinator, OLD);
    await nameGroup();
    expect(codeOf(await kafka.end(producer, true))).toBe('NONE');
    await it.world.sleep(3_000);
    expect(kafka.link.isOpen).toBe(true);
  }));

test('a partition that lacks the first batch of a transaction never takes the second', () =>
  TransactionWorld.run({}, async (it) => {
    const producer = await it.init();
    const kafka = await connect(it, 1);
    expect(await kafka.produce(producer, 1, 'debit')).toBe('NONE');
    await it.ask((channel) =>
      channel.call(AdminService.deleteTopic, deleteTopicRequest({ name: 'orders' }), CALL),
    );
    await it.createOrders();
    await kafka.produce(producer, 1, 'credit', 1);
    await it.world.sleep(1_000);
    expect(await kafka.produce(producer, 1, 'credit', 1)).toBe('OUT_OF_ORDER_SEQUENCE_NUMBER');
    await it.send(await it.end(producer, 'abort'), 1, ['again']);
    expect(await it.log(1)).toEqual(['abort', 'again']);
  }));

describe('after an unclean election', () => {
  const LOSSY = {
    replicationFactor: 2,
    settings: {
      'kafka.proxy': 'localhost:9092',
      'min.insync.replicas': '1',
      'unclean.leader.election.enable': 'true',
    },
  };

  /** Makes orders-1 lose what `write` adds to it. */
  async function lose(it: TransactionWorld, write: () => Promise<unknown>): Promise<void> {
    const { cluster, world } = it;
    await cluster.process(2).kill({ silent: false });
    await world.sleep(3_000);
    await write();
    await cluster.process(1).kill({ silent: false });
    cluster.boot(2);
    await world.until('the stale replica leads', () => it.leaderOf(1) === 2, 30_000);
    await it.untilAllServe([0, 2]);
    await world.until(
      'its log is open',
      () => it.broker(2).partitions.led(it.at(1)) !== undefined,
      5_000,
    );
    await it.describe();
  }

  test('a transaction cannot commit the rest of its records, and others go on', () =>
    TransactionWorld.run(LOSSY, async (it) => {
      const [producer, other] = [await it.init(60_000), await it.init(60_000, 'other')];
      await it.send(other, 0, ['other'], { transactionalId: 'other' });
      await lose(it, () => it.send(producer, 1, ['debit']));
      await it.end(other, 'commit', 'other');
      await it.settledLog(0);
      await it.send(producer, 0, ['credit']);
      await expect(it.end(producer, 'commit')).rejects.toMatchObject({
        code: 'TRANSACTION_ABORTABLE',
      });
      const next = await it.end(producer, 'abort');
      await it.send(next, 1, ['again']);
      await it.end(next, 'commit');
      expect(await it.settledLog(0)).toEqual(['other', 'commit', 'credit', 'abort']);
      expect(await it.settledLog(1)).toEqual(['abort', 'again', 'commit']);
    }));

  test("an old client's next transaction does not commit records whose abort marker is lost", () =>
    TransactionWorld.run(LOSSY, async (it) => {
      const producer = await it.init(60_000);
      const kafka = await connect(it, 0, OLD);
      await kafka.add(producer, [1]);
      await kafka.produce(producer, 1, 'aborted');
      await lose(it, async () => {
        await kafka.end(producer, false);
        await it.world.sleep(1_000);
      });
      expect(await kafka.add(producer, [1])).toEqual(['NONE']);
      expect(await kafka.produce(producer, 1, 'next', 1)).toBe('INVALID_TXN_STATE');
      await kafka.end(producer, false);
      expect(await it.settledLog(1)).toEqual(['aborted', 'abort']);
    }));
});
