import { expect, test } from 'vitest';
import { commit, offsetsOf, topic } from './mirror-offsets-history.ts';
import { mirrored } from '../stages/mirrors-stage.ts';

test('a committed offset of 0 is copied, and none is beyond the end of the target (kafka#8730, #13178)', () =>
  mirrored(async (stage) => {
    const { source, target, world, mirrors } = stage;
    await source.create(topic, {});
    await source.write(topic, 0, 200, () => ({ value: 'x'.repeat(5000) }));
    await commit(source, 'first', 0);
    await commit(source, 'last', 200);
    await stage.create({ bytesPerSecond: 100_000 });
    await world.sleep(3000);
    const { first, last } = await offsetsOf(target);
    expect(first).toBe(0);
    expect(last).toBeLessThanOrEqual(Math.min(199, Number(await target.offset(topic, 'latest'))));
    await mirrors.alter('old', { options: stage.definition().options });
    await world.sleep(3000);
    expect(await offsetsOf(target)).toEqual({ first: 0, last: 200 });
    await mirrors.resync('old', { topics: [topic] });
    await world.sleep(4000);
    expect(await offsetsOf(target)).toEqual({ first: 0, last: 200 });
  }));

test('a group that cannot be copied holds up the promotion, but no other group', () =>
  mirrored(async (stage) => {
    const { source, target, world, mirrors } = stage;
    await source.create(topic, {});
    await target.create('jobs', {});
    const queue = target.relevo.queue({ group: 'mailer', topics: ['jobs'] });
    const working = queue.run({ handler: () => undefined });
    for (const group of ['billing', 'mailer']) await commit(source, group, 0);
    await world.sleep(1000);
    expect((await stage.create()).warnings.join()).toMatch(/also exist here.*mailer/);
    await world.sleep(2000);
    await expect(
      mirrors.promote('old', { execute: true, quietMs: 100, timeoutMs: 2000 }),
    ).rejects.toThrow();
    const { state, problems } = await mirrors.status('old');
    expect(state).not.toBe('promoted');
    expect(problems.join()).toContain('group "mailer"');
    expect((await target.admin.describeGroup('billing')).partitions).toMatchObject([{ offset: 0 }]);
    await Promise.all([queue.close(), working]);
  }));

test('a group that goes on at the source after the promotion is reported until it is as far here', () =>
  mirrored(async (stage) => {
    const { source, target, world, mirrors } = stage;
    const notes = async () => {
      await world.sleep(2500);
      const { problems, warnings } = await mirrors.status('old');
      return [stage.metric('stranded_groups'), ...problems, ...warnings];
    };
    await source.create(topic, {});
    await source.write(topic, 0, 20);
    for (const group of ['billing', 'moved']) await commit(source, group, 5);
    await stage.create();
    await mirrors.promote('old', { execute: true, quietMs: 1 });
    await commit(target, 'moved', 9);
    // Nobody has moved this group, or wants to.
    await commit(source, 'console-1', 20);
    expect(await notes()).toEqual([0]);

    await commit(source, 'billing', 12);
    expect(await notes()).toEqual([1, expect.stringMatching(/"billing" is 7 offsets further/)]);
    await commit(target, 'billing', 12);
    expect(await notes()).toEqual([0]);

    // Its other members already read here, so each record is processed twice.
    await commit(target, 'moved', 20);
    const forgotten = source.relevo.consumer({ group: 'moved', topics: [topic], from: 'latest' });
    const reading = forgotten.run({ handler: () => undefined });
    expect(await notes()).toEqual([1, expect.stringMatching(/"moved" still has members/)]);
    expect((await mirrors.status('old')).problems).toEqual([]);
    await Promise.all([forgotten.close(), reading]);
    expect(await notes()).toEqual([0]);

    // What the source got after the promotion has other offsets here.
    await source.write(topic, 20, 25);
    await commit(source, 'moved', 25);
    expect(await notes()).toEqual([0, expect.stringContaining('5 offsets at the source')]);
  }));
