import { StateMemoryBudgets } from '@relevo/base/state-budgets';
import { EventLoopTimeBudget } from '@relevo/base/event-loop-time-budget';
import { PromMetrics } from '@relevo/runtime/metrics';
import { expect, test } from 'vitest';
import { registerOverloadMetrics, currentBrokerOverloads } from '#compiled/core/overloads';

/** A broker on which some work has waited for `backlogMs` of 10 s. */
function brokerAfter(backlogMs: number, waitMs: number) {
  const clock = { nowMs: 0, monotonicMs: () => clock.nowMs };
  const threadBudget = new EventLoopTimeBudget({ clock });
  const { usage } = threadBudget;
  const client = (clientId: string) => ({
    principal: { kind: 'user', name: 'shop' },
    clientId,
    host: '10.0.0.7',
  });
  usage.spent(client('canary'), 'Kafka Produce', 1_000, 200);
  usage.spent(client('poller\u202e\n'), 'Kafka Metadata', 4_000, 9_000);
  usage.spent(client('bystander'), 'Kafka Fetch', 1, 1);
  usage.waitBegan();
  clock.nowMs = backlogMs;
  usage.waitEnded(waitMs);
  clock.nowMs = 10_000;
  return {
    clock,
    threadBudget,
    stateBudgets: new StateMemoryBudgets(2 ** 30),
    metrics: new PromMetrics(),
  };
}

test('an overloaded broker names clients and requests, until the load has ended', () => {
  const broker = brokerAfter(9_000, 300);
  const [{ problem, advice }] = currentBrokerOverloads(broker);
  expect(problem).toContain(
    String.raw`80 % Kafka Metadata (900/s) from client "poller\u202e\n", user "shop", host "10.0.0.7"; 20 %`,
  );
  expect(problem).not.toContain('bystander');
  expect(advice).toContain('ask for metadata less often');
  broker.clock.nowMs += 20_000;
  expect(currentBrokerOverloads(broker)).toEqual([]);
});

test('its metrics name requests, but no clients', () => {
  const broker = brokerAfter(9_000, 300);
  registerOverloadMetrics(broker);
  expect(broker.metrics.read('relevo_overloaded').filter(({ value }) => value > 0)).toEqual([
    { labels: { resource: 'thread' }, value: 1 },
  ]);
  expect(broker.metrics.read('relevo_thread_request_ratio')[0]).toEqual({
    labels: { request: 'Kafka Metadata' },
    value: 0.4,
  });
});

test('a burst, short waits and a full cache are no overload', () => {
  expect(currentBrokerOverloads(brokerAfter(2_000, 300))).toEqual([]);
  const broker = brokerAfter(9_000, 2);
  broker.stateBudgets.add('fetch_sessions', broker.stateBudgets.limitBytes('fetch_sessions'));
  expect(currentBrokerOverloads(broker)).toEqual([]);
});
