import { StateMemoryBudgets } from '@relevo/base/state-budgets';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import { fetchPartition, fetchRequest, fetchTopic } from '@relevo/kafka-protocol/gen/fetch-request';
import {
  FetchSessions,
  FETCH_SESSION_EVICTION_IDLE_MS,
  FETCH_SESSIONS_MAX,
  FETCH_SESSION_PARTITIONS_MAX,
} from '#compiled/fetch-sessions';
import { expect, test } from 'vitest';
import { knownTopics } from '../../services/test/known-topics.ts';

function sessionsAt(
  clock: { nowMs: number },
  heapBytes = Infinity,
): {
  readonly begin: (partitions?: number) => number;
  readonly count: () => number;
} {
  let next = 0;
  const sessions = new FetchSessions({
    stateBudgets: new StateMemoryBudgets(heapBytes),
    clock: { monotonicMs: () => clock.nowMs, wallMs: () => clock.nowMs },
    random: { float: () => (next += 1e-6), bytes: (length) => new Uint8Array(length) },
    topics: knownTopics(() => EMPTY_IMAGE),
  });
  return {
    count: () => sessions.count,
    begin: (count = 1) => {
      const partitions = Array.from({ length: count }, (_, partition) =>
        fetchPartition({ partition }),
      );
      const topics = [fetchTopic({ topic: 'orders', partitions })];
      const asked = sessions.read(fetchRequest({ sessionEpoch: 0, topics }), 12);
      if (typeof asked === 'string') throw new Error(asked);
      return asked.sessionId();
    },
  };
}

test('a client gets no session while all are in use, and the place of one that is not', () => {
  const clock = { nowMs: 0 };
  const { begin, count } = sessionsAt(clock);
  for (let i = 0; i < FETCH_SESSIONS_MAX; i++) expect(begin()).toBeGreaterThan(0);
  expect(begin()).toBe(0);
  clock.nowMs += FETCH_SESSION_EVICTION_IDLE_MS;
  expect(begin()).toBeGreaterThan(0);
  expect(count()).toBe(FETCH_SESSIONS_MAX);
});

test('sessions with very many partitions are limited too', () => {
  const clock = { nowMs: 0 };
  const { begin, count } = sessionsAt(clock);
  const size = FETCH_SESSION_PARTITIONS_MAX / 10;
  for (let i = 0; i < 10; i++) expect(begin(size)).toBeGreaterThan(0);
  expect(begin()).toBe(0);
  clock.nowMs += FETCH_SESSION_EVICTION_IDLE_MS;
  expect(begin(size)).toBeGreaterThan(0);
  expect(count()).toBe(10);
});

test('a small heap has room for fewer sessions', () => {
  const clock = { nowMs: 0 };
  const { begin } = sessionsAt(clock, 300_000);
  expect(begin(100)).toBeGreaterThan(0);
  expect(begin(100)).toBe(0);
  clock.nowMs += FETCH_SESSION_EVICTION_IDLE_MS;
  expect(begin(100)).toBeGreaterThan(0);
});
