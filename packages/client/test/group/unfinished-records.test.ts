/** A record that is not finished is neither committed nor given to another consumer. */
import { once } from 'node:events';
import { describe, expect, test } from 'vitest';
import { groupScenario, outcomeOf, upTo } from './group-world.ts';
import type { GroupWorld, Instance } from './group-world.ts';

/** The number of committed records in all partitions. */
async function committed({ admin }: GroupWorld): Promise<number> {
  const { partitions } = await admin.admin.describeGroup('billing');
  return partitions.reduce((sum, { offset = 0 }) => sum + offset, 0);
}

describe('run', () => {
  test.each(['an abort', 'a revocation'])('does not commit what %s told to stop', (cause) =>
    groupScenario(async (scene) => {
      await scene.write(0, 4);
      const abort = new AbortController();
      const a = await scene.instance('a', {
        signal: abort.signal,
        rebalanceTimeoutMs: 5_000,
        onRevoked: () => scene.world.sleep(1),
      });
      const running = a.consumer.run({
        concurrency: 4,
        handler: (record, { signal }) => {
          scene.note('a', record);
          return once(signal, 'abort');
        },
      });
      void outcomeOf(running);
      await scene.untilRead(4);
      if (cause === 'an abort') abort.abort();
      else await (await scene.instance('b')).consumer.start();
      await scene.world.sleep(8_000);
      expect(await committed(scene)).toBe(0);
    })(),
  );

  test(
    'starts no handler between "pause" and "resume"',
    groupScenario(async (scene) => {
      await scene.write(0, 600, 1);
      const { consumer } = await scene.instance('a');
      void consumer.run({
        handler: (record) => {
          scene.note('a', record);
          if (record.offset === 0) consumer.pause();
        },
      });
      await scene.untilRead(1);
      await scene.world.sleep(2_000);
      expect(scene.reads).toHaveLength(1);
      expect(await committed(scene)).toBe(1);
      consumer.resume();
      await scene.untilRead(600);
      expect(scene.reads.map(({ offset }) => offset)).toEqual(upTo(600));
    }),
  );

  test(
    'reads a paused partition again after it was lost and assigned again',
    groupScenario(async (scene) => {
      await scene.write(0, 10, 1);
      const { consumer } = await scene.instance('a');
      void consumer.run({
        handler: (record) => {
          scene.note('a', record);
          if (scene.reads.length === 1) consumer.pause([record]);
        },
      });
      await scene.untilRead(1);
      await scene.admin.admin.removeGroupMember({ group: 'billing', memberId: consumer.member.id });
      await scene.untilRead(10);
      expect(new Set(scene.values())).toEqual(new Set(upTo(10)));
    }),
  );
});

describe('close', () => {
  test.each(['consumer', 'client'] as const)(
    'of the %s keeps the partitions while a loop works',
    (what) =>
      groupScenario(async (scene) => {
        await scene.write(0, 8);
        const [a, b] = [await scene.instance('a'), await scene.instance('b')];
        for await (const record of a.consumer) {
          scene.note('a', record);
          if (scene.reads.length < 3) continue;
          await scene.world.within('close returns', 2_000, a[what].close());
          expect(await committed(scene)).toBe(2);
          void scene.readAll(b);
          await a.sleep(40_000);
          expect(b.consumer.assignment()).toEqual([]);
        }
        expect(await committed(scene)).toBe(3);
        await scene.untilRead(8, 2_000);
        expect(scene.values()).toEqual(upTo(8));
      })(),
  );

  test(
    'keeps the partitions of running handlers when another consumer joins',
    groupScenario(async (scene) => {
      await scene.write(0, 4);
      const [a, b] = [await scene.instance('a'), await scene.instance('b')];
      void a.consumer.run({
        concurrency: 4,
        handler: (record) => {
          scene.note('a', record);
          return a.sleep(10_000);
        },
      });
      await scene.untilRead(4);
      void scene.readAll(b);
      await a.consumer.close();
      expect(scene.values('b')).toEqual([]);
      expect(await committed(scene)).toBe(4);
    }),
  );

  test(
    'gives up the record of an abandoned iterator after the rebalance timeout',
    groupScenario(async (scene) => {
      await scene.write(0, 4);
      const a: Instance = await scene.instance('a', {
        autoCommit: false,
        rebalanceTimeoutMs: 5_000,
        onRevoked: () => a.consumer.commit(),
      });
      await a.consumer[Symbol.asyncIterator]().next();
      await scene.world.within('close returns', 2_000, a.consumer.close());
      await scene.world.sleep(5_000);
      expect((await scene.admin.admin.describeGroup('billing')).members).toEqual([]);
      expect(await committed(scene)).toBe(0);
    }),
  );
});

test(
  '"commit" includes the current record of a loop in that loop, but not in "onRevoked"',
  groupScenario(async (scene) => {
    await scene.write(0, 4, 1);
    let hasCommitted = false;
    const a: Instance = await scene.instance('a', {
      autoCommit: false,
      onRevoked: async () => {
        await a.sleep(10);
        await a.consumer.commit();
        hasCommitted = true;
        await a.sleep(5_000);
      },
    });
    for await (const { offset } of a.consumer) {
      if (offset < 2) continue;
      await (await scene.instance('b')).consumer.start();
      await scene.world.until('other partitions are revoked', () => hasCommitted, 10_000);
      expect(await committed(scene)).toBe(2);
      await a.consumer.commit();
      expect(await committed(scene)).toBe(3);
      break;
    }
  }),
);

test.each(['onAssigned', 'onRevoked', 'onLost'])('an error in "%s" is HANDLER_FAILED', (name) =>
  groupScenario(async (scene) => {
    const cause = new Error('no database');
    const a = await scene.instance('a', { [name]: () => Promise.reject(cause) });
    const failure = scene.readAll(a).catch((error: unknown) => error);
    await outcomeOf(a.consumer.start());
    if (name === 'onRevoked') await (await scene.instance('b')).consumer.start();
    if (name === 'onLost') await scene.cut(a);
    const message = `${name} failed: no database`;
    expect(await failure).toMatchObject({ code: 'HANDLER_FAILED', message, cause });
  })(),
);
