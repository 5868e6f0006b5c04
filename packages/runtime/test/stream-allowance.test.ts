import { RpcStreamEventLoopBudget } from '@relevo/runtime/stream-time-budget';
import { expect, onTestFinished, test, vi } from 'vitest';

test('a stream that has used up its allowance continues in the next turn; others are not delayed', async () => {
  // By the real clock, even an empty handler takes milliseconds if the process is preempted.
  vi.useFakeTimers({ toFake: ['performance'] });
  onTestFinished(() => void vi.useRealTimers());
  const woken: string[] = [];
  const large = new RpcStreamEventLoopBudget(() => woken.push('large'));
  const small = new RpcStreamEventLoopBudget(() => woken.push('small'));
  expect(large.use(() => void vi.advanceTimersByTime(25))).toBe(false);
  expect(small.use(() => undefined)).toBe(true);
  expect(small.use(() => undefined)).toBe(true);
  expect(woken).toEqual([]);
  await new Promise((resolve) => setImmediate(resolve));
  expect(woken).toEqual(['large']);
  expect(large.use(() => undefined)).toBe(true);
});
