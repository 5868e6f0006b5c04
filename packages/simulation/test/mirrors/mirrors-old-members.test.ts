import { bootSimulatedClient } from '@relevo/simulation/workload';
import { expect, test } from 'vitest';
import { numbers } from '../stages/archive-stage.ts';
import { mirrored } from '../stages/mirrors-stage.ts';

/** Starts a member of a group, and returns the records that it gets. */
function join(relevo, group = 'g', topic: string | RegExp = 't') {
  const seen: number[] = [];
  const consumer = relevo.consumer({ group, topics: [topic], from: 'earliest' });
  consumer
    .run({ handler: ({ value }) => void seen.push(Number(String(value))) })
    .catch(() => undefined);
  return seen;
}

function work(relevo) {
  const seen: number[] = [];
  relevo
    .queue({ group: 'q', topics: ['t'] })
    .run({ handler: ({ value }) => void seen.push(Number(String(value))) })
    .catch(() => undefined);
  return seen;
}

test.each(['t', /^t$/])(
  'a reader of %s that died with its site does not keep its group behind',
  (topic) =>
    mirrored(async (stage) => {
      const { source, target, world } = stage;
      for (const name of ['t', 'local']) await source.create(name, {});
      await source.write('t', 0, 10);
      const doomed = await bootSimulatedClient(world, 'doomed', source.cluster.addresses);
      join(doomed, 'g', topic);
      work(doomed);
      join(doomed, 'other', 'local');
      await stage.create({ topics: ['t'] });
      await world.sleep(4000);
      await stage.untilMoment();
      world.cut('doomed', source.cluster.hosts);
      await source.restart();
      await stage.mirrors.failover('old', { force: true });
      await target.write('t', 10, 20);
      const atTarget = [join(target.relevo), work(target.relevo)];
      await world.sleep(4000);
      expect(atTarget).toEqual([numbers(10, 20), numbers(10, 20)]);

      const back = await stage.rejoin({ topics: ['t'] });
      await back.mirrors.switch('old', { execute: true });
      expect(await source.admin.describeGroup('g')).toMatchObject({
        members: [],
        partitions: [{ offset: 20 }],
      });
      expect((await source.admin.describeGroup('other')).members).toHaveLength(1);
      await source.write('t', 20, 21);
      const atSource = [join(source.relevo), work(source.relevo)];
      await world.sleep(4000);
      expect(atSource).toEqual([[20], [20]]);
    }),
);
