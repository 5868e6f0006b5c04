/** Each checker of the scenario `queues` finds its anomalies, and passes what is allowed. */
import { checkJobDeliveries } from '#compiled/workloads/queues/check-deliveries';
import { checkJobLocks } from '#compiled/workloads/queues/check-locks';
import {
  checkWorkerRepliesFromLeader,
  checkJobsFinished,
} from '#compiled/workloads/queues/check-outcomes';
import {
  checkShareStates,
  describeFirstUnfinishedJobs,
} from '#compiled/workloads/queues/check-states';
import { checkDeliveryFairness } from '#compiled/workloads/queues/check-turns';
import type {
  Acknowledgement,
  AcknowledgementAction,
  JobDeliveryEvent,
  QueueCheckerInput,
  QueueLeaderEvent,
  LoggedJob,
  StoredShareState,
} from '#compiled/workloads/queues/queue-history';
import { expect, test } from 'vitest';

const [A, B] = ['jobs-0@0', 'jobs-0@1'];
const RULES = {
  attempts: 3,
  lockMs: 1_000,
  locksMax: 10,
  backoffMs: 0,
  isOrdered: false,
  clockJumpMs: 0,
};
const JOB: LoggedJob = { key: 'k', value: 'v', committedMs: 0, deliverAtMs: undefined };
const FACTS = { job: A, holder: 'anna', leaderEpoch: 0 };
const ORDERED = {
  rules: { ...RULES, isOrdered: true },
  jobs: new Map([A, B].map((name) => [name, JOB])),
};
const UNKNOWN = { outcome: 'unknown' } as const;
const REFUSED = { outcome: 'refused' } as const;

const deliver = (
  atMs: number,
  attempt = 1,
  more: Partial<JobDeliveryEvent> = {},
): JobDeliveryEvent => ({
  ...FACTS,
  action: 'deliver',
  atMs,
  attempt,
  ...more,
});
const say = (action: AcknowledgementAction, atMs: number, more: Partial<Acknowledgement> = {}) => ({
  ...FACTS,
  action,
  atMs,
  outcome: 'confirmed' as const,
  answeredMs: atMs + 5,
  ...more,
});
const job = (more: Partial<LoggedJob>) => ({ jobs: new Map([[A, { ...JOB, ...more }]]) });
const STATE = {
  partition: 'jobs-0',
  startOffset: 0,
  leaderEpoch: 0,
  stateEpoch: 1,
  writtenMs: 11,
  replicatedMs: 12,
};
const stored = (...states: Partial<StoredShareState>[]) => ({
  states: states.map((each) => ({ ...STATE, ...each })),
});
const letters = (...reasons: string[]) => ({
  deadLetters: reasons.map((reason) => ({ job: A, value: 'v', attempts: 3, reason })),
});

/** The first delivery of A, then `events`. By default the workers were told what the leaders said. */
function evidence(
  events: readonly QueueLeaderEvent[],
  more: Partial<QueueCheckerInput> = {},
): QueueCheckerInput {
  const acknowledgements = events.filter((event) => 'outcome' in event);
  const history = {
    atLeaders: [deliver(0), ...events],
    acknowledgements,
    sent: [],
    received: [],
    cancellations: [],
    results: new Map(),
  };
  return { ...history, rules: RULES, ...job({}), ...stored(), ...letters(), ...more };
}

const finder =
  (check: (evidence: QueueCheckerInput) => Iterable<string>) =>
  (...given: Parameters<typeof evidence>): string =>
    Array.from(check(evidence(...given)), (line) => line.split(':')[0]).join();

test('locks', () => {
  const found = finder(checkJobLocks);
  const leave = { ...FACTS, action: 'leave', partition: 'jobs-0', atMs: 5 } as const;
  expect(found([deliver(1_000)])).toBe('');
  expect(found([leave, deliver(10)])).toBe('');
  expect(found([deliver(10, 1, { leaderEpoch: 1 })])).toBe('');
  expect(found([say('accept', 1_010, REFUSED)])).toBe('');
  expect(found([deliver(990)])).toBe('S2 two-holders');
  expect(found([say('renew', 500), deliver(1_200)])).toBe('S2 two-holders');
  expect(found([say('accept', 1_010)])).toBe('S2 without-lock');
  expect(found([say('accept', 10, { holder: 'ben' })])).toBe('S2 without-lock');
  expect(found([say('release', 10), say('accept', 20)])).toBe('S2 without-lock');
  expect(found([deliver(10, 1, { job: B })], { rules: { ...RULES, locksMax: 1 } })).toBe(
    'too-many-locks',
  );
  expect(found([deliver(10, 1, { job: B, leaderEpoch: 1 })], ORDERED)).toBe('key-overlap');
});

test('deliveries', () => {
  const found = finder(checkJobDeliveries);
  const afterFailover = deliver(20, 1, { leaderEpoch: 1 });
  expect(found([say('accept', 10, UNKNOWN), afterFailover])).toBe('');
  expect(found([say('giveBack', 10), deliver(20)])).toBe('');
  expect(found([say('accept', 10), afterFailover])).toBe('S1 delivered-again');
  expect(found([say('reject', 10, UNKNOWN), deliver(20, 2)])).toBe('S1 delivered-again');
  expect(found([deliver(10, 2), deliver(20, 3), deliver(30, 4)])).toBe('S3 above-limit');
  expect(found([deliver(10, 3, { leaderEpoch: 1 })])).toBe('S3 miscounted');
  expect(found([deliver(10, 3)])).toBe('S3 miscounted');
  expect(found([say('release', 10), afterFailover])).toBe('S3 miscounted');
  expect(found([say('release', 10, { delayMs: 500 }), deliver(300, 2)])).toBe('early');
  expect(found([], job({ deliverAtMs: 100 }))).toBe('early');
  expect(found([], job({ committedMs: Infinity }))).toBe('aborted-read');
  expect(found([], job({ committedMs: 1 }))).toBe('precommitted-read');
  expect(found([deliver(10, 1, { job: B }), deliver(20, 2)], ORDERED)).toBe('key-order');
});

test('a replaced leader must not deliver what its successor has finished', () => {
  const found = finder(checkJobDeliveries);
  const replaced = stored({ leaderEpoch: 1 });
  const before = [say('giveBack', 1), { ...say('accept', 20), leaderEpoch: 1 }];
  expect(found([...before, deliver(30)], replaced)).toBe('S1 delivered-again');
});

test('stored states', () => {
  const found = finder(checkShareStates);
  expect(found([say('accept', 10)], stored({}))).toBe('');
  expect(found([say('accept', 10)], stored({ replicatedMs: 16 }))).toBe('S4 not-stored');
  expect(found([say('accept', 10)], stored({ leaderEpoch: 1 }))).toBe('S4 not-stored');
  expect(found([], stored({ leaderEpoch: 1 }, {}))).toBe('S4 stale-state');
  expect(found([say('renew', 10)], ORDERED)).toBe('S4 not-stored');
  expect(found([], stored({ stateEpoch: 2 }, {}))).toBe('S4 stale-state');
  expect(found([], stored({ startOffset: 1 }, {}))).toBe('S3 start-offset');
  expect(found([deliver(20)], stored({ startOffset: 1 }))).toBe('S3 below-start');
});

test('jobs that never finish', () => {
  const found = finder(describeFirstUnfinishedJobs);
  expect(found([], stored({ startOffset: 1 }))).toBe('');
  expect(found([], stored({}))).toBe(`${A} is not finished`);
});

test('what workers were told', () => {
  const found = finder(checkWorkerRepliesFromLeader);
  const got = { job: A, value: 'v', attempt: 1 };
  expect(found([say('accept', 10)], { received: [got] })).toBe('');
  expect(found([], { received: [got, got] })).toBe('invented-delivery');
  expect(found([], { received: [{ ...got, value: 'w' }] })).toBe('wrong-record');
  expect(found([say('accept', 10, UNKNOWN)], { acknowledgements: [say('accept', 10)] })).toBe(
    'invented-confirmation',
  );
});

test('accepted jobs', () => {
  const found = finder(checkJobsFinished);
  const accept = say('accept', 10, { result: 'r' });
  expect(found([accept], { results: new Map([[A, 'r']]) })).toBe('');
  expect(found([say('accept', 10, UNKNOWN)])).toBe('');
  expect(found([])).toBe('lost-job');
  expect(found([say('accept', 10, UNKNOWN), deliver(20)])).toBe('lost-job');
  expect(found([], { acknowledgements: [say('accept', 10, UNKNOWN)] })).toBe('lost-job');
  expect(found([accept], { acknowledgements: [say('accept', 10, REFUSED)] })).toBe('lost-job');
  expect(found([accept, say('accept', 20)])).toBe('S1 finished-twice');
  expect(found([accept], { results: new Map([[A, undefined]]) })).toBe('wrong-result');
  expect(found([accept], { sent: ['w'] })).toBe('lost-write');
});

test('dead letters', () => {
  const found = finder(checkJobsFinished);
  expect(found([say('reject', 10)], letters('rejected'))).toBe('');
  expect(found([deliver(10, 3)], letters('out-of-attempts'))).toBe('');
  expect(found([say('reject', 10)])).toBe('lost-job');
  expect(found([say('reject', 10)], letters('rejected', 'rejected'))).toBe('duplicate-dead-letter');
  expect(found([], letters('rejected'))).toBe('unfounded-dead-letter');
  expect(found([deliver(10, 2)], letters('out-of-attempts'))).toBe('unfounded-dead-letter');
  expect(found([deliver(10, 3), say('accept', 20)], letters('out-of-attempts'))).toBe(
    'S1 finished-twice',
  );
});

test.each([
  [6, 0],
  [7, 1],
])(
  'a job that waits through %i deliveries of a postponed one gives %i findings',
  (count, found) => {
    const loop = Array.from({ length: count }, (_, at) => [
      deliver(1_000 * (at + 1)),
      say('postpone', 1_000 * (at + 1) + 1, { delayMs: 0 }),
    ]);
    const events = [say('postpone', 500), ...loop.flat(), deliver(20_000, 1, { job: B })];
    expect([...checkDeliveryFairness(evidence(events))]).toHaveLength(found);
  },
);
