/** Random histories of groups on both sides of a mirror, against a plain model. */
import { expect } from 'vitest';
import type { Stage } from '../stages/archive-stage.ts';
import { mirrored } from '../stages/mirrors-stage.ts';

export const topic = 'orders';

export const commit = ({ admin }: Stage, group: string, offset: number, temporary = false) =>
  admin.resetGroupOffsets({
    group,
    to: { offset },
    topics: [{ topic, partitions: [0] }],
    temporary,
    execute: true,
  });

export async function offsetsOf({ admin }: Stage) {
  const offsets: Record<string, number | undefined> = {};
  for (const { group } of (await admin.listGroups()).groups)
    offsets[group] = (await admin.describeGroup(group)).partitions[0]?.offset;
  return offsets;
}

export function offsetsHistory(seed: number) {
  let state = seed * 7919;
  const below = (limit: number) => (state = (state * 48_271) % 2_147_483_647) % limit;
  const shards = { 'offsets.topic.num.partitions': '4' };
  return mirrored(
    async (stage) => {
      const { source, target, world, mirrors } = stage;
      const model: Record<string, number> = {};
      /** These groups have committed at the target, and no longer advance at the source. */
      const moved = new Set<string>();
      let end = 10;
      let outage: Promise<unknown> = Promise.resolve();
      const fail = async () => {
        await outage;
        const { cluster } = below(2) === 0 ? source : target;
        const [id, afterMs, downMs, isCut] = [
          cluster.ids[below(3)],
          below(1200),
          below(4000),
          below(3) === 0,
        ];
        outage = world.sleep(afterMs).then(async () => {
          const others = [...source.cluster.hosts, ...target.cluster.hosts].filter(
            (host) => host !== cluster.hosts[id],
          );
          const repair = isCut ? world.cut(cluster.hosts[id], others) : () => cluster.start([id]);
          if (!isCut) await cluster.process(id).kill({ unsynced: 'lose' });
          await world.sleep(downMs);
          await Promise.resolve(repair());
        });
      };
      const commitThere = async (group: string) => {
        const offset = below((moved.has(group) ? model[group] : end) + 1);
        await commit(source, group, offset);
        if (!moved.has(group)) model[group] = offset;
      };
      const expectModel = async () => {
        await outage;
        await world.sleep(15_000);
        expect(await offsetsOf(target)).toEqual(model);
      };
      await source.create(topic, {});
      await source.write(topic, 0, end);
      await commit(source, 'excluded', 1);
      await stage.create({ excludedGroups: ['excluded'] });
      for (let step = 0; step < 25; step++) {
        const [group, choice] = [`group-${below(5)}`, below(20)];
        if (choice < 10) await commitThere(group);
        else if (choice < 13) await source.write(topic, end, (end += 5));
        else if (choice < 17) await fail();
        else if (choice < 19) {
          await stage.untilCopied(topic);
          await commit(target, group, (model[group] = end));
          moved.add(group);
        } else await expectModel();
        await world.sleep(below(700));
      }
      // No periodic copy brings the last commits.
      await outage;
      await mirrors.alter('old', {
        options: stage.definition({ excludedGroups: ['excluded'], refreshMs: 300_000 }).options,
      });
      await world.sleep(2000);
      for (let group = 0; group < 6; group++) await commitThere(`group-${group}`);
      await fail();
      for (let attempt = 0; (await mirrors.status('old')).state !== 'promoted'; attempt++)
        await mirrors.promote('old', { execute: true, quietMs: 300 }).catch((error: unknown) => {
          if (attempt === 20) throw error;
          return world.sleep(500);
        });
      for (const group of Object.keys(model)) await commit(source, group, 0);
      await expectModel();
    },
    { seed, sourceBrokers: 3, targetBrokers: 3, source: shards, target: shards },
  );
}
