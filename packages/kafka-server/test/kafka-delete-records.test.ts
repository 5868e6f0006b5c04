import { DeleteRecordsApi } from '@relevo/kafka-protocol/gen/apis';
import {
  deleteRecordsPartition,
  deleteRecordsRequest,
  deleteRecordsTopic,
} from '@relevo/kafka-protocol/gen/delete-records-request';
import { expect, test } from 'vitest';
import { PartitionWorld } from '../../server/test/partitions/partition-world.ts';
import { ALL, replicated } from '../../server/test/partitions/replicated-world.ts';
import { RecordsClient, codeOf } from './records-client.ts';

/** Returns the new start of the partition, or an error code. */
async function deleteBefore(
  kafka: RecordsClient,
  offset: number,
  { broker = 1, name = 'orders', timeoutMs = 3000 } = {},
): Promise<number | string> {
  const partitions = [deleteRecordsPartition({ offset })];
  const topics = [deleteRecordsTopic({ name, partitions })];
  const request = deleteRecordsRequest({ timeoutMs, topics });
  const response = await kafka.ask(broker, DeleteRecordsApi, request);
  const found = response?.topics[0]?.partitions[0];
  if (found === undefined) throw new Error('there is no response for the partition');
  return found.errorCode === 0 ? found.lowWatermark : codeOf(found);
}

const startsOf = (world: PartitionWorld): number[] =>
  ALL.map((id) => world.partition(id, 'orders').localLogStartOffset);

test('deleted records are gone on all replicas, and stay so after a power cut', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    await replicated(world, 3, 4);
    const kafka = new RecordsClient(world);
    // Within the second batch.
    expect(await deleteBefore(kafka, 6)).toBe(6);
    expect(startsOf(world)).toEqual([6, 6, 6]);
    expect(codeOf(await kafka.fetchOne(1, 'orders', { fetchOffset: 5 }))).toBe(
      'OFFSET_OUT_OF_RANGE',
    );
    expect(await deleteBefore(kafka, 2)).toBe(6);
    await Promise.all(ALL.map((id) => world.kill(id)));
    world.fence(...ALL);
    await world.boot(...ALL);
    await world.converge('orders', 0, ALL);
    expect(startsOf(world)).toEqual([6, 6, 6]);
    const { leader } = world.state('orders');
    expect((await kafka.fetchOne(leader, 'orders', { fetchOffset: 6 })).logStartOffset).toBe(6);
    expect(await deleteBefore(kafka, -1, { broker: leader })).toBe(12);
    expect(startsOf(world)).toEqual([12, 12, 12]);
  });
});

test('a replica that begins anew gets what is left, even if that begins within a batch', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    const client = await replicated(world, 3, 4);
    const kafka = new RecordsClient(world);
    await world.kill(3);
    world.fence(3);
    await client.produce(1, 'orders', ['last']);
    expect(await deleteBefore(kafka, 6)).toBe(6);
    world.process(3).disk.port().removeTree('/data');
    await world.boot(3);
    await world.converge('orders', 0, ALL);
    expect(startsOf(world)).toEqual([6, 6, 6]);
    expect(world.state('orders').isr).toHaveLength(3);
  });
});

test('only committed records of topics that delete records can be deleted', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    await replicated(world, 1, 3);
    world.upgrade();
    world.createTopic('states', [[1]], { 'cleanup.policy': 'compact' });
    world.createTopic('__consumer_offsets', [[1]], {}, true);
    await world.world.until('1 leads', () => world.broker(1).manager.status().leading === 3, 1000);
    const kafka = new RecordsClient(world);
    expect(await deleteBefore(kafka, 4)).toBe('OFFSET_OUT_OF_RANGE');
    expect(await deleteBefore(kafka, -2)).toBe('OFFSET_OUT_OF_RANGE');
    expect(await deleteBefore(kafka, 1, { broker: 2 })).toBe('NOT_LEADER_OR_FOLLOWER');
    expect(await deleteBefore(kafka, 0, { name: 'states' })).toBe('POLICY_VIOLATION');
    expect(await deleteBefore(kafka, 0, { name: '__consumer_offsets' })).toBe(
      'INVALID_TOPIC_EXCEPTION',
    );
    expect(await deleteBefore(kafka, 0, { name: 'ordres' })).toBe('UNKNOWN_TOPIC_OR_PARTITION');
    expect(startsOf(world)).toEqual([0, 0, 0]);
  });
});

test('a deletion waits for the in-sync replicas, and says so if they do not confirm it', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    await replicated(world, 1, 3);
    const kafka = new RecordsClient(world);
    world.proposals = 'lost';
    await world.kill(2);
    expect(await deleteBefore(kafka, 2, { timeoutMs: 1000 })).toBe('REQUEST_TIMED_OUT');
    world.proposals = 'answered';
    world.fence(2);
    expect(await deleteBefore(kafka, 2)).toBe(2);
  });
});
