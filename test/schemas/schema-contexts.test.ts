/** The registry's contexts against a plain model, across a restore, and before their feature level. */
import { expect, test } from 'vitest';
import { historySeeds } from '../lib/history-seeds.ts';
import { CONTEXTS as RECORDED, readContexts, recordContexts } from '../upgrade/schemas.ts';
import { staged } from '../../packages/simulation/test/stages/archive-stage.ts';
import '../../packages/simulation/test/stages/schemas-stage.ts';

const CONTEXTS = ['', ':.a:', ':.b:'];
const IDS = [1, 2, 3];
const TEXTS = ['{}', '{"type":"string"}', '{"pattern":"(?i)a"}'];

test.each(historySeeds(2))('an id has one meaning in each context: seed %i', (seed) =>
  staged(
    {},
    async (stage) => {
      const { schemas } = stage.admin;
      const { random } = await stage.world.boot('dice');
      const pick = <Item>(items: Item[]) => items[Math.floor(random.float() * items.length)];
      const meanings = new Map<string, string>();
      const subjects = new Map<string, string[]>();
      const compare = async (registry: typeof schemas) => {
        const used = [...subjects.values()].flat();
        for (const context of CONTEXTS)
          for (const id of IDS) {
            const text = meanings.get(context + id);
            const found = await registry.get({ id, preferredSubject: context }).then(
              (one) => [one.text, one.unchecked !== ''],
              (error) => error.code,
            );
            expect(found).toEqual(
              used.includes(context + id) ? [text, text === TEXTS[2]] : 'RESOURCE_NOT_FOUND',
            );
          }
      };
      for (const subject of CONTEXTS) await schemas.alter({ subject, mode: 'IMPORT' });
      for (let step = 0; step < 50; step++) {
        const [context, id, text] = [pick(CONTEXTS), pick(IDS), pick(TEXTS)];
        const subject = context + pick(['x', 'y']);
        const register = () => schemas.register({ subject, type: 'JSON', text, id });
        if (random.float() < 0.2 && subjects.delete(subject))
          for (const permanent of [false, true]) await schemas.delete({ subject, permanent });
        else if ((meanings.get(context + id) ?? text) === text) {
          await register();
          meanings.set(context + id, text);
          subjects.set(subject, [...(subjects.get(subject) ?? []), context + id]);
        } else await expect(register()).rejects.toThrow('Overwrite');
        await stage.world.until(
          'all brokers have the change',
          () =>
            new Set(stage.cluster.ids.map((node) => stage.cluster.parts(node).image().index))
              .size === 1,
          10_000,
        );
        await compare(schemas);
      }
      await recordContexts(stage.relevo);
      await stage.backups.create();
      const fresh = await stage.another('second', 1);
      await fresh.backups.restoreCluster('latest');
      await compare(fresh.admin.schemas);
      expect(await readContexts(fresh.relevo)).toEqual(RECORDED);
    },
    seed,
  ),
);
