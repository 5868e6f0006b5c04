import { ProducerBackpressure } from '@relevo/services/core/producer-backpressure';
import { MqttRequestBudget } from '#compiled/door/request-budget';
import { expect, test } from 'vitest';

const MIB = 1024 * 1024;
const gateOf = (bytes: number) =>
  new ProducerBackpressure(bytes, { clock: { monotonicMs: () => 0 } });

function fill(budget: MqttRequestBudget, requester, bytes: number): number {
  let count = 0;
  for (; count < 2000 && budget.admits(requester); count++) budget.take(requester, bytes);
  return count;
}

test('a connection is limited by the number and the size of its requests', () => {
  const budget = new MqttRequestBudget(gateOf(1024 * MIB));
  expect([fill(budget, {}, 10), fill(budget, {}, MIB)]).toEqual([1024, 4]);
});

test('at the common limit, a connection without requests is woken first', () => {
  const budget = new MqttRequestBudget(gateOf(1024 * MIB));
  const woken: number[] = [];
  const all = Array.from({ length: 17 }, (_, id) => ({ wake: () => woken.push(id) }));
  expect(all.map((one) => fill(budget, one, MIB)).slice(-2)).toEqual([4, 0]);
  budget.give(all[0], MIB);
  expect(woken).toEqual([16, 0]);
  expect(fill(budget, all[16], MIB)).toBe(1);
  budget.forget(all[1]);
  expect(fill(budget, all[16], MIB)).toBe(3);
});

test('while heavy producers are paused, each connection may still send a little', () => {
  const gate = gateOf(2 * MIB);
  const budget = new MqttRequestBudget(gate);
  const [first, second] = [{ wake() {} }, { wake() {} }];
  expect([fill(budget, first, 31 * 1024), fill(budget, second, 31 * 1024)]).toEqual([35, 3]);
  budget.forget(first);
  expect(budget.admits(second)).toBe(true);
  for (let left = 3; left > 0; left--) budget.give(second, 31 * 1024);
  expect(gate.bytes).toBe(0);
});
