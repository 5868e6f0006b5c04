/** Which ACLs a mirror copies, and which it leaves alone. */
import { expect, test } from 'vitest';
import { numbers } from '../stages/archive-stage.ts';
import { mirrored } from '../stages/mirrors-stage.ts';
import type { MirrorStage } from '../stages/mirrors-stage.ts';

/** The text is `USER [!]ACTION TYPE NAME[*]`. */
function rule(text: string) {
  const [user, action, type, name] = text.split(' ');
  const prefixed = /.\*$/.test(name);
  return {
    principal: `User:${user}`,
    host: '*',
    type,
    prefixed,
    deny: action[0] === '!',
    action: action.replace('!', ''),
    name: prefixed ? name.slice(0, -1) : name,
  } as never;
}

function withAcls(
  topics: string[],
  run: (stage: MirrorStage & ReturnType<typeof tools>) => Promise<void>,
) {
  const settings = { 'acl.mode': 'enforce', 'super.users': 'User:ANONYMOUS' };
  return mirrored(
    async (stage) => {
      for (const topic of topics) await stage.source.create(topic, {});
      await run(Object.assign(stage, tools(stage)));
    },
    { source: settings },
  );
}

const tools = ({ source, target, world, mirrors }: MirrorStage) => ({
  atSource: (add: string[], remove: string[] = []) =>
    source.admin.security.alterAcls({ add: add.map(rule), remove: remove.map(rule) }),
  /** Some rules must stay as they are, so this waits for a whole round. */
  expectHere: async (texts: string[]) => {
    await world.sleep(1_500);
    expect(new Set(await target.admin.security.acls())).toEqual(new Set(texts.map(rule)));
  },
  promote: (...topics: string[]) => mirrors.promote('old', { topics, execute: true, quietMs: 1 }),
});

const BILLING = ['bob read topic bills', 'bob read group billing', 'bob write transactionalId b*'];

test('an application that has moved keeps its rights when it loses them at the source', () =>
  withAcls(['bills', 'shop.a', 'shop.b'], async (stage) => {
    const others = ['ann write topic shop.*', 'cy read topic shop.b', 'cy read group cy'];
    const ofDan = ['dan read topic bills', 'dan read group d*'];
    await stage.atSource([...BILLING, ...others, ...ofDan]);
    await stage.target.admin.security.alterAcls({ add: [rule(ofDan[0])] });
    await stage.create({ acls: true });
    await stage.promote('bills', 'shop.a');
    await stage.atSource(['bob !all group *'], [...BILLING, ...others]);
    await stage.expectHere([...BILLING, ...ofDan, 'ann write topic shop.a']);
    expect((await stage.mirrors.status('old')).warnings.join()).toContain('group billing');
  }));

test('a mirror leaves the rights alone that an earlier one of its name has copied', () =>
  withAcls(['bills', 'shop'], async (stage) => {
    await stage.atSource([...BILLING, 'ann write topic shop']);
    await stage.create({ acls: true, topics: ['bills'] });
    await stage.promote();
    await stage.mirrors.delete('old');
    await stage.create({ acls: true, topics: ['shop'], groups: ['shop'] });
    await stage.expectHere([...BILLING, 'ann write topic shop']);
  }));

test('a topic that has replaced a copy gets no rights from the source', () =>
  withAcls(['a', 'b'], async (stage) => {
    await stage.create({ acls: true });
    await stage.target.admin.deleteTopic('a');
    await stage.target.create('a', {});
    await stage.atSource(['eve read topic a', 'eve write topic *']);
    await stage.expectHere(['eve write topic b']);
  }));

test('rights follow for the selected groups, and no grant arrives before a denial', () =>
  withAcls(['t'], async (stage) => {
    const grants = numbers(0, 500).map((number) => `user${number} read topic t`);
    const others = ['* read group shared*', 'ann read group app', 'eve !write transactionalId x'];
    await stage.atSource(grants);
    await stage.atSource([...others, 'ann read group other']);
    const created = stage.create({ acls: true, groups: ['app'] });
    const here = () => [...stage.target.cluster.parts(0).image().acls.values()];
    while (here().length === 0) await stage.world.sleep(0.1);
    expect(here().filter(({ deny }) => deny)).toHaveLength(1);
    await created;
    await stage.expectHere([...grants, ...others]);
  }));
