/** Transactions in replicated partitions: guards, markers, and read_committed through both doors. */
import {
  KAFKA_PRODUCER_RULES,
  KAFKA_TXN_V1_PRODUCER_RULES,
} from '@relevo/kafka-server/producer-rules';
import { FetchService, Isolation, listOffsetsPartition } from '@relevo/rpc/gen/client/fetch';
import { describe, expect, test } from 'vitest';
import { withOrders } from '../../../server/test/gateway/plain-world.ts';
import { RecordsClient } from '../../../kafka-server/test/records-client.ts';
import type {
  PartitionWorld,
  TestClient,
} from '../../../server/test/partitions/partition-world.ts';
import { TransactionWriter } from '../../../server/test/partitions/transaction-writer.ts';

const ALL = [1, 2, 3];
const ORDERS = [{ topic: 'orders' }];
const isolation = Isolation.READ_COMMITTED;

const scenario =
  (
    run: (writer: TransactionWriter, world: PartitionWorld, client: TestClient) => Promise<void>,
    config = {},
  ) =>
  (): Promise<void> =>
    withOrders(
      ALL,
      async (world, client) => run(await TransactionWriter.start(world, client), world, client),
      config,
    );

async function failOver(world: PartitionWorld): Promise<void> {
  await world.kill(1);
  world.fence(1);
  await world.world.until(
    'broker 2 leads',
    () => world.partition(2, 'orders').leader !== undefined,
    1000,
  );
}

describe('a batch that begins a transaction', () => {
  test(
    'needs acks=all and a guard that no marker has voided',
    scenario(async (writer) => {
      expect(await writer.send('a', { acks: 1 })).toBe('INVALID_REQUIRED_ACKS');
      expect(await writer.send('a', { guard: undefined })).toBe('INVALID_TXN_STATE');
      // The second marker is a repeat, which appends nothing.
      for (let round = 0; round < 2; round++) {
        const guard = writer.guard();
        expect(await writer.marker({ result: 'abort', transactionVersion: 1 })).toBe('NONE');
        expect(await writer.send('late', { guard })).toBe('INVALID_TXN_STATE');
      }
      expect(await writer.send('a')).toBe('NONE');
      expect(await writer.send('b', { guard: undefined })).toBe('NONE');
      expect(writer.leader.openTransactions()).toMatchObject([
        { producerId: writer.producerId, lastSequence: 1, transaction: { firstOffset: 1 } },
      ]);
    }),
  );

  test(
    'may be verified before the marker of the transaction before it arrives',
    scenario(async (writer) => {
      await writer.send('a');
      const guard = writer.guard(1);
      await writer.end('commit');
      expect(await writer.send('b', { guard })).toBe('NONE');
      expect(writer.leader.verify(writer.at, writer.producerId, 0)).toMatchObject({
        code: 'INVALID_PRODUCER_EPOCH',
      });
      expect(await writer.marker({ producerEpoch: 2 ** 15 })).toBe('INVALID_REQUEST');
    }),
  );

  test.each([
    { producerRules: KAFKA_TXN_V1_PRODUCER_RULES, answers: ['LEADER_NOT_AVAILABLE', 'NONE'] },
    {
      producerRules: KAFKA_PRODUCER_RULES,
      answers: ['OUT_OF_ORDER_SEQUENCE_NUMBER', 'OUT_OF_ORDER_SEQUENCE_NUMBER'],
    },
  ])(
    'continues forgotten sequences after a marker: $producerRules.kind',
    ({ producerRules, answers }) =>
      scenario(async (writer, world) => {
        writer.skipSequences(6);
        await writer.marker({ result: 'abort', transactionVersion: 1 });
        const first = await writer.send('a', { producerRules });
        await world.world.sleep(300);
        expect([first, await writer.send('a', { producerRules })]).toEqual(answers);
      })(),
  );
});

test(
  'a long poll waits while a transaction is open, and ends with its marker',
  scenario(async (writer, world, client) => {
    const { clock, transport } = client.ports;
    await writer.send('a'.repeat(2000));
    const polling = client.fetch(1, ORDERS, { isolation, maxWaitMs: 20_000, minBytes: 1000 });
    await client.produce(1, 'orders', ['behind it']);
    await world.world.sleep(1000);
    expect(world.broker(1).fetches.waiting).toBe(1);
    const partitions = [listOffsetsPartition({ ...writer.at, leaderEpoch: -1, timestampMs: -1 })];
    const listed = await transport
      .dial('broker-1:9093')
      .call(FetchService.listOffsets, { partitions, isolation }, { deadlineMs: 1000 });
    expect(listed.partitions).toMatchObject([{ error: 0, offset: 0 }]);
    const startMs = clock.monotonicMs();
    await writer.end('abort');
    const aborted = [{ producerId: writer.producerId, firstOffset: 0, lastOffset: 2 }];
    expect((await polling).partitions).toMatchObject([{ lastStableOffset: 3, aborted }]);
    expect(clock.monotonicMs() - startMs).toBeLessThan(1000);
    await expect(client.fetch(1, ORDERS, { isolation: 9 })).rejects.toThrow('isolation is 9');
  }),
);

test(
  'Kafka’s Fetch lists aborted transactions only for read_committed',
  scenario(async (writer, world) => {
    await writer.transaction('a', 'abort');
    await writer.send('b');
    const kafka = new RecordsClient(world);
    const fetched = async (isolationLevel: number): Promise<unknown> =>
      (await kafka.fetch(1, { orders: [{ partition: 0 }] }, { isolationLevel })).responses[0]
        ?.partitions[0];
    const ends = { highWatermark: 3, lastStableOffset: 2 };
    const abortedTransactions = [{ producerId: writer.producerId, firstOffset: 0 }];
    expect(await fetched(1)).toMatchObject({ ...ends, abortedTransactions });
    expect(await fetched(0)).toMatchObject({ ...ends, abortedTransactions: null });
  }),
);

test(
  'a marker that a new leader has not replicated holds readers and its repeat back',
  scenario(
    async (writer, world) => {
      await writer.send('a');
      await world.converge('orders', 0, ALL);
      await world.kill(3, 'keep');
      void writer.end('commit');
      const next = world.partition(2, 'orders');
      await world.world.until('broker 2 has the marker', () => next.logEndOffset === 2, 100);
      await failOver(world);
      expect(await writer.marker()).toBe('REQUEST_TIMED_OUT');
      expect([next.lastStableOffset, next.highWatermark]).toEqual([0, 1]);
      await world.boot(3);
      expect(await writer.marker()).toBe('NONE');
      expect([next.lastStableOffset, next.logEndOffset]).toEqual([2, 2]);
    },
    { 'min.insync.replicas': '2' },
  ),
);

test(
  'a replica copies the log again if its leader has removed the marker that it waits for',
  scenario(
    async (writer, world) => {
      const restart = async (change: () => void): Promise<void> => {
        await world.stop(3);
        world.fence(3);
        change();
        await world.world.sleep(100);
        await world.boot(3);
        await world.world.sleep(5_000);
      };
      await writer.send('aborted');
      await world.converge('orders', 0, ALL);
      const { disk } = world.process(3);
      let old = disk.snapshot();
      await restart(() => (old = disk.snapshot()));
      await writer.end('abort');
      await writer.transaction('committed', 'commit');
      const { compaction } = world.partition(1, 'orders').log;
      await world.world.until(
        'the marker is gone',
        () => compaction.markersRemovedBelow > 1,
        120_000,
      );
      await restart(() => disk.restore(old));
      await world.converge('orders', 0, [1, 3]);
    },
    {
      'cleanup.policy': 'compact',
      'delete.retention.ms': '1000',
      'max.compaction.lag.ms': '20000',
    },
  ),
);
