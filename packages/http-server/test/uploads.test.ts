import { BROKER_INTERNAL_WORK_CLIENT } from '@relevo/base/event-loop-time-budget';
import { ProducerBackpressure } from '@relevo/services/core/producer-backpressure';
import { LargeProduceRequestLimiter } from '#compiled/door/large-produce-request-limiter';
import { expect, onTestFinished, test, vi } from 'vitest';

function start() {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const after = (ms: number, run: () => void) => {
    const timer = setTimeout(run, ms);
    return { cancel: () => clearTimeout(timer) };
  };
  const gate = new ProducerBackpressure(2e6, {
    clock: { monotonicMs: Date.now },
    timers: { after },
  });
  const uploads = new LargeProduceRequestLimiter({ timers: { after }, produces: gate });
  const outcomes: string[] = [];
  const ask = (clientId: string): void =>
    void uploads.awaitTurn({ ...BROKER_INTERNAL_WORK_CLIENT, clientId }).then(
      () => outcomes.push(clientId),
      ({ code }) => outcomes.push(code),
    );
  return { gate, uploads, outcomes, ask };
}

test('large bodies wait for answers, and a client with many does not go first', async () => {
  const { uploads, outcomes, ask } = start();
  const answered = uploads.count(1.2e6);
  for (let count = 0; count < 100; count++) ask('greedy');
  ask('modest');
  await vi.advanceTimersByTimeAsync(100);
  expect(outcomes).toEqual([]);
  answered();
  await vi.advanceTimersByTimeAsync(0);
  expect(outcomes).toEqual(['greedy', 'modest', 'greedy', 'greedy']);
});

test('neither a stuck partition nor bodies that never end stop the other writers', async () => {
  const { gate, uploads, outcomes, ask } = start();
  const answered = uploads.count(1.2e6);
  for (let count = 0; count < 100; count++) ask('slow');
  await vi.advanceTimersByTimeAsync(2500);
  expect(outcomes).toEqual(Array(100).fill('slow'));
  answered();
  expect(gate.bytes).toBe(0);
});

test('a body that gets no turn is refused', async () => {
  const { gate, outcomes, ask } = start();
  gate.take(3e6);
  ask('late');
  await vi.advanceTimersByTimeAsync(30_000);
  expect(outcomes).toEqual(['THROTTLED']);
});
