/** How the bytes of unanswered batches hold producers back. */
import type { AppendOutcome } from '@relevo/replicas/partition-io';
import { Access, CLUSTER } from '#compiled/services/core/access';
import { Produces } from '#compiled/services/core/produces';
import { SimulatedMetrics } from '@relevo/simulation/simulated-metrics';
import { expect, test } from 'vitest';

const LIMIT = 10_000;

function started() {
  const appended: ((outcome: AppendOutcome) => void)[] = [];
  const produces = new Produces({
    clock: { monotonicMs: () => 0, wallMs: () => 0 },
    metrics: new SimulatedMetrics(),
    partitions: { append: (_, __, ___, done) => void appended.push(done) },
    access: new Access(),
    topics: { refusal: () => undefined },
    inFlightBytesMax: LIMIT,
  });
  return { produces, appended };
}

test('after a pause, the producers that had no turn are first', () => {
  const { produces } = started();
  const turns: string[] = [];
  let answered = produces.passOn(LIMIT);
  for (const name of ['a', 'b', 'c']) {
    // Each sends at once what fills the limit.
    const release = (): void => {
      turns.push(name);
      answered = produces.passOn(LIMIT);
    };
    produces.attach({ hold: () => undefined, release });
  }
  for (let turn = 0; turn < 6; turn++) answered();
  expect(turns.join('')).toBe('abcabc');
});

test('a broker is not held back by what this one has passed on, so two never wait for each other', () => {
  const { produces, appended } = started();
  const events: string[] = [];
  const outletOf = (name: string): Parameters<Produces['attach']>[0] => ({
    hold: () => events.push(`hold ${name}`),
    release: () => events.push(`release ${name}`),
  });
  produces.attach(outletOf('client'));
  produces.attachBroker(outletOf('broker'));
  const answered = produces.passOn(LIMIT);
  expect(events.splice(0)).toEqual(['hold client']);
  answered();
  expect(events.splice(0)).toEqual(['release client']);
  const at = { topicId: 'A'.repeat(22), partition: 0, leaderEpoch: -1 };
  const batch = new Uint8Array(LIMIT);
  produces.produce(CLUSTER, { ...at, acks: -1, timeoutMs: 0, batch }, () => undefined);
  expect(events.splice(0)).toEqual(['hold client', 'hold broker']);
  appended[0]?.({ kind: 'refused', code: 'THROTTLED', message: '', written: 'no' });
  expect(events).toEqual(['release broker', 'release client']);
});
