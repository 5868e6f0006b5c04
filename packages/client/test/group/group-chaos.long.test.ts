/** Instances and brokers come, go, hang and lose their connections, while records are written. */
import { expect, test } from 'vitest';
import { historySeeds } from '../../../../test/lib/history-seeds.ts';
import { groupScenario, upTo } from './group-world.ts';
import type { GroupWorld, Instance } from './group-world.ts';

const STEPS = 15;
const INSTANCES = 3;

async function chaos(scene: GroupWorld): Promise<void> {
  const { world, cluster } = scene;
  const prng = world.prng.split('chaos');
  const running = new Set<Instance>();
  let started = 0;
  const start = async (): Promise<void> => {
    const instance = await scene.instance(`i${started++}`, { autoCommitIntervalMs: 200 });
    running.add(instance);
    // So most records wait in the buffers of the instances when something happens to these.
    void scene.readAll(instance, 100);
  };
  for (const _ of upTo(INSTANCES)) await start();

  const hurt = async (): Promise<void> => {
    const instance = prng.pick([...running]);
    const broker = prng.pick(cluster.ids);
    const ms = prng.pick([100, 1_000, 4_000, 15_000]);
    const action = prng.pick(['kill', 'freeze', 'cut', 'close', 'broker dies', 'broker hangs']);
    world.note('chaos', instance.name, `${action} ${ms} ${broker}`);
    if (action === 'kill' || action === 'close') {
      running.delete(instance);
      if (action === 'kill') await instance.process.kill({ unsynced: 'keep' });
      else await instance.consumer.close();
      await start();
    } else if (action === 'freeze') {
      instance.process.pause();
      await world.sleep(ms);
      instance.process.resume();
    } else if (action === 'cut') {
      const repair = await scene.cut(instance);
      await world.sleep(ms);
      repair();
    } else if (action === 'broker dies') {
      await cluster.process(broker).kill({ unsynced: 'keep' });
      await world.sleep(ms);
      cluster.boot(broker);
    } else {
      cluster.process(broker).pause();
      await world.sleep(ms);
      cluster.process(broker).resume();
    }
  };

  let written = 0;
  for (const _ of upTo(STEPS)) {
    await scene.write(written, (written += 20));
    await hurt();
    await world.sleep(prng.pick([0, 500, 5_000]));
  }
  await scene.write(written, (written += 20));
  await scene.untilRead(written, 120_000);
  await scene.untilAssigned([...running], 4);
  expect([...new Set(scene.values())]).toEqual(upTo(written));
  const twice = scene.values().length - written;
  console.log(`${written} records, ${twice} read twice`);
  await Promise.all([...running].map(({ consumer }) => consumer.close()));
}

test.each(historySeeds(5))(
  'every record is read, and no partition has two owners (seed %i)',
  (seed) => groupScenario(chaos, { brokers: 3, seed })(),
);
