/** A source is restored from a copy of its directories. It uses its leader epochs again, so only the records tell. */
import { expect, test } from 'vitest';
import { bootSimulatedClient } from '@relevo/simulation/workload';
import { numbers } from '../stages/archive-stage.ts';
import { mirrored } from '../stages/mirrors-stage.ts';

/** Each keeps the mirror from seeing that the source's log was shorter, and returns what ends that. */
const ABSENCES = {
  'cut off': async (stage) => stage.separate(),
  paused: async ({ mirrors }) => {
    await mirrors.pause('old');
    return () => mirrors.resume('old');
  },
  down: async ({ target: { cluster } }) => {
    await cluster.stop(0);
    return () => cluster.start();
  },
};

test.each([
  ['cut off', 10],
  ['cut off', 20],
  ['paused', 20],
  ['down', 20],
])('a copy that was %s stops if %i other records have replaced its last 10', (absence, count) =>
  mirrored(async (stage) => {
    const { source, target, mirrors } = stage;
    const { cluster } = source;
    for (const name of ['t', 'untouched']) {
      await source.create(name, {});
      await source.write(name, 0, 10);
    }
    await stage.create();
    await cluster.stop(0);
    const directories = cluster.process(0).disk.snapshot();
    const startAndWrite = async (from, to) => {
      await cluster.start();
      // A running client would take the restored metadata for outdated.
      source.relevo = await bootSimulatedClient(stage.world, `writer-${from}`, cluster.addresses);
      source.producer = source.relevo.producer();
      await source.write('t', from, to);
      const { io, at } = source.led('t');
      return io.led(at).leaderEpoch;
    };
    const epoch = await startAndWrite(10, 20);
    await stage.untilCopied('t');

    const comeBack = await ABSENCES[absence](stage);
    await cluster.stop(0);
    cluster.process(0).disk.restore(directories);
    expect(await startAndWrite(100, 100 + count)).toBe(epoch);
    await source.write('untouched', 10, 15);
    await comeBack();

    expect((await stage.untilStopped('t')).problem).toContain('diverged');
    expect(await target.read('t')).toEqual(numbers(0, 20));
    expect((await stage.untilCopied('untouched')).state).toBe('mirroring');
    await expect(mirrors.promote('old', { execute: true })).rejects.toThrow('diverged');
    await expect(mirrors.resync('old')).rejects.toThrow('last copy');
    await mirrors.resync('old', { topics: ['t'] });
    await stage.untilCopied('t');
    await stage.expectEqual('t');
  }),
);
