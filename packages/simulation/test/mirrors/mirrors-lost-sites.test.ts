/** A site, or a part of one, is lost in the middle of a command. */
import { expect, test } from 'vitest';
import { numbers } from '../stages/archive-stage.ts';
import { copyUntil, mirrored } from '../stages/mirrors-stage.ts';

test('the switch is the first moment also of a site that lacks a broker', () =>
  mirrored(
    async (stage) => {
      const { source: east } = stage;
      for (const name of ['in', 'out']) await east.create(name, {});
      await stage.create();
      await east.write('in', 0, 5);
      await copyUntil(east, 4);
      await stage.mirrors.switch('old', { execute: true });
      await east.cluster.process(2).kill({ unsynced: 'lose' });
      const back = await stage.rejoin();
      stage.separate();
      await back.mirrors.failover('old');
      await east.write('in', 5, 6);
      await copyUntil(east, 5);
      expect(await east.read('out')).toEqual(numbers(0, 6));
    },
    { sourceBrokers: 3 },
  ));

test('a signal ends a command at once, although its broker is silent', () =>
  mirrored(async (stage) => {
    const { world, target, mirrors } = stage;
    await mirrors.list();
    target.cluster.process(0).pause();
    const giveUp = new AbortController();
    const created = mirrors.create('old', stage.definition(), { signal: giveUp.signal });
    await world.sleep(10);
    giveUp.abort();
    await expect(world.within('the command ends', 1, created)).rejects.toMatchObject({
      code: 'ABORTED',
      outcomeUnknown: true,
    });
  }));
