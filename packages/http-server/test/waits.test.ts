/** What requests do when the cluster keeps them waiting, in simulated time. */
import { defined } from '@relevo/base/assert';
import { uuidFromBytes } from '@relevo/base/ids';
import { ANONYMOUS_PRINCIPAL } from '@relevo/base/principal';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { offsetRangesToRead } from '../src/door/handlers/read-start.ts';

const caller = {
  principal: ANONYMOUS_PRINCIPAL,
  listener: '',
  address: 'client:1',
  clientId: '',
  protocol: 'http',
};
const { signal } = new AbortController();

/** Runs with a new cluster that has the topic `orders`, and the services of one of its brokers. */
function inCluster(run: (scene) => Promise<void>) {
  const world = new SimulationWorld({ seed: 1 });
  const cluster = new SimulatedCluster(world);
  return world.run(async () => {
    await cluster.start();
    const relevo = await bootSimulatedClient(world, 'client', cluster.addresses);
    await relevo.admin.createTopic({ topic: 'orders', partitions: 1 });
    await relevo.producer().send({ topic: 'orders', value: 'first' });
    await run({ world, cluster, relevo, ...defined(cluster.parts(0), 'broker 0') });
  });
}

test("a reset waits for the coordinator, if it is a cluster's first request about groups", () =>
  inCluster(async ({ inspection: { groupChanges }, internalTopics }) => {
    expect(internalTopics.find('__consumer_offsets')).toBeUndefined();
    const topics = [{ topic: 'orders', partitions: [] }];
    const reset = (to: object) =>
      groupChanges.reset(caller, { group: 'billing', topics, to, execute: true }, signal);
    expect(await reset({ kind: 'latest' })).toMatchObject([{ after: 1 }]);
    expect(await reset({ kind: 'shift', by: -1 })).toMatchObject([{ before: 1, after: 0 }]);
  }));

test.each(['deleteGroup', 'deleteQueue'])('%s waits likewise, and finds no such group', (method) =>
  inCluster(async ({ inspection: { groupChanges } }) => {
    await expect(groupChanges[method](caller, 'billing', signal)).rejects.toMatchObject({
      code: 'GROUP_ID_NOT_FOUND',
    });
  }),
);

test('a take from a new topic waits until the coordinator knows that topic', () =>
  inCluster(async ({ world, cluster }) => {
    const { controllerId } = cluster.node(0).quorum();
    const [late, asked] = cluster.ids.filter((id) => id !== controllerId);
    const { controller, stateless, fetchBudget } = cluster.parts(asked);
    // So many groups have a coordinator on each broker.
    const groups = Array.from({ length: 12 }, (_, n) => `billing-${n}`);
    const takeAll = (topic: string) =>
      groups.map((group) => {
        const reservation = fetchBudget.responses.reservation();
        const take = { group, topic, start: 'latest', limit: 1, leaseMs: 100, waitMs: 0 };
        return stateless.groupTakes.take(caller, { ...take, signal, reservation });
      });
    await Promise.all(takeAll('orders'));

    void world.sleep(300).then(world.cut(cluster.hostOf(controllerId), [cluster.hostOf(late)]));
    const layout = { partitions: -1, replicationFactor: -1, assignment: [[asked]] };
    const topicId = uuidFromBytes(new Uint8Array(16).fill(7));
    await controller.createTopic({ name: 'new', topicId, ...layout, config: new Map() });
    expect(cluster.parts(late).image().topicsByName.has('new')).toBe(false);
    expect(await Promise.all(takeAll('new'))).toEqual(groups.map(() => undefined));
  }));

test('-N counts offsets and warns, if the records cannot be counted in time', () =>
  inCluster(async ({ world, relevo, inspection, stateless: { pages } }) => {
    const producer = relevo.producer();
    // The records get the odd offsets from 1 to 23, and each is followed by a marker.
    for (let count = 0; count < 12; count++)
      await producer.transaction((tx) => tx.send({ topic: 'orders', value: 'x' }));
    await world.sleep(1_000);
    const topic = await pages.open(caller, 'orders');
    const ranges = await pages.ranges(topic, 'earliest');
    const lastTen = async () => {
      const warnings = new Set();
      const start = { topic, from: '-10', ranges, upTo: 'stable' } as const;
      const [{ from, end }] = await offsetRangesToRead(inspection, start, { warnings } as never);
      return { from, end, warnings: [...warnings] };
    };
    expect(await lastTen()).toEqual({ from: 4, end: 25, warnings: [] });

    const read = inspection.scanner.next.bind(inspection.scanner);
    inspection.scanner.next = (scan) => world.sleep(3_000).then(() => read(scan));
    // The first read finds five records in ten offsets. Five more offsets stand for the others.
    const warnings = [expect.stringContaining('offsets were counted instead')];
    expect(await lastTen()).toEqual({ from: 10, end: 25, warnings });
  }));
