import { brokerEpoch, brokerId, term } from '@relevo/base/ids';
import { LoadReports } from '@relevo/controller/brokers/cluster-load';
import type { ClusterImage } from '@relevo/controller/image';
import type { ReportLoadRequest } from '@relevo/rpc/gen/cluster/load';
import { BrokerLoadReporter } from '@relevo/replicas/broker-load-reporter';
import { expect, test } from 'vitest';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';

const ONE = brokerId(1);

/** Broker 1 with `partitions` replicas, and the controller that it reports to. */
async function reporting(world: PartitionWorld, partitions: number) {
  await world.boot(1);
  world.upgrade();
  const { ports, directory, manager, epoch } = world.broker(1);
  world.createTopic(
    'orders',
    Array.from({ length: partitions }, () => [1]),
  );
  await world.world.until('it leads', () => manager.status().leading === partitions, 60_000);
  const controller = { term: 1, requests: [] as ReportLoadRequest[], losesNext: false };
  const image = (): ClusterImage => ({ ...world.image, term: term(controller.term) });
  const load = new LoadReports(image);
  new BrokerLoadReporter({
    ...ports,
    directory,
    image,
    localId: ONE,
    brokerEpoch: () => epoch,
    replicas: manager.replicas,
    copies: () => [],
    send: async (request) => {
      await Promise.resolve();
      if (controller.losesNext) {
        controller.losesNext = false;
        throw new Error('lost');
      }
      controller.requests.push(request);
      return { startOver: !load.receive(ONE, request) };
    },
  }).start();
  expect(load.broker(ONE)).toBeUndefined();
  await world.world.until('the broker is known', () => load.broker(ONE) !== undefined, 2000);
  return { controller, load, topicId: world.topicId('orders') };
}

const replicasIn = (requests: readonly ReportLoadRequest[]): number[] =>
  requests.flatMap(({ topics }) => topics.flatMap((t) => t.replicas.map((r) => r.partition)));

test('the controller learns sizes, write rates and free space, and then only what changes', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    const { controller, load, topicId } = await reporting(world, 5);
    expect(replicasIn(controller.requests.splice(0))).toEqual([0, 1, 2, 3, 4]);
    const client = await world.client();
    for (let second = 0; second < 30; second++) {
      await client.produce(1, 'orders', ['x'.repeat(10_000)]);
      await world.world.sleep(1000);
    }
    expect(load.partition(topicId, 0)?.writeBytesPerSecond).toBeGreaterThan(7500);
    expect(load.partition(topicId, 0)?.writeBytesPerSecond).toBeLessThan(10_500);
    expect(new Set(replicasIn(controller.requests))).toEqual(new Set([0]));
    await world.world.sleep(120_000);
    const bytes = world.partition(1, 'orders').log.sizeBytes;
    expect(load.partition(topicId, 0)).toEqual({ bytes, writeBytesPerSecond: 0 });
    const { capacityBytes, usedBytes } = world.process(1).disk;
    expect(load.broker(ONE)).toMatchObject({
      logBytes: bytes,
      diskBytes: capacityBytes,
      freeBytes: capacityBytes - usedBytes,
    });

    controller.losesNext = true;
    world.decide({ kind: 'deleteTopic', name: 'orders' });
    await world.world.until('nothing is left', () => load.broker(ONE)?.logBytes === 0, 3000);
  });
});

test('a new controller does not know a broker until it has all its replicas again', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    const { controller, load, topicId } = await reporting(world, 3);
    controller.term += 1;
    expect(load.broker(ONE)).toBeUndefined();
    expect(load.partition(topicId, 2)).toBeUndefined();
    await world.world.until('it is known', () => load.partition(topicId, 2) !== undefined, 1100);

    const { epoch = brokerEpoch(-1) } = world.broker(1);
    const space = { diskBytes: 9, freeBytes: 5, reserveBytes: 1, topics: [], copies: [] };
    const report = { ...space, brokerEpoch: epoch, isFirst: false, hasMore: false };
    expect(load.receive(ONE, { ...report, sequence: 100 }), 'after a gap').toBe(false);
    load.receive(ONE, { ...report, sequence: 101, isFirst: true, hasMore: true });
    expect(load.broker(ONE)).toBeUndefined();
    load.receive(ONE, { ...report, sequence: 102 });
    load.receive(ONE, { ...report, sequence: 99, isFirst: true, freeBytes: 7 });
    expect(load.broker(ONE)?.freeBytes).toBe(5);
  });
});

test('many replicas are reported in several requests, and then cost nothing', async () => {
  const world = new PartitionWorld();
  await world.run(async () => {
    const { controller, load, topicId } = await reporting(world, 2100);
    expect(controller.requests.map(({ hasMore }) => hasMore)).toEqual([true, false]);
    expect(new Set(replicasIn(controller.requests.splice(0))).size).toBe(2100);
    expect(load.partition(topicId, 2099)).toBeDefined();
    await world.world.sleep(6000);
    expect(controller.requests).toMatchObject([{ topics: [] }]);
  });
});
