import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import { AdminService, deleteTopicRequest } from '@relevo/rpc/gen/client/admin';
import {
  TransactionAdminService as Admin,
  listTransactionsRequest,
} from '@relevo/rpc/gen/client/transactions';
import { expect, test } from 'vitest';
import { outcomeOf } from '../../server/test/gateway/plain-world.ts';
import { CALL, ID, TransactionWorld } from './transaction-world.ts';

test('transactions follow each other at once, and batches keep their order while they wait', () =>
  TransactionWorld.run({}, async (it) => {
    let producer = await it.init();
    for (const result of ['commit', 'abort', 'commit'] as const) {
      await Promise.all(
        [0, 1, 2].map((partition) => it.send(producer, partition, ['a', 'b', 'c'])),
      );
      producer = await it.end(producer, result);
    }
    for (const id of it.cluster.ids) {
      expect((await it.settledLog(id)).join(' ')).toBe('a b c commit a b c abort a b c commit');
    }
    await it.world.sleep(200);
    expect(await it.describe()).toMatchObject({
      state: 'CompleteCommit',
      producerEpoch: 3,
      topics: [],
    });
  }));

test('bad input gets one clear error, and changes nothing', () =>
  TransactionWorld.run({}, async (it) => {
    const stale = await it.init();
    const producer = await it.init();
    const other = await it.init(0, 'refunds');
    await it.send(producer, 0, ['a']);
    const before = await it.describe();
    const cases: readonly [() => Promise<unknown>, RegExp][] = [
      [() => it.end(stale, 'commit'), /^PRODUCER_FENCED: another producer has taken over/],
      [() => it.end(stale, 'abort'), /^PRODUCER_FENCED/],
      [() => it.send(stale, 0, ['x']), /^INVALID_PRODUCER_EPOCH/],
      [() => it.send(stale, 1, ['x']), /^PRODUCER_FENCED/],
      [
        () => it.end(producer, 'commit', 'nobody'),
        /^INVALID_PRODUCER_ID_MAPPING: .*"nobody" is unknown/,
      ],
      [() => it.describe('nobody'), /^TRANSACTIONAL_ID_NOT_FOUND/],
      [() => it.end(other, 'commit'), /^INVALID_PRODUCER_ID_MAPPING: .*does not belong to/],
      [() => it.send(other, 1, ['x']), /^INVALID_PRODUCER_ID_MAPPING/],
      [() => it.end(other, 'commit', 'refunds'), /^INVALID_TXN_STATE: .*no open transaction/],
      [() => it.send(producer, 1, ['x'], { transactionalId: '' }), /^INVALID_TXN_STATE/],
      [() => it.send(producer, 1, ['x'], { acks: 1 }), /^INVALID_REQUIRED_ACKS/],
      [
        () => it.send(producer, it.coordinator, ['x'], it.at(0, TRANSACTIONS_TOPIC)),
        /^INVALID_TOPIC/,
      ],
      [() => it.init(900_001), /^INVALID_TRANSACTION_TIMEOUT: .*transaction\.max\.timeout\.ms/],
      [() => it.init(0, ''), /^INVALID_REQUEST/],
      [() => it.init(0, 'x'.repeat(40_000)), /^INVALID_REQUEST/],
    ];
    for (const [call, error] of cases) expect(await outcomeOf(call())).toMatch(error);
    expect(await it.describe()).toEqual(before);
    expect([await it.log(0), await it.log(1)]).toEqual([['a'], []]);
  }));

test('a successor aborts the open transaction of the producer that it fences', () =>
  TransactionWorld.run({}, async (it) => {
    const zombie = await it.init();
    await it.send(zombie, 1, ['old']);
    const successor = await it.init();
    await it.send(successor, 1, ['new']);
    expect(await outcomeOf(it.end(zombie, 'abort'))).toMatch(/^PRODUCER_FENCED/);
    await it.end(successor, 'commit');
    expect(await it.settledLog(1)).toEqual(['old', 'abort', 'new', 'commit']);
  }));

test('a transaction ends although its topic was deleted, or created again', () =>
  TransactionWorld.run({}, async (it) => {
    const remove = (): Promise<unknown> =>
      it.ask((channel) =>
        channel.call(AdminService.deleteTopic, deleteTopicRequest({ name: 'orders' }), CALL),
      );
    let producer = await it.init();
    await it.send(producer, 1, ['old']);
    await remove();
    await it.createOrders();
    await it.send(producer, 1, ['new']);
    producer = await it.end(producer, 'commit');
    expect(await it.settledLog(1)).toEqual(['new', 'commit']);
    await it.send(producer, 2, ['gone']);
    await remove();
    await it.end(producer, 'commit');
    await it.world.sleep(1_000);
    expect((await it.describe()).state).toBe('CompleteCommit');
  }));

test('an operator learns who holds back consumers, and aborts the transaction', () =>
  TransactionWorld.run({ settings: { 'transaction.stall.ms': '6000' } }, async (it) => {
    const producer = await it.init();
    await it.init(0, 'idle');
    await it.send(producer, 1, ['a', 'b']);
    await it.world.sleep(20_000);
    const warnings = it.logged.filter(({ event }) => event.includes('holds back'));
    expect(warnings).toMatchObject([
      { fields: { partition: 'orders-1', offset: 0, transactionalId: ID } },
    ]);
    const measured = (id: number, name: string): [string, number][] => [
      ...it.cluster.process(id).metrics.measured(name),
    ];
    expect(measured(1, 'relevo_transaction_stalled_seconds')[0]?.[0]).toContain(ID);
    expect(measured(1, 'relevo_last_stable_offset_lag_records')[0]?.[1]).toBe(2);
    expect(measured(it.coordinator, 'relevo_transactions_open')[0]?.[1]).toBe(1);
    const request = listTransactionsRequest({ minOpenMs: 1_000 });
    expect(
      await it.ask((channel) => channel.call(Admin.listTransactions, request, CALL)),
    ).toMatchObject({
      transactions: [{ transactionalId: ID, state: 'Ongoing', coordinator: it.coordinator }],
      missingBrokers: [],
    });

    await it.ask((channel) => channel.call(Admin.abortTransaction, { transactionalId: ID }, CALL));
    expect(await it.settledLog(1)).toEqual(['a', 'b', 'abort']);
    expect(await outcomeOf(it.end(producer, 'commit'))).toMatch(
      /^TRANSACTION_ABORTABLE: .*by an operator/,
    );
    await it.world.sleep(6_000);
    expect(measured(1, 'relevo_transaction_stalled_seconds')).toEqual([]);
  }));

test('only a transaction that hangs can be aborted in one partition', () =>
  TransactionWorld.run({}, async (it) => {
    const producer = await it.init();
    await it.send(producer, 1, ['live']);
    await it.hang(producer, 2);
    const all = await it.ask((channel) =>
      channel.call(Admin.describeProducers, { topic: 'orders', partitions: [] }, CALL),
    );
    expect(all.producers.map(({ partition }) => partition)).toEqual([1, 2]);
    const found = await it.ask((channel) =>
      channel.call(Admin.findHangingTransactions, { topic: '', minOpenMs: 0 }, CALL),
    );
    expect(found.producers).toMatchObject([
      { ...producer, partition: 2, transactionStartOffset: 0 },
    ]);
    const abort = (partition: number, startOffset: number): Promise<string> =>
      outcomeOf(
        it.ask((channel) =>
          channel.call(
            Admin.abortHangingTransaction,
            { topic: 'orders', partition, startOffset },
            CALL,
          ),
        ),
      );
    expect(await abort(1, 0)).toMatch(
      /^INVALID_TXN_STATE: .*is not hanging: it belongs to "payments"/,
    );
    expect(await abort(2, 7)).toMatch(/^INVALID_TXN_STATE: orders-2 has no open transaction/);
    expect(await abort(2, 0)).toBe('acknowledged');
    expect([await it.log(1), await it.settledLog(2)]).toEqual([['live'], ['hangs', 'abort']]);
  }));
