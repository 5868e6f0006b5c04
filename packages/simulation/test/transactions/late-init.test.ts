import { SimulatedObjectStore } from '@relevo/simulation/simulated-store';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';
import { Stage } from '../stages/archive-stage.ts';

test.each([1, 2, 3])(
  'a producer is not fenced by its own first call, which reaches the former coordinator late (seed %i)',
  async (seed) => {
    const world = new SimulationWorld({ seed, limitMs: 120_000 });
    await world.run(async () => {
      const settings = { 'transaction.state.log.num.partitions': '1' };
      const stage = await new Stage(
        world,
        new SimulatedObjectStore(world),
        settings,
        'broker',
      ).start();
      await stage.create('t', {});
      const write = (producer, value: number) =>
        producer.transaction((tx) => tx.send({ topic: 't', value: `${value}` }));
      await write(stage.relevo.producer({ transactionalId: 'other' }), 0);
      const former = stage.cluster.process(stage.led('__transaction_state').id);
      former.pause();
      const producer = stage.relevo.producer({ transactionalId: 'lone' });
      await write(producer, 1);
      former.resume();
      await world.sleep(10_000);
      await write(producer, 2);
      await world.sleep(500);
      expect(await stage.read('t')).toEqual([0, 1, 2]);
    });
  },
);
