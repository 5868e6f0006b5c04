import { Semaphore } from '@relevo/base/semaphore';
import { describe, expect, test } from 'vitest';

describe.each(['run', 'runEagerly'] as const)('%s', (method) => {
  test('starts work in the order of the calls, and no more at once than there are slots', async () => {
    const slots = new Semaphore(3);
    const ids = Array.from({ length: 200 }, (_, id) => id);
    const started: number[] = [];
    let [running, peak] = [0, 0];
    const work = async (id: number): Promise<number> => {
      started.push(id);
      peak = Math.max(peak, ++running);
      await Promise.resolve();
      running--;
      return id;
    };
    expect(await Promise.all(ids.map((id) => slots[method](() => work(id))))).toEqual(ids);
    expect(started).toEqual(ids);
    expect(peak).toBe(3);
  });

  test('frees the slot of work that fails', async () => {
    const slots = new Semaphore(1);
    await expect(slots[method](() => Promise.reject(new Error('failed')))).rejects.toThrow(
      'failed',
    );
    expect(slots.reserve()).toBeUndefined();
  });
});

test('only runEagerly starts work before it returns', async () => {
  const slots = new Semaphore(2);
  const started: string[] = [];
  const calls = [
    slots.run(async () => started.push('run')),
    slots.runEagerly(() => started.push('runEagerly')),
  ];
  expect(started).toEqual(['runEagerly']);
  await Promise.all(calls);
});

test('a released slot goes to a waiting caller, not to a new one', async () => {
  const slots = new Semaphore(1);
  await slots.acquire();
  const waiting = slots.acquire();
  slots.release();
  expect(slots.reserve()).toBeInstanceOf(Promise);
  await waiting;
});

test('urgent work overtakes the normal work that waits', async () => {
  const slots = new Semaphore(1);
  const started: number[] = [];
  const priorities = ['normal', 'normal', 'urgent', 'normal', 'urgent'] as const;
  await Promise.all(
    priorities.map((priority, id) => slots.runEagerly(() => started.push(id), priority)),
  );
  expect(started).toEqual([0, 2, 4, 1, 3]);
});
