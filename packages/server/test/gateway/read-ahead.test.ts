/** The relay of a simulated broker, with the smallest budget. */
import { defined } from '@relevo/base/assert';
import type { ConsumedRecord } from '@relevo/node/peers/calls/records';
import { INTERNAL_CALLER } from '@relevo/services/core/access';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import type { BrokerParts } from '#compiled/node-types';
import { expect, test } from 'vitest';

const RECORDS = 5_000;
const PARTITIONS = [0, 1, 2];

test('slow consumers whose read-ahead is dropped still get each record once, in order', () => {
  const world = new SimulationWorld({ seed: 7, limitMs: 300_000 });
  const parts: BrokerParts[] = [];
  const cluster = new SimulatedCluster(world, {
    settings: () => ({ 'min.insync.replicas': '1', 'fetch.memory.max.bytes': `${12 * 2 ** 20}` }),
    components: (id, _, own) => ((parts[id] = own), []),
  });
  return world.run(async () => {
    cluster.bootAll();
    const topic = 'orders';
    const client = await bootSimulatedClient(world, 'client', cluster.addresses);
    await client.admin.createTopic({ topic, assignment: PARTITIONS.map((id) => [id]) });
    const { relay, groupConsumers, fetchBudget } = defined(parts[0], 'a broker');
    for (const partition of PARTITIONS)
      await relay.send(INTERNAL_CALLER, {
        topic,
        records: Array.from({ length: RECORDS }, () => ({ partition })),
      });

    const positions: number[][] = [];
    const slowSink = (then: () => void) => {
      const next = PARTITIONS.map(() => 0);
      positions.push(next);
      return (records: readonly ConsumedRecord[]): boolean => {
        for (const { partition, offset } of records)
          next[partition] = offset === next[partition] ? offset + 1 : NaN;
        void world.sleep(500).then(then);
        return false;
      };
    };
    const end = (error: unknown): void => expect.fail(String(error));
    for (const group of ['a', 'b', 'c']) {
      const consumer = relay.consume(
        INTERNAL_CALLER,
        { topic, from: 'earliest' },
        { records: slowSink(() => consumer.drained()), end },
      );
      const take = slowSink(() => member.drained());
      const request = {
        group,
        topics: [topic],
        start: 'earliest',
        maxRecords: 1_500,
        maxUnprocessed: 100,
      };
      const member = groupConsumers.consume(INTERNAL_CALLER, request, {
        deliver: ({ records }) => take(records),
        end,
      });
    }
    await world.until(
      'all have read',
      () => !positions.flat().some((next) => next < RECORDS),
      60_000,
    );
    expect(new Set(positions.flat())).toEqual(new Set([RECORDS]));
    expect(fetchBudget.decoded.reclaims).toBeGreaterThan(5);
    await world.until(
      'all memory is free',
      () => Object.values(fetchBudget).every(({ bytes }) => bytes === 0),
      5_000,
    );
  });
});
