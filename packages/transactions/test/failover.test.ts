/** Brokers and clients die at each step of a transaction. */
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import { TransactionMarkerWriter } from '#compiled/coordinator/marker-writer';
import { describe, expect, test } from 'vitest';
import { outcomeOf } from '../../server/test/gateway/plain-world.ts';
import { TransactionWorld } from './transaction-world.ts';

const PARTITIONS = [0, 1, 2];

/** Each step is reached when a log has that many more records, in the order of a transaction. */
const STEPS = [
  ['the partition is being added', 'state', 'logEndOffset', 1],
  ['the partition is added', 'state', 'highWatermark', 1],
  ['the batch is being replicated', 'orders', 'logEndOffset', 1],
  ['the batch is committed', 'orders', 'highWatermark', 1],
  ['the decision is being replicated', 'state', 'logEndOffset', 2],
  ['the decision is committed', 'state', 'highWatermark', 2],
  ['the marker is being replicated', 'orders', 'logEndOffset', 2],
  ['the marker is committed', 'orders', 'highWatermark', 2],
  ['the completion is being replicated', 'state', 'logEndOffset', 4],
] as const;

describe.each([
  ['coordinator', 'dies'],
  ['coordinator', 'freezes'],
  ['leader', 'dies'],
] as const)('each partition gets each record and marker once if the %s %s', (role, fault) => {
  test.each(STEPS)('when %s', (_, log, mark, records) =>
    TransactionWorld.run({}, async (it) => {
      const producer = await it.init();
      const { coordinator, world, cluster } = it;
      // The partition has the number of its leader.
      const watched = (coordinator + 1) % 3;
      for (const partition of PARTITIONS)
        if (partition !== watched) await it.send(producer, partition, ['a']);

      const { partitions } = it.broker(log === 'state' ? coordinator : watched);
      const at = log === 'state' ? it.at(0, TRANSACTIONS_TOPIC) : it.at(watched);
      const position = (): number => partitions.led(at)?.[mark] ?? 0;
      const target = position() + records;
      const victim = role === 'coordinator' ? coordinator : watched;
      const strike = async (): Promise<void> => {
        while (position() < target) await world.sleep(0.02);
        if (fault === 'dies') await cluster.process(victim).kill({ unsynced: 'lose' });
        else cluster.process(victim).pause();
        await world.sleep(4_000);
        if (fault === 'dies') cluster.boot(victim);
        else cluster.process(victim).resume();
      };
      const work = async (): Promise<void> => {
        await it.send(producer, watched, ['a']);
        const next = await it.end(producer, 'commit');
        await Promise.all(PARTITIONS.map((partition) => it.send(next, partition, ['b'])));
        await it.end(next, 'abort');
      };
      await Promise.all([strike(), work()]);
      await it.untilAllServe();
      for (const partition of PARTITIONS) {
        expect(await it.settledLog(partition)).toEqual(['a', 'commit', 'b', 'abort']);
      }
    }),
  );
});

test('no marker is written before the decision is replicated', () =>
  TransactionWorld.run({}, async (it) => {
    const producer = await it.init();
    const { coordinator, cluster, world } = it;
    await it.send(producer, coordinator, ['a']);
    const { partitions } = it.broker(coordinator);
    const decisions = (): number => partitions.led(it.at(0, TRANSACTIONS_TOPIC))?.logEndOffset ?? 0;
    const before = decisions();
    const follower = cluster.process((coordinator + 1) % 3);
    follower.pause();
    const ended = it.end(producer, 'commit');
    await world.sleep(200);
    expect(decisions()).toBeGreaterThan(before);
    expect(partitions.led(it.at(coordinator))?.logEndOffset).toBe(1);
    follower.resume();
    await ended;
    expect(await it.settledLog(coordinator)).toEqual(['a', 'commit']);
  }));

test('a transaction times out although the whole cluster loses power, and its producer recovers', () =>
  TransactionWorld.run({}, async (it) => {
    const { cluster } = it;
    const producer = await it.init(5_000);
    await it.send(producer, 1, ['a']);
    await Promise.all(cluster.ids.map((id) => cluster.process(id).kill({ unsynced: 'lose' })));
    cluster.bootAll();
    await it.world.sleep(100);
    await it.untilAllServe();
    expect(await it.settledLog(1)).toEqual(['a', 'abort']);
    expect(await outcomeOf(it.end(producer, 'commit'))).toMatch(
      /^TRANSACTION_ABORTABLE: .*timeout of 5000 ms/,
    );
    const next = await it.end(producer, 'abort');
    await it.send(next, 1, ['b']);
    await it.end(next, 'commit');
    expect(await it.settledLog(1)).toEqual(['a', 'abort', 'b', 'commit']);
  }));

test('a late copy of a version 1 marker does not end the next transaction', () =>
  TransactionWorld.run({}, async (it) => {
    const producer = await it.init();
    const { partitions } = it.broker(1);
    const writer = new TransactionMarkerWriter({
      partitions,
      groups: { writeMarker: () => Promise.resolve() },
    });
    const marker = {
      ...producer,
      result: 'commit',
      coordinatorEpoch: 0,
      transactionVersion: 1,
    } as const;
    const ordered = {
      ...it.at(1),
      leaderEpoch: partitions.led(it.at(1))?.leaderEpoch ?? -1,
      orderId: 1,
      marker,
    };
    await it.hang(producer, 1);
    await writer.writeForCoordinator(ordered);
    await it.hang(producer, 1, 1);
    await writer.writeForCoordinator(ordered);
    expect(await it.log(1)).toEqual(['hangs', 'commit', 'hangs']);
  }));
