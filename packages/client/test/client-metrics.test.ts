/** The figures of a client, and their registration with prom-client. */
import type { Relevo } from '@relevo/client';
import { SimulationWorld } from '@relevo/simulation/world';
import { Registry } from 'prom-client';
import { expect, test } from 'vitest';
import { ModelCluster } from './model-cluster.ts';

async function withClients(
  run: (clients: Relevo[], cluster: ModelCluster) => Promise<void>,
): Promise<void> {
  const world = new SimulationWorld({ seed: 11, limitMs: 60_000 });
  await world.run(async () => {
    const cluster = new ModelCluster(world);
    cluster.createTopic('orders', 1);
    await run([await cluster.connect('one'), await cluster.connect('two')], cluster);
  });
}

/** Sends five records in one batch, two of which are read, and one that fails. */
async function work(client: Relevo): Promise<void> {
  const producer = client.producer();
  await producer.send(Array.from({ length: 5 }, () => ({ topic: 'orders', value: 'x' })));
  await expect(producer.send({ topic: 'none', value: 'x' })).rejects.toThrow('does not exist');
  const reader = client.consumer({ topics: ['orders'], from: 'earliest' })[Symbol.asyncIterator]();
  await reader.next();
  await reader.next();
}

test('counts what producers and consumers do', async () => {
  await withClients(async ([client], cluster) => {
    if (client === undefined) return;
    expect(client.metrics()).toMatchObject({ isConnected: true, recordsAcknowledged: 0, lag: [] });
    let refusals = 0;
    cluster.faults.refuse = () => (refusals++ === 0 ? 'NOT_ENOUGH_REPLICAS' : undefined);
    await work(client);
    const metrics = client.metrics();
    expect(metrics).toMatchObject({
      recordsAcknowledged: 5,
      recordsFailed: 1,
      batchesRepeated: 1,
      bufferedBytes: 0,
      recordsConsumed: 2,
      lag: [{ topic: 'orders', partition: 0, records: 4 }],
    });
    const { acknowledgements, bytesAcknowledged, bytesFetched } = metrics;
    expect(bytesAcknowledged).toBeGreaterThan(60);
    expect(bytesFetched).toBe(bytesAcknowledged);
    expect(acknowledgements.count).toBe(1);
    expect(acknowledgements.sumMs).toBeGreaterThan(5);
    expect(acknowledgements.buckets.at(0)).toEqual({ upToMs: 1, count: 0 });
    expect(acknowledgements.buckets.at(-1)).toEqual({ upToMs: 30_000, count: 1 });
    await client.close();
  });
});

test.each([Registry.PROMETHEUS_CONTENT_TYPE, Registry.OPENMETRICS_CONTENT_TYPE])(
  'appear in a registry of prom-client: %s',
  async (contentType) => {
    const registry = new Registry();
    registry.setContentType(contentType as typeof Registry.PROMETHEUS_CONTENT_TYPE);
    await withClients(async (clients) => {
      const [client, other] = clients;
      if (client === undefined || other === undefined) return;
      for (const each of clients) each.registerMetrics(registry);
      await work(client);
      const text = await registry.metrics();
      for (const line of [
        '# TYPE relevo_client_acknowledgement_seconds histogram',
        'relevo_client_connected{client_id="relevo"} 2',
        'relevo_client_records_acknowledged_total{client_id="relevo"} 5',
        'relevo_client_acknowledgement_seconds_bucket{client_id="relevo",le="+Inf"} 1',
        'relevo_client_acknowledgement_seconds_count{client_id="relevo"} 1',
        'relevo_client_lag_records{client_id="relevo",topic="orders",partition="0"} 4',
      ]) {
        expect(text.split('\n')).toContain(line);
      }
      expect(await registry.getMetricsAsJSON()).toHaveLength(13);
      registry.resetMetrics();
      await client.close();
      expect(await registry.metrics()).toContain('relevo_client_connected{client_id="relevo"} 1');
      registry.clear();
      other.registerMetrics(registry);
      expect(await registry.metrics()).toContain('relevo_client_connected{client_id="relevo"} 1');
      expect(() => other.registerMetrics({} as never)).toThrow(/registerMetric/);
      await other.close();
      expect(() => other.registerMetrics(registry)).toThrow(/closed/);
    });
  },
);
