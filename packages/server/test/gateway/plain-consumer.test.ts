import { utf8Decode } from '@relevo/base/bytes';
import type { Offset } from '@relevo/base/ids';
import type { RpcError, Timers } from '@relevo/base/ports';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import type { PartitionLeaderCalls } from '@relevo/node/peers/leaders';
import { consumeRequest } from '@relevo/rpc/gen/client/fetch';
import type { ConsumeRequest } from '@relevo/rpc/gen/client/fetch';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import { DECODED_RECORDS_PER_TURN } from '@relevo/services/relay/decoded-batches';
import type { ProxyConsumerRecordSink } from '@relevo/services/relay/records';
import { ProduceConsumeProxy } from '@relevo/services/relay/produce-consume-proxy';
import type { ProduceConsumeProxyDeps } from '@relevo/services/relay/produce-consume-proxy';
import { openConsumeStream } from '#compiled/grpc/relay-door';
import { expect, test } from 'vitest';
import type { PartitionWorld, TestClient } from '../partitions/partition-world.ts';
import { compactOn, leading } from '../partitions/replicated-world.ts';
import { outcomeOf, plainDeps, withOrders } from './plain-world.ts';

const BIG = 'x'.repeat(20_000);

const textOf = ({ value }: ConsumedRecord): string => utf8Decode(value ?? new Uint8Array(0));

/** A client that reads everything at once. */
const into = (values: string[], onRecords = (): unknown => undefined): ProxyConsumerRecordSink => ({
  records: (records) => {
    values.push(...records.map(textOf));
    onRecords();
    return true;
  },
  end: (error) => values.push(`end: ${error?.code}`),
});

/** Returns everything that a gRPC call sent until it ended. */
async function consume(
  world: PartitionWorld,
  client: Pick<TestClient, 'ports'>,
  request: Partial<ConsumeRequest>,
): Promise<{ values: string[]; error: RpcError | undefined }> {
  const values: string[] = [];
  let ended = false;
  let failure: RpcError | undefined;
  const end = (error?: RpcError): void => {
    failure = error;
    ended = true;
  };
  const all = {
    topic: 'orders',
    from: { case: 'earliest', value: true },
    stopAtEnd: true,
  } as const;
  openConsumeStream(
    new ProduceConsumeProxy(plainDeps(world, client)),
    INTERNAL_CALLER,
    consumeRequest({ ...all, ...request }),
    {
      send: ({ records }) => into(values).records(records),
      end,
      cancel: end,
    },
  );
  await world.world.until('the call has ended', () => ended, 20_000);
  return { values, error: failure };
}

test('records damaged on disk are not sent, and the call ends if no other replica has them', () =>
  withOrders([1], async (world, client) => {
    await client.produce(1, 'orders', ['a', 'b']);
    const { baseOffset } = await client.produce(1, 'orders', ['c', 'd']);
    expect(baseOffset).toBe(2);
    const path = '/data/orders-0/00000000000000000000.log';
    const { disk } = world.process(1);
    disk.flipBit(path, disk.contents(path).length - 4, 2);
    const all = await consume(world, client, {});
    expect(all.values).toEqual(['a', 'b']);
    expect(all.error).toMatchObject({ status: 'UNAVAILABLE' });
    expect(all.error?.message).toMatch(
      /^orders-0 could not be read for 10 s: records of orders-0 from offset 2 on are damaged here/,
    );
    const errors = world.lines.filter(({ level }) => level === 'error');
    const logged = 'no intact copy of damaged records was found';
    expect(errors.map(({ event }) => event)).toEqual([logged]);
    expect(errors[0]?.fields['do']).toMatch(/^no replica has them/);
  }));

test('the gaps of a compacted log are passed over, wherever the call starts', () =>
  withOrders(
    [1],
    async (world, client) => {
      for (let at = 0; at < 12; at++) await client.produce(1, 'orders', [String(at), BIG]);
      const left = await compactOn(world, 1, (offset) => offset === 4 || offset === 13);
      await leading(world, 1);
      for (let from = 0; from <= 24; from++) {
        const all = await consume(world, client, { from: { case: 'offset', value: from } });
        expect(all.error).toBeUndefined();
        const expected = left.filter((offset) => offset >= from);
        expect(all.values).toEqual(expected.map((at) => (at % 2 === 0 ? String(at / 2) : BIG)));
      }
    },
    { 'segment.bytes': '65536' },
  ));

test('a partition without a leader ends the call, and the error says which broker could lead', () =>
  withOrders([1], async (world, client) => {
    await client.produce(1, 'orders', ['a']);
    await world.kill(1, 'keep');
    world.fence(1);
    const { values, error } = await consume(world, client, {});
    expect(values).toEqual([]);
    expect(error).toMatchObject({ status: 'UNAVAILABLE', code: 'LEADER_NOT_AVAILABLE' });
    expect(error?.message).toMatch(/10 s: orders-0 has no leader: .*broker 1.*start it/);
  }));

test('a batch of many small records does not block the event loop, and is sent as fast as the client reads', () =>
  withOrders([1], async (world, client) => {
    const count = 50_000;
    const many = Array.from({ length: count }, () => '');
    await client.produce(1, 'orders', client.compressedBatch(many));
    let turns = 0;
    const { timers } = client.ports;
    const counted: Timers = {
      after: (delayMs, run) => timers.after(delayMs, run),
      soon: (run) => {
        turns++;
        timers.soon(run);
      },
    };
    const ports = { ...client.ports, timers: counted };
    const all = await consume(world, { ports }, { stopAtEnd: true });
    expect(all).toMatchObject({ error: undefined });
    expect(all.values).toHaveLength(count);
    expect(turns).toBeGreaterThanOrEqual(count / DECODED_RECORDS_PER_TURN);
    const some = await consume(world, client, { maxRecords: 30_000 });
    expect(some.values).toHaveLength(30_000);
  }));

test('an unreadable batch ends the call, after the records before it were sent', () =>
  withOrders([1], async (world, client) => {
    await client.produce(1, 'orders', ['a', 'b']);
    // The leader would refuse this batch, so write it past its checks, as a damaged disk would.
    const { log } = world.partition(1, 'orders');
    const damaged = client.compressedBatch(['c', 'd'], {}, () => Buffer.from('not gzip'));
    log.appendAsLeader(damaged, log.latestEpoch, client.ports.clock.wallMs());
    await client.produce(1, 'orders', ['e']);
    const all = await consume(world, client, {});
    expect(all.values).toEqual(['a', 'b']);
    expect(all.error).toMatchObject({ status: 'DATA_LOSS', code: 'CORRUPT_MESSAGE' });
    expect(all.error?.message).toMatch(/^orders-0 at offset 2: .*start at offset 4 to skip it$/);
    const enough = await consume(world, client, { maxRecords: 2 });
    expect(enough).toEqual({ values: ['a', 'b'], error: undefined });
    const past = await consume(world, client, { from: { case: 'offset', value: 4 } });
    expect(past).toEqual({ values: ['e'], error: undefined });
  }));

test('compressed batches can be read, also from the middle', () =>
  withOrders([1], async (world, client) => {
    await client.produce(1, 'orders', client.compressedBatch(['a', 'b', 'c']));
    expect((await consume(world, client, {})).values).toEqual(['a', 'b', 'c']);
    const middle = await consume(world, client, { from: { case: 'offset', value: 1 } });
    expect(middle).toEqual({ values: ['b', 'c'], error: undefined });
  }));

test('an offset that is not in the log is refused with the bounds of the log', () =>
  withOrders([1], async (world, client) => {
    await client.produce(1, 'orders', ['a', 'b', 'c']);
    const { log } = world.partition(1, 'orders');
    log.deleteRecordsBefore(1 as Offset);
    for (const stopAtEnd of [true, false]) {
      for (const value of [0, 4, 1_000_000]) {
        const refused = await consume(world, client, {
          from: { case: 'offset', value },
          stopAtEnd,
        });
        expect(refused.values).toEqual([]);
        expect(refused.error).toMatchObject({
          status: 'OUT_OF_RANGE',
          code: 'OFFSET_OUT_OF_RANGE',
        });
        expect(refused.error?.message).toMatch(`orders-0 has offsets 1 to 3, not ${value}`);
      }
    }
    // The end itself is valid: a consumer that has read everything is there.
    const atEnd = await consume(world, client, { from: { case: 'offset', value: 3 } });
    expect(atEnd).toEqual({ values: [], error: undefined });
    const before = await consume(world, client, { from: { case: 'offset', value: 2 } });
    expect(before).toEqual({ values: ['c'], error: undefined });
  }));

/** A relay, and how many requests it has sent to leaders. */
function countedRelay(deps: ProduceConsumeProxyDeps): {
  relay: ProduceConsumeProxy;
  calls: { count: number; lookUps: number };
} {
  const calls = { count: 0, lookUps: 0 };
  const leaders: PartitionLeaderCalls = {
    ...deps.leaders,
    fetch: (...request) => (calls.count++, deps.leaders.fetch(...request)),
    offsets: (...request) => (calls.lookUps++, deps.leaders.offsets(...request)),
  };
  return { relay: new ProduceConsumeProxy({ ...deps, leaders }), calls };
}

test('many idle calls cost a leader only a few requests, and each gets the next records', () =>
  withOrders([1], async (world, client) => {
    const { relay, calls } = countedRelay(plainDeps(world, client));
    const got = Array.from({ length: 500 }, (): string[] => []);
    for (const values of got) {
      relay.consume(INTERNAL_CALLER, { topic: 'orders' }, into(values));
      await world.world.sleep(0.5);
    }
    await world.world.sleep(1_000);
    calls.count = 0;
    await world.world.sleep(20_000);
    // One long-poll request every two seconds; the others join it.
    expect(calls.count).toBeLessThan(50);

    for (const value of ['a', 'b']) await client.produce(1, 'orders', [value]);
    const all = (): boolean => got.every((values) => values.length === 2);
    await world.world.until('each has both records', all, 1_000);
    expect(new Set(got.map((values) => values.join()))).toEqual(new Set(['a,b']));

    // Nothing is fetched for consumers that are gone.
    relay.stop();
    await world.world.sleep(5_000);
    calls.count = 0;
    await world.world.sleep(10_000);
    expect(calls.count).toBe(0);
  }));

test('records for hundreds of calls are delivered to a few per event-loop turn', () =>
  withOrders([1], async (world, client) => {
    const { ports } = client;
    let turn = 0;
    const sentIn = new Map<number, number>();
    const timers: Timers = {
      after: (delayMs, run) =>
        ports.timers.after(delayMs, () => {
          turn += 1;
          run();
        }),
      soon: (run) =>
        ports.timers.soon(() => {
          turn += 1;
          run();
        }),
    };
    const { relay, calls } = countedRelay({ ...plainDeps(world, client), timers });
    const read = Array.from({ length: 500 }, () => {
      const values: string[] = [];
      const count = (): unknown => sentIn.set(turn, (sentIn.get(turn) ?? 0) + 1);
      relay.consume(INTERNAL_CALLER, { topic: 'orders' }, into(values, count));
      return values;
    });
    await world.world.sleep(1_000);
    expect(calls.lookUps).toBe(1);
    await client.produce(1, 'orders', ['a']);
    const all = (): boolean => read.every((values) => values.length === 1);
    await world.world.until('each has read it', all, 1_000);
    expect(Math.max(...sentIn.values())).toBeLessThanOrEqual(32);
  }));

test('several offsets of a partition can be read at the same time', () =>
  withOrders([1], async (world, client) => {
    await client.produce(1, 'orders', ['a', 'b', 'c', 'd']);
    const relay = new ProduceConsumeProxy(plainDeps(world, client));
    const read = [0, 1, 2, 3].map((offset) => {
      const values: string[] = [];
      relay.consume(
        INTERNAL_CALLER,
        { topic: 'orders', from: { offset, leaderEpoch: -1 } },
        into(values),
      );
      return values;
    });
    const all = (): boolean => read.every((values) => values.at(-1) === 'd');
    await world.world.until('each has read to the end', all, 1_000);
    expect(read.map((values) => values.join(''))).toEqual(['abcd', 'bcd', 'cd', 'd']);
  }));

test.each(['earliest', 'latest'] as const)('%s: false is refused', (from) =>
  withOrders([1], async (world, client) => {
    const call = consume(world, client, { from: { case: from, value: false } });
    expect(await outcomeOf(call)).toContain(`INVALID_REQUEST: ${from} is false`);
  }),
);

test('a caller whose last record is no longer in the log is told where to continue', () =>
  withOrders([1], async (world, client) => {
    await client.produce(1, 'orders', ['a', 'b', 'c']);
    await world.kill(1, 'keep');
    world.fence(1);
    await world.boot(1);
    await leading(world, 1);
    await client.produce(1, 'orders', ['d', 'e', 'f']);
    const { leaderEpoch = -1 } = world.partition(1, 'orders').leader?.replica ?? {};
    const from = { case: 'offset', value: 5 } as const;
    expect(await consume(world, client, { from, leaderEpoch })).toMatchObject({ values: ['f'] });
    // At offset 4 it has read a record of the first epoch, which ends at 3 here.
    const { values, error } = await consume(world, client, { from, leaderEpoch: 0 });
    expect(values).toEqual([]);
    expect(error).toMatchObject({ status: 'DATA_LOSS', code: 'LOG_TRUNCATED' });
    expect(error?.message).toContain('start again at offset 3, without leader_epoch');
  }));

test('a call that stops at the end first sends what it has read from every leader', () =>
  withOrders([1, 2], async (world, client) => {
    world.createTopic('spread', [[1], [2]]);
    await world.world.sleep(1_000);
    const large = Array.from({ length: 300 }, () => BIG);
    await client.produce(1, 'spread', client.compressedBatch(large));
    // The empty partition is found to be at its end while the other's records wait for the client.
    const repair = world.world.cut('broker-2', ['client']);
    const values: string[] = [];
    const end = (): void => void values.push('end');
    const from = { case: 'earliest', value: true } as const;
    const call = openConsumeStream(
      new ProduceConsumeProxy(plainDeps(world, client)),
      INTERNAL_CALLER,
      consumeRequest({ topic: 'spread', from, stopAtEnd: true }),
      { send: ({ records }) => !into(values).records(records), end, cancel: end },
    );
    await world.world.until('the first records have come', () => values.length > 0, 1_000);
    repair();
    for (let turn = 0; turn < 20 && !values.includes('end'); turn++) {
      await world.world.sleep(1_000);
      call.onDrain?.();
    }
    expect(values.indexOf('end')).toBe(large.length);
  }));
