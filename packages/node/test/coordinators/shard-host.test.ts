import { defined } from '@relevo/base/assert';
import type { Offset } from '@relevo/base/ids';
import { readBatchHeader } from '@relevo/record/batch-header';
import { batchesOf } from '@relevo/record/validate';
import { expect, test } from 'vitest';
import { compactOn } from '../../../server/test/partitions/replicated-world.ts';
import { SESSION_MS, ShardWorld } from './shard-world.ts';

const LONG = 'x'.repeat(300);

/** The number of records in each batch on broker 1. */
async function batches(world: ShardWorld): Promise<number[]> {
  const { log } = world.partition(1, 'orders');
  const bytes = await log.read(0 as Offset, 1 << 20, log.logEndOffset, true);
  return [...batchesOf(bytes)].map(({ at }) => readBatchHeader(bytes, at).recordCount);
}

async function running(
  scenario: (world: ShardWorld) => Promise<void>,
  {
    replicas = [1, 2, 3],
    config = {},
  }: { replicas?: number[]; config?: Record<string, string> } = {},
): Promise<void> {
  const world = new ShardWorld();
  await world.run(async () => {
    await world.coordinate(...replicas);
    world.createTopic('orders', [replicas], config);
    await world.serving(1);
    await scenario(world);
  });
}

test('what was answered is known to the next coordinator', () =>
  running(async (world) => {
    expect(await world.ask(2, { kind: 'get', key: 'a' })).toBe('NOT_COORDINATOR');
    expect(await world.ask(1, { kind: 'set', values: { a: '1', b: '1' } })).toBe('set');
    expect(await world.ask(1, { kind: 'set', values: { a: '2' } })).toBe('set');
    expect(world.notices).toEqual(['a', 'b', 'a']);
    await world.kill(1);
    world.fence(1);
    await world.serving(2);
    expect(await world.ask(2, { kind: 'get', key: 'a' })).toBe('2');
    expect(await world.ask(2, { kind: 'get', key: 'b' })).toBe('1');
  }));

test('a coordinator that may have been replaced holds back calls that need the latest state', () =>
  running(async (world) => {
    await world.ask(1, { kind: 'set', values: { latest: '1', a: '1' } });
    const role = defined(world.partition(1, 'orders').leader, 'the leader');
    role.resignedMs = world.broker(1).ports.clock.monotonicMs();
    expect(await world.ask(1, { kind: 'get', key: 'a' })).toBe('1');
    expect(await world.ask(1, { kind: 'get', key: 'latest' })).toBe('COORDINATOR_NOT_AVAILABLE');
    const waiting = world.ask(1, { kind: 'get', key: 'latest' });
    await world.world.sleep(50);
    role.resignedMs = undefined;
    expect(await waiting).toBe('1');
  }));

test('the decisions of one event-loop turn are one batch, and a decision is never split', () =>
  running(
    async (world) => {
      const small = Array.from({ length: 10 }, (_, at) =>
        world.ask(1, { kind: 'set', values: { [`k${at}`]: 'v' } }),
      );
      expect(new Set(await Promise.all(small))).toEqual(new Set(['set']));
      expect(await batches(world)).toEqual([10]);
      const large = [LONG, LONG, LONG].map((value) =>
        world.ask(1, { kind: 'set', values: { a: value, b: value } }),
      );
      expect(await Promise.all(large)).toEqual(['set', 'set', 'set']);
      expect(await batches(world)).toEqual([10, 2, 2, 2]);
    },
    { config: { 'max.message.bytes': '1024' } },
  ));

test('what is decided while an append is on its way is appended together', () =>
  running(async (world) => {
    const asked: Promise<string>[] = [];
    for (let at = 0; at < 20; at++) {
      asked.push(world.ask(1, { kind: 'set', values: { [`k${at}`]: 'v' } }));
      await world.world.sleep(0.1);
    }
    expect(new Set(await Promise.all(asked))).toEqual(new Set(['set']));
    expect(await batches(world)).toEqual([1, 19]);
  }));

test('a coordinator that has no contact with the controllers for a moment goes on afterwards', () =>
  running(async (world) => {
    const asked = world.ask(1, { kind: 'set', values: { a: '1' } });
    world.broker(1).leaseValid = false;
    await world.world.sleep(1000);
    expect(await world.ask(1, { kind: 'get', key: 'a' })).toBe('COORDINATOR_NOT_AVAILABLE');
    world.broker(1).leaseValid = true;
    expect(await asked).toBe('set');
  }));

// Kafka's Heartbeat succeeds while its group loads, which would keep a member at a replaced coordinator.
test('a coordinator that loses its lease while it loads no longer says that it loads', () =>
  running(async (world) => {
    const ask = () => world.ask(2, { kind: 'get', key: 'a' });
    world.process(3).pause();
    world.proposals = 'lost';
    world.start(1, { kind: 'set', values: { a: '1' } }, () => undefined);
    await world.world.sleep(100);
    await world.kill(1);
    world.fence(1);
    await world.world.sleep(100);
    expect(await ask()).toBe('COORDINATOR_LOAD_IN_PROGRESS');
    world.broker(2).leaseValid = false;
    expect(await ask()).toBe('COORDINATOR_NOT_AVAILABLE');
  }));

test('a leave that is refused for want of a lease takes effect when the lease is back', () =>
  running(async (world) => {
    world.broker(1).leaseValid = false;
    for (const values of [{ a: 'left' }, { b: 'joined' }, { c: 'left' }])
      expect(await world.ask(1, { kind: 'set', values })).toBe('COORDINATOR_NOT_AVAILABLE');
    await world.world.sleep(10_000);
    expect(world.notices).toEqual([]);
    world.broker(1).leaseValid = true;
    await world.world.sleep(1000);
    expect(world.notices).toEqual(['a', 'c']);
  }));

test('a refused leave does not remove a member that has joined again', () =>
  running(async (world) => {
    world.broker(1).leaseValid = false;
    for (const key of 'abc') await world.ask(1, { kind: 'set', values: { [key]: 'left' } });
    world.broker(1).leaseValid = true;
    expect(await world.ask(1, { kind: 'set', values: { c: 'joined' } })).toBe('set');
    await world.world.sleep(1000);
    expect(await world.ask(1, { kind: 'get', key: 'b' })).toBe('left');
    expect(await world.ask(1, { kind: 'get', key: 'c' })).toBe('joined');
  }));

test('a leave that waits takes effect although its client disconnects', () =>
  running(async (world) => {
    world.broker(1).leaseValid = false;
    await world.ask(1, { kind: 'set', values: { a: 'left' } });
    world.broker(1).leaseValid = true;
    for (const values of [{ b: 'joined' }, { c: 'left' }])
      world.start(1, { kind: 'set', values }, () => undefined)?.();
    await world.world.sleep(1000);
    expect(world.notices).toEqual(['a', 'c']);
  }));

test('a decision that does not fit into a batch changes nothing', () =>
  running(
    async (world) => {
      const values = { a: LONG, b: LONG, c: LONG, d: LONG };
      expect(await world.ask(1, { kind: 'set', values })).toBe('MESSAGE_TOO_LARGE');
      expect(await world.ask(1, { kind: 'get', key: 'a' })).toBe('nothing');
      expect(await world.ask(1, { kind: 'set', values: { a: '1' } })).toBe('set');
      expect(await batches(world)).toEqual([1]);
    },
    { config: { 'max.message.bytes': '1024' } },
  ));

test('a removal that does not fit into a batch is tried again', () =>
  running(
    async (world) => {
      const [a, b, c, d] = ['a', 'b', 'c', 'd'].map((name) => `kept-${name}-${LONG}`);
      const keep = async (...keys: readonly (string | undefined)[]): Promise<void> => {
        for (const key of keys) await world.ask(1, { kind: 'keep', key: key ?? '' });
      };
      for (const key of [a, b, c, d]) {
        await world.ask(1, { kind: 'set', values: { [key ?? '']: '1' } });
      }
      await keep(a, b, c, d);
      // The tombstones of all four are too many for one batch.
      await world.world.sleep(SESSION_MS + 500);
      for (let at = 0; at < 20; at++) {
        await keep(c, d);
        await world.world.sleep(SESSION_MS / 4);
      }
      expect(await world.ask(1, { kind: 'get', key: a ?? '' })).toBe('nothing');
      expect(await world.ask(1, { kind: 'get', key: c ?? '' })).toBe('1');
    },
    { config: { 'max.message.bytes': '1024' } },
  ));

test('while too few replicas are in sync, changes are refused and reads are answered', () =>
  running(async (world) => {
    await world.ask(1, { kind: 'set', values: { a: '1' } });
    await world.kill(2);
    await world.kill(3);
    world.fence(2, 3);
    await world.world.until('one is in sync', () => world.state('orders').isr.length === 1, 5000);
    await world.world.sleep(10);
    expect(await world.ask(1, { kind: 'get', key: 'written' })).toBe('nothing');
    expect(await world.ask(1, { kind: 'set', values: { a: '2' } })).toBe(
      'COORDINATOR_NOT_AVAILABLE',
    );
    // Its answer could depend on the refused change.
    expect(await world.ask(1, { kind: 'get', key: 'written' })).toBe('COORDINATOR_NOT_AVAILABLE');
    expect(await world.ask(1, { kind: 'get', key: 'a' })).toBe('1');
    await world.coordinate(2, 3);
    await world.world.until('all are in sync', () => world.state('orders').isr.length === 3, 5000);
    await world.world.sleep(1000);
    expect(await world.ask(1, { kind: 'get', key: 'a' })).toBe('1');
    expect(await world.ask(1, { kind: 'set', values: { a: '3' } })).toBe('set');
  }));

test('if the replicas hang, the caller gets an error, and the change may still happen', () =>
  running(async (world) => {
    world.process(2).pause();
    const { replicas } = world.state('orders');
    expect(replicas).toHaveLength(3);
    world.proposals = 'lost';
    expect(await world.ask(1, { kind: 'set', values: { a: '1' } })).toBe(
      'COORDINATOR_NOT_AVAILABLE',
    );
    world.process(2).resume();
    world.proposals = 'answered';
    await world.serving(1);
    expect(await world.ask(1, { kind: 'get', key: 'a' })).toBe('1');
  }));

test('after a failed append the coordinator goes on with what is in the log', () =>
  running(
    async (world) => {
      await world.ask(1, { kind: 'set', values: { a: '1' } });
      const { disk } = world.process(1);
      const capacity = disk.capacityBytes;
      disk.capacityBytes = disk.usedBytes;
      await world.world.sleep(6000);
      const waits = world.ask(1, { kind: 'await', key: 'b' });
      expect(await world.ask(1, { kind: 'set', values: { a: '2' } })).toBe(
        'COORDINATOR_NOT_AVAILABLE',
      );
      expect(await waits).toBe('COORDINATOR_NOT_AVAILABLE');
      await world.serving(1);
      expect(await world.ask(1, { kind: 'get', key: 'a' })).toBe('1');
      disk.capacityBytes = capacity;
      await world.world.sleep(6000);
      await world.serving(1);
      expect(await world.ask(1, { kind: 'set', values: { a: '3' } })).toBe('set');
      expect(await batches(world)).toEqual([1, 1]);
    },
    { replicas: [1] },
  ));

test('who is silent is removed, but not for the time in which the coordinator was frozen', () =>
  running(async (world) => {
    await world.ask(1, { kind: 'set', values: { a: '1' } });
    expect(await world.ask(1, { kind: 'keep', key: 'a' })).toBe('1');
    await world.world.sleep(SESSION_MS / 2);
    world.process(1).pause();
    await world.world.sleep(2 * SESSION_MS);
    world.process(1).resume();
    await world.world.sleep(1);
    expect(await world.ask(1, { kind: 'keep', key: 'a' })).toBe('1');
    await world.world.sleep(SESSION_MS + 300);
    expect(await world.ask(1, { kind: 'get', key: 'a' })).toBe('nothing');
  }));

test('a session does not run out while the coordinator has no lease, however long that lasts', () =>
  running(async (world) => {
    await world.ask(1, { kind: 'set', values: { a: '1' } });
    await world.ask(1, { kind: 'keep', key: 'a' });
    world.broker(1).leaseValid = false;
    await world.world.sleep(20 * SESSION_MS);
    world.broker(1).leaseValid = true;
    await world.world.sleep(SESSION_MS / 2);
    expect(await world.ask(1, { kind: 'get', key: 'a' })).toBe('1');
    await world.world.sleep(SESSION_MS);
    expect(await world.ask(1, { kind: 'get', key: 'a' })).toBe('nothing');
  }));

test('a caller can wait for a later decision, or stop waiting', () =>
  running(async (world) => {
    const answers: unknown[] = [];
    const forget = world.start(1, { kind: 'await', key: 'a' }, (outcome) => answers.push(outcome));
    const waits = world.ask(1, { kind: 'await', key: 'a' });
    forget?.();
    await world.ask(1, { kind: 'set', values: { a: '1' } });
    expect(await waits).toBe('1');
    expect(answers).toEqual([]);
  }));

test('the state is loaded from a compacted log', () =>
  running(
    async (world) => {
      for (let at = 0; at < 300; at++) {
        await world.ask(1, { kind: 'set', values: { [`k${at % 3}`]: `${at} ${LONG}` } });
      }
      const left = await compactOn(world, 1, (offset) => offset % 97 === 5);
      expect(left.length).toBeLessThan(200);
      await world.kill(1, 'keep');
      world.fence(1);
      await world.coordinate(1);
      await world.serving(1);
      for (const at of [297, 298, 299]) {
        expect(await world.ask(1, { kind: 'get', key: `k${at % 3}` })).toBe(`${at} ${LONG}`);
      }
    },
    { replicas: [1], config: { 'segment.bytes': '65536' } },
  ));
