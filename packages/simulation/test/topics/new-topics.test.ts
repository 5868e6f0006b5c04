/** A topic that was made through one broker is there for whoever asks another one right after. */
import { defined } from '@relevo/base/assert';
import { AdminService, createTopicRequest } from '@relevo/rpc/gen/client/admin';
import { MetadataService } from '@relevo/rpc/gen/client/metadata';
import { ProduceService, plainRecord, sendRequest } from '@relevo/rpc/gen/client/produce';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

test('a new topic is known to every broker that is asked for it', async () => {
  const world = new SimulationWorld({ seed: 1 });
  const cluster = new SimulatedCluster(world);
  await world.run(async () => {
    await cluster.start();
    const ports = await world.boot('client');
    const channels = cluster.addresses.map((address) => ports.transport.dial(address));
    const [first, ...others] = channels;
    if (first === undefined) throw new Error('there are brokers');
    const options = { deadlineMs: 10_000 };
    for (let round = 0; round < 20; round++) {
      const topic = `new-${round}`;
      await first.call(AdminService.createTopic, createTopicRequest({ name: topic }), options);
      for (const channel of others) {
        const { topics } = await channel.call(
          MetadataService.getMetadata,
          { topics: [topic] },
          options,
        );
        expect(topics).toMatchObject([{ name: topic, error: 0 }]);
      }
      const next = `other-${round}`;
      await first.call(AdminService.createTopic, createTopicRequest({ name: next }), options);
      for (const channel of others) {
        const request = sendRequest({ topic: next, records: [plainRecord()] });
        const { receipts } = await channel.call(ProduceService.send, request, options);
        expect(receipts).toHaveLength(1);
      }
    }
  });
});

test('a topic needs no retries although a broker that it needs is still starting', async () => {
  const world = new SimulationWorld({ seed: 2 });
  const cluster = new SimulatedCluster(world);
  await world.run(async () => {
    await cluster.start();
    const ports = await world.boot('client');
    for (const id of cluster.ids) await cluster.process(id).kill({ unsynced: 'keep' });
    await cluster.start([0, 1]);
    const channel = ports.transport.dial(cluster.addresses[0] ?? '');
    const create = (replicationFactor: number): Promise<unknown> => {
      const request = createTopicRequest({ name: `of-${replicationFactor}`, replicationFactor });
      return channel.call(AdminService.createTopic, request, { deadlineMs: 10_000 });
    };
    let isCreated = false;
    const creating = create(3).then((created) => {
      isCreated = true;
      return created;
    });
    await world.sleep(3_000);
    expect(isCreated).toBe(false);
    expect(cluster.parts(0)?.image().lastClaim, 'attempts so far').toBeLessThan(5);
    cluster.boot(2);
    expect(await creating).toMatchObject({ replicationFactor: 3 });
    await expect(create(4)).rejects.toMatchObject({ code: 'INVALID_REPLICATION_FACTOR' });
  });
});

test('a topic is not refused because the last broker comes up while the refusal is on its way', async () => {
  const world = new SimulationWorld({ seed: 3 });
  const cluster = new SimulatedCluster(world);
  await world.run(async () => {
    await cluster.start();
    const { transport } = await world.boot('client');
    await cluster.process(2).kill({ unsynced: 'keep' });
    await world.sleep(3_000);
    // No fault of the network holds back one answer and lets the metadata pass.
    const calls = defined(cluster.parts(0), 'broker 0').controller;
    const createTopic = calls.createTopic.bind(calls);
    calls.for = () => calls;
    calls.createTopic = (topic) =>
      createTopic(topic).catch(async (refusal: unknown) => {
        await cluster.start([2]);
        await world.sleep(500);
        throw refusal;
      });
    const request = createTopicRequest({ name: 'orders', replicationFactor: 3 });
    const created = await transport
      .dial(cluster.addresses[0] ?? '')
      .call(AdminService.createTopic, request, { deadlineMs: 10_000 });
    expect(created).toMatchObject({ replicationFactor: 3 });
  });
});
