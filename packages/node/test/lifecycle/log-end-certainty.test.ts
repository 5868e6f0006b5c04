/** A broker with a lease still must not say where its logs end, if another one may lead them (P7). */
import { expect, test } from 'vitest';
import { ControllerWorld } from '../controller/controller-world.ts';
import type { Node } from '../controller/controller-world.ts';

function withCertainBroker(scenario: (cluster: ControllerWorld, node: Node) => Promise<void>) {
  const cluster = new ControllerWorld({ controllers: [1, 2, 3] });
  return cluster.run(async () => {
    await cluster.start([1, 2, 3]);
    await cluster.until('it is certain', () => cluster.node(3).lifecycle.certain);
    await scenario(cluster, cluster.node(3));
  });
}

test('not after it has reported a hung disk, even before it hears that it is fenced', () =>
  withCertainBroker(async (cluster, { lifecycle, process }) => {
    let wasCertain: boolean | undefined;
    cluster.active().publisher.subscribe(() => {
      if (cluster.broker(3)?.fenced === true) wasCertain ??= lifecycle.certain;
    });
    process.disk.hang();
    await cluster.until('it is fenced', () => wasCertain !== undefined);
    expect(wasCertain).toBe(false);
  }));

test('not after it has asked to shut down', () =>
  withCertainBroker(async (_, { lifecycle }) => {
    const stopped = lifecycle.shutdown(5_000);
    expect([lifecycle.fenced, lifecycle.certain]).toEqual([false, false]);
    await stopped;
  }));

test('not while its metadata is older than the answers to its heartbeats', () =>
  withCertainBroker(async (cluster, { id, lifecycle }) => {
    cluster.quorum.lagging.add(id);
    await cluster.create('orders');
    await cluster.world.sleep(800);
    expect([lifecycle.fenced, lifecycle.certain]).toEqual([false, false]);
    cluster.quorum.lagging.clear();
    await cluster.create('invoices');
    await cluster.until('it is certain again', () => lifecycle.certain);
  }));

test('a wait for certainty is not ended by the time limit of an earlier wait', () =>
  withCertainBroker(async ({ world }, { lifecycle }) => {
    let [isCertain, hasEnded] = [false, false];
    Object.defineProperty(lifecycle, 'certain', { get: () => isCertain });
    const earlier = lifecycle.untilCertain();
    isCertain = true;
    await earlier;
    await world.sleep(300);
    isCertain = false;
    void lifecycle.untilCertain().then(() => (hasEnded = true));
    await world.sleep(400);
    expect(hasEnded).toBe(false);
    await world.sleep(200);
    expect(hasEnded).toBe(true);
  }));
