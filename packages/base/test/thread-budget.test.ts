import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import {
  BROKER_INTERNAL_WORK_CLIENT,
  EventLoopTimeBudget,
} from '@relevo/base/event-loop-time-budget';

const TIMERS_MAX = 10_000;

/**
 * Simulated time stands still while code runs, so these ports have a clock that `work` moves on.
 * Vitest's fake timers would also catch those of other test files, which share this process.
 */
function slowMachine() {
  let nowMs = 0;
  const pending: { dueMs: number; run: () => void }[] = [];
  const after = (ms: number, run: () => void) => void pending.push({ dueMs: nowMs + ms, run });
  const timers = { after, soon: (run: () => void) => after(1, run) };
  const clock = { monotonicMs: () => nowMs };
  const afterPromises = (run: () => void) => queueMicrotask(() => process.nextTick(run));
  const budget = new EventLoopTimeBudget({ clock, timers, afterPromises });
  const compute = (ms: number) => void (nowMs += ms);
  const work = (ms: number) =>
    budget.step(BROKER_INTERNAL_WORK_CLIENT, 'schema check', () => compute(ms));
  const runTimers = async () => {
    for (let count = 0; count < TIMERS_MAX; count++) {
      const next = pending.sort((a, b) => a.dueMs - b.dueMs).shift();
      if (next === undefined) return;
      nowMs = Math.max(nowMs, next.dueMs);
      next.run();
      await setImmediate();
    }
    throw new Error('the timers do not end');
  };
  return { budget, compute, clock, timers, work, runTimers };
}

test.each([
  ['at once', 40, 1],
  ['one after the other', 1, 40],
])('a call of 20 turns waits for only one of 40 long steps %s', async (_, clients, steps) => {
  const { clock, timers, work, runTimers } = slowMachine();
  const working = Array.from({ length: clients }, async () => {
    for (let step = 0; step < steps; step++) await work(400);
  });
  const call = async () => {
    for (let turn = 0; turn < 20; turn++) await new Promise(timers.soon);
    return clock.monotonicMs();
  };
  const [answeredMs] = await Promise.all([call(), ...working, runTimers()]);
  expect(answeredMs).toBeLessThan(2 * 400);
});

test('a call of 20 turns waits for only a few of many costly requests', async () => {
  const { budget, compute, clock, timers, runTimers } = slowMachine();
  const flood = Array.from({ length: 40 }, () =>
    budget.waitForTurn(BROKER_INTERNAL_WORK_CLIENT, 'GET').then(() => compute(80)),
  );
  await setImmediate();
  const fromMs = clock.monotonicMs();
  const call = async () => {
    for (let turn = 0; turn < 20; turn++) await new Promise(timers.soon);
    return clock.monotonicMs() - fromMs;
  };
  const [tookMs] = await Promise.all([call(), ...flood, runTimers()]);
  expect(tookMs).toBeLessThan(3 * 80);
});

test('ordinary steps get no pauses', async () => {
  const { clock, work, runTimers } = slowMachine();
  await Promise.all([...Array.from({ length: 100 }, () => work(20)), runTimers()]);
  expect(clock.monotonicMs()).toBe(100 * (20 + 1));
});

const client = (clientId: string, name = 'shop') => ({
  principal: { kind: 'user', name } as const,
  clientId,
  host: '192.0.2.1',
});

test.each([
  ['one client id', () => client('flood'), 'Produce'],
  ['many client ids and another request', (at: number) => client(`flood-${at}`), 'Metadata'],
  ['many client ids of another user', (at: number) => client(`flood-${at}`, 'batch'), 'Produce'],
])(
  '900 connections with %s delay neither timers nor another client',
  async (_, clientOf, request) => {
    const { budget, compute, clock, timers, runTimers } = slowMachine();
    const flood = Array.from({ length: 900 }, (_, at) =>
      budget.waitForTurn(clientOf(at), request).then(() => compute(1)),
    );
    const tookMs: number[] = [];
    const canary = async () => {
      for (let count = 0; count < 20; count++) {
        const dueMs = clock.monotonicMs() + 20;
        await new Promise<void>((resolve) => timers.after(20, resolve));
        await budget.waitForTurn(client('canary'), 'Produce');
        compute(1);
        tookMs.push(clock.monotonicMs() - dueMs);
      }
    };
    await Promise.all([...flood, canary(), runTimers()]);
    expect(Math.max(...tookMs)).toBeLessThan(10);
  },
);

test('clients get equal time, whatever their requests cost', async () => {
  const { budget, compute, clock, runTimers } = slowMachine();
  for (const costMs of [0.25, 20]) {
    const read = (): void => {
      while (clock.monotonicMs() < 2000 && mayStart(client(String(costMs)), 'Fetch'))
        compute(costMs);
    };
    const mayStart = budget.requestGate(read);
    read();
  }
  await runTimers();
  const { top, backlogMs, waiting } = budget.load();
  expect(top[1].busyMs / top[0].busyMs).toBeGreaterThan(0.9);
  expect([backlogMs > 1900, waiting]).toEqual([true, 0]);
});

test('an endless series of new client ids starves nobody', async () => {
  const { budget, compute, clock, runTimers } = slowMachine();
  let ids = 0;
  const repeat = async (idOf: () => string) => {
    let count = 0;
    for (; clock.monotonicMs() < 1000; count++)
      await budget.step(client(idOf()), 'Fetch', () => compute(1));
    return count;
  };
  const others = Array.from({ length: 4 }, () => repeat(() => String(ids++)));
  const [steady] = await Promise.all([repeat(() => 'steady'), ...others, runTimers()]);
  expect(steady).toBeGreaterThan(ids / 8);
});

test('the load names the costliest client among 5,000, and forgets it', () => {
  const { budget, compute } = slowMachine();
  for (let at = 0; at < 5000; at++) {
    budget.usage.spent(client(String(at)), 'Fetch', 1, 1);
    if (at >= 1000) budget.usage.spent(client('greedy'), 'Fetch', 2, 1);
  }
  const { top, busyMs } = budget.load();
  expect(busyMs).toBe(13_000);
  expect(top.slice(0, 2)).toMatchObject([
    { clientId: 'greedy', busyMs: 8000 },
    { user: 'shop', clientId: '*' },
  ]);
  compute(21_000);
  expect(budget.load().top).toEqual([]);
});
