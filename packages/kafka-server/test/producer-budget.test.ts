/** What clients see of the memory budget for producers. */
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { producerEpoch, producerId } from '@relevo/base/ids';
import { expect, test } from 'vitest';
import { PartitionWorld } from '../../server/test/partitions/partition-world.ts';
import { RecordsClient, codeOf } from './records-client.ts';

const MIN_AGE_MS = 5000;
/** Broker 1 has room for about 30 producers, and broker 2 for 1,000. */
const heapBytesOf = (id: number): number => (id === 1 ? 100_000 : 3_200_000);

async function start(world: PartitionWorld, leader: number) {
  await world.boot(1, 2);
  world.upgrade();
  world.createTopic('orders', [[leader]]);
  world.createTopic('calm', [[leader]]);
  await world.world.until(
    'it leads',
    () => world.broker(leader).manager.status().leading === 2,
    1000,
  );
  const [kafka, client] = [new RecordsClient(world), await world.client()];
  const newId = async (isLasting = false): Promise<number> =>
    (await world.broker(leader).producerIds.take({ isLasting })).id;
  // The brokers must learn that the first block of ids is issued.
  await newId();
  await world.world.sleep(100);
  const batch = (id: number, baseSequence: number): Uint8Array =>
    client.batch(['x'], {
      producerId: producerId(id),
      producerEpoch: producerEpoch(0),
      baseSequence,
    });
  const send = async (id: number, sequence: number, topic = 'orders'): Promise<number | string> => {
    const answer = await kafka.produce(leader, topic, batch(id, sequence));
    return answer.errorCode === 0 ? answer.baseOffset : codeOf(answer);
  };
  const flood = async (count = 40): Promise<void> => {
    const ids = await Promise.all(Array.from({ length: count }, () => newId()));
    await Promise.all(ids.map((id) => send(id, 0)));
  };
  const age = (): Promise<void> => world.world.sleep(MIN_AGE_MS + 2000);
  return { world, kafka, client, newId, batch, send, flood, age };
}

function run(leader: number, body: (it: Awaited<ReturnType<typeof start>>) => Promise<void>) {
  const world = new PartitionWorld(undefined, { producers: { minAgeMs: MIN_AGE_MS, heapBytesOf } });
  return world.run(async () => body(await start(world, leader)));
}

test('new producers wait, but known ones and those of calm partitions do not', () =>
  run(1, async ({ kafka, client, newId, batch, send, flood }) => {
    const [known, late] = [await newId(), await newId()];
    await send(known, 0);
    await flood();
    const answer = await kafka.produce(1, 'orders', batch(late, 0));
    expect(codeOf(answer)).toBe('NOT_ENOUGH_REPLICAS');
    expect(answer.errorMessage).toMatch(/memory budget for idempotent producers/);
    const { error, notWritten } = await client.produce(1, 'orders', batch(late, 0));
    expect([errorCodeFromWireNumber(error), notWritten]).toEqual(['THROTTLED', true]);
    expect(await send(known, 0)).toBe(0);
    expect(await send(known, 1)).toBeGreaterThan(0);
    expect(await send(late, 0, 'calm')).toBe(0);
  }));

test('a producer that waited and was forgotten later goes on, in order', () =>
  run(1, async ({ world, newId, send, flood, age }) => {
    const id = await newId();
    await flood();
    expect([await send(id, 0), await send(id, 1)]).toEqual(Array(2).fill('NOT_ENOUGH_REPLICAS'));
    await age();
    expect(await send(id, 1)).toBe('LEADER_NOT_AVAILABLE');
    expect(await send(id, 0)).toBeGreaterThan(0);
    await age();
    await flood();
    await age();
    expect(await send(id, 1)).toBe('LEADER_NOT_AVAILABLE');
    await world.world.sleep(300);
    const end = world.partition(1, 'orders').logEndOffset;
    expect([await send(id, 1), await send(id, 1)]).toEqual([end, end]);
  }));

test('the oldest producers of all partitions go first, and lasting ones stay', () =>
  run(1, async ({ world, newId, send, flood, age }) => {
    const ids = [await newId(true), await newId(), await newId()];
    await send(ids[0], 0, 'calm');
    await send(ids[1], 0, 'calm');
    await flood(20);
    await send(ids[2], 0, 'calm');
    await age();
    await flood(15);
    const { producers } = world.partition(1, 'calm').log;
    expect(ids.map((id) => producers.knows(producerId(id)))).toEqual([true, false, true]);
    expect(JSON.stringify(world.lines)).toContain('forgot idle producers');
  }));

test('a small follower copies all of a log, and learns that its producers are old', () =>
  run(2, async ({ world, kafka, newId, batch, flood, age }) => {
    const early = await newId();
    await flood(900);
    await age();
    world.move('orders', [2, 1]);
    await world.world.until('it is in sync', () => world.state('orders').isr.length === 2, 3000);
    const { log } = world.partition(1, 'orders');
    expect(log.logEndOffset).toBe(900);
    expect(log.producers.size).toBeLessThan(50);
    world.fence(2);
    await world.world.until('it leads', () => world.broker(1).manager.status().leading === 1, 1000);
    expect(codeOf(await kafka.produce(1, 'orders', batch(early, 0), { acks: 1 }))).toBe('NONE');
  }));
