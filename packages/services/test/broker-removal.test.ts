/** Removing the registration of a broker, with real sessions. */
import { brokerId } from '@relevo/base/ids';
import { INTERNAL_CALLER } from '#compiled/core/access';
import { MetadataWatches } from '#compiled/core/metadata-watches';
import { expect, test } from 'vitest';
import { ControllerWorld } from '../../node/test/controller/controller-world.ts';
import { knownTopics } from './known-topics.ts';

const world = (): ControllerWorld => new ControllerWorld({ controllers: [1, 2, 3] });

test('only a broker that is gone can be removed; when it starts again, it registers and serves', async () => {
  const cluster = world();
  await cluster.run(async () => {
    await cluster.start([1, 2, 3, 4]);
    const remove = async (): Promise<void> => cluster.active().service?.removeBroker(brokerId(4));
    await expect(remove()).rejects.toThrow('broker 4 is running at node-4:1');
    await cluster.kill(4);
    await cluster.until('4 is fenced', () => cluster.broker(4)?.fenced === true);
    let told: readonly number[] = [];
    const { publisher, ports } = cluster.node(2);
    const watches = new MetadataWatches({ ...ports, topics: knownTopics(() => publisher.image()) });
    publisher.subscribe((delta) => watches.imageChanged(delta));
    watches.watch(INTERNAL_CALLER, [], {
      send: ({ brokers }) => {
        if (brokers.length > 0) told = brokers.map(({ id }) => id);
        return true;
      },
      end: () => undefined,
    });
    await remove();
    expect(cluster.broker(4)).toBeUndefined();
    await cluster.until('clients are told', () => told.length === 3);
    expect(told.toSorted((a, b) => a - b)).toEqual([1, 2, 3]);
    expect(cluster.said('broker removed')[0]?.fields).toMatchObject({ broker: 4 });
    await expect(remove()).rejects.toThrow('broker 4 is not registered');
    await cluster.boot([4]);
    await cluster.until('4 serves', () => cluster.broker(4)?.fenced === false);
  });
});

test('a broker that was only cut off registers again when it reaches a controller', async () => {
  const cluster = world();
  await cluster.run(async () => {
    await cluster.start([1, 2, 3, 4]);
    const cut = (isCut: boolean): void => {
      for (const other of ['node-1', 'node-2', 'node-3']) {
        cluster.world.network.setBlocked(other, 'node-4', isCut);
        cluster.world.network.setBlocked('node-4', other, isCut);
      }
    };
    cut(true);
    await cluster.until('4 is fenced', () => cluster.broker(4)?.fenced === true);
    await cluster.world.sleep(5_000);
    await cluster.active().service?.removeBroker(brokerId(4));
    await cluster.world.sleep(5_000);
    expect(cluster.broker(4)).toBeUndefined();
    cut(false);
    await cluster.until('4 serves again', () => cluster.broker(4)?.fenced === false);
    expect(cluster.node(4).lifecycle.fenced).toBe(false);
  });
});
