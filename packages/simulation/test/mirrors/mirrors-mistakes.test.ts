/** A rejoin at the wrong site, a switch that stops halfway, and repeated commands. */
import { expect, test } from 'vitest';
import { numbers } from '../stages/archive-stage.ts';
import { mirrored } from '../stages/mirrors-stage.ts';

const EXECUTE = { execute: true };

test('a rejoin at the site that has taken over needs endDrill, which the other site refuses', () =>
  mirrored(async (stage) => {
    const { source, target, mirrors } = stage;
    await source.create('t', {});
    await stage.create();
    await mirrors.failover('old', { force: true });
    await target.write('t', 0, 20);
    await expect(mirrors.rejoin('old', {}, EXECUTE)).rejects.toThrow('--end-drill');
    await expect(stage.rejoin({}, true)).rejects.toThrow('no drill has run here');
    await target.write('t', 20, 21);
    expect(await target.read('t')).toEqual(numbers(0, 21));
    await mirrors.rejoin('old', {}, { ...EXECUTE, endDrill: true });
    expect(await target.read('t')).toEqual([]);
  }));

test('a frozen source is a problem at once, also while the mirror is paused, until it is thawed', () =>
  mirrored(async (stage) => {
    const { source, mirrors } = stage;
    const problems = async () => (await mirrors.settledStatus('old')).problems;
    for (const name of ['t', 'u']) await source.create(name, {});
    await stage.create({ refreshMs: 3_600_000 });
    await mirrors.pause('old');
    await stage.world.sleep(1000);
    await source.admin.alterTopicConfig({ topic: 't', set: { 'topic.frozen': true } });
    expect(await problems()).toEqual([
      expect.stringContaining('"relevo mirror switch old --topics t --cancel"'),
    ]);
    await mirrors.switch('old', { cancel: true, topics: ['t'] });
    expect(await problems()).toEqual([]);
  }));

test('the dry run of a repeated create succeeds, unless the mirror copies no more', () =>
  mirrored(async (stage) => {
    const dryRun = (options = {}) =>
      stage.mirrors.create('old', stage.definition(options), { validateOnly: true });
    await stage.source.create('t', {});
    await stage.create();
    expect((await dryRun()).blockers).toEqual([]);
    await expect(dryRun({ topics: ['t'] })).rejects.toThrow('already exists');
    await stage.mirrors.switch('old', EXECUTE);
    await expect(dryRun()).rejects.toThrow('already exists');
  }));
