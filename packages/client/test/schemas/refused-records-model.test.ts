/**
 * Random sends to a topic that refuses invalid records, while leaders die and connections break. The model is a list: each
 * partition has exactly the valid records, in the order of the calls. RELEVO_HISTORIES sets the number of seeds.
 */
import { defineTopic, serializers } from '@relevo/client';
import type { RelevoError } from '@relevo/client';
import { loadSchemaParsers } from '@relevo/services/schemas/parsed-schemas';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { historySeeds } from '../../../../test/lib/history-seeds.ts';

await loadSchemaParsers();

const topic = 'orders';
const orders = defineTopic(topic, { value: z.object({ n: z.int().min(0), pad: z.string() }) });

test.each(historySeeds(4, 0))('history %i', async (seed) => {
  const world = new SimulationWorld({ seed, limitMs: 600_000 });
  const below = (limit: number): number => Math.floor(world.prng.float() * limit);
  await world.run(async () => {
    const cluster = new SimulatedCluster(world, { brokers: 3 });
    await cluster.start();
    const client = await bootSimulatedClient(world, 'client', cluster.addresses);
    await client.admin.createTopic({ topic: orders, partitions: 2, replicationFactor: 3 });
    // Without idempotence, faults cause duplicates, and a retry changes the order.
    const idempotent = seed % 4 !== 3;
    const errors: RelevoError[] = [];
    const producer = client.producer({
      idempotent,
      batchBytes: 1024,
      bufferBytes: 4096 << below(6),
      maxInFlight: 2 + below(4),
      compression: seed % 3 === 1 ? 'gzip' : 'none',
      value: serializers.json(),
      onDelivery: ({ error }) => {
        if (error) errors.push(error);
      },
    });
    const faults = async (): Promise<void> => {
      for (let fault = 0; fault < 3; fault++) {
        await world.sleep(below(8));
        const id = below(3);
        if (fault < 2) world.network.breakConnections('client', cluster.hostOf(id));
        else {
          await cluster.process(id).kill({ unsynced: 'keep' });
          await world.sleep(below(1000));
          await cluster.start([id]);
        }
      }
    };
    const model: number[][] = [[], []];
    const receipts: [partition: number, offset: number, n: number][] = [];
    let count = 0;
    for (let round = 0; round < 3; round++) {
      const faulting = idempotent ? faults() : undefined;
      const invalidPercent = [3, 25, 90][(seed + round) % 3] ?? 0;
      for (let left = 150; left > 0; left--) {
        const [n, partition, isValid] = [++count, below(2), below(100) >= invalidPercent];
        const record = {
          topic,
          partition,
          value: { n: isValid ? n : -n, pad: 'x'.repeat(below(200)) },
        };
        if (isValid) model[partition]?.push(n);
        if (below(3) === 0) {
          await producer.drained();
          producer.enqueue(record);
        } else {
          producer.send(record).then(
            ({ offset }) => receipts.push([partition, offset, n]),
            (error: RelevoError) => (isValid ? world.fail(error) : errors.push(error)),
          );
        }
        if (below(40) === 0) await world.sleep(below(5));
      }
      await producer.flush();
      expect(errors).toHaveLength(count - model.flat().length);
      await faulting;
    }
    for (const { code, message } of errors)
      expect(`${code} ${message}`).toMatch(/^INVALID_RECORD .*\bn: /);
    const ends = await client.admin.listOffsets({ topic });
    const partitions = ends.map(({ partition, offset }) => ({
      topic: orders,
      partition,
      until: offset,
    }));
    const logs: number[][] = [[], []];
    for await (const { partition, value } of client.consumer({ partitions, from: 'earliest' }))
      logs[partition]?.push(value.n);
    expect(idempotent ? logs : logs.map((log) => log.toSorted((a, b) => a - b))).toEqual(model);
    expect(receipts.filter(([partition, offset, n]) => logs[partition]?.[offset] !== n)).toEqual(
      [],
    );
    expect(client.metrics()).toMatchObject({
      bufferedBytes: 0,
      recordsFailed: errors.length,
      recordsAcknowledged: model.flat().length,
    });
  });
});
