import { expect, test } from 'vitest';
import { mirrored } from '../stages/mirrors-stage.ts';

test.each(['kill', 'pause'] as const)('verify rides out a %s of each broker', (fault) =>
  mirrored(
    async (stage) => {
      const { source, target, mirrors, world } = stage;
      for (const topic of ['empty', 't']) await source.create(topic, {});
      await source.write('t', 0, 20);
      await stage.create();
      await stage.untilCopied('t');
      await mirrors.alter('old', { options: stage.definition({ bytesPerSecond: 1_200 }).options });
      // So the active controller and the broker that compares are both hit, at the start and in the middle.
      for (const afterMs of [0, 1_500])
        for (const id of target.cluster.ids) {
          const verified = mirrors.verify('old').catch(String);
          await world.sleep(afterMs);
          await target.cluster.process(id)[fault]({ unsynced: 'lose' });
          expect(await verified).toMatchObject([{ records: 0 }, { records: 20, difference: '' }]);
          if (fault === 'pause') target.cluster.process(id).resume();
          await (fault === 'pause' ? target.cluster.untilReady() : target.cluster.start([id]));
        }
    },
    { targetBrokers: 3 },
  ),
);
test('verify rides out an election that begins between its two calls', () =>
  mirrored(
    async (stage) => {
      const { source, target, mirrors, world } = stage;
      const { hosts } = target.cluster;
      await source.create('t', {});
      await source.write('t', 0, 20);
      await stage.create();
      await stage.untilCopied('t');
      for (const afterMs of [0.3, 0.6, 1, 1.5, 2.5]) {
        const verified = mirrors.verify('old').catch(String);
        await world.sleep(afterMs);
        const joins = hosts.map((host, at) => world.cut(host, hosts.slice(at + 1)));
        await world.sleep(4_000);
        joins.forEach((join) => join());
        expect(await verified).toMatchObject([{ records: 20, difference: '' }]);
        await target.cluster.untilReady();
        await world.sleep(1_000);
      }
    },
    { targetBrokers: 3 },
  ));
