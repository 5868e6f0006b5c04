/** Checks each job delivery against earlier acknowledgements, attempt limits, delays, transactions and key order. */
import { HANDLER_RETRY } from '@relevo/base/retry';
import {
  describeJobEvent,
  unrefusedJobEvents,
  isFinalJobAction,
  offsetOfJobPosition,
  partitionOfJobPosition,
  workerOfLockHolder,
} from './queue-history.ts';
import type {
  JobDeliveryEvent,
  QueueCheckerInput,
  JobEvent,
  LoggedJob,
  QueueDeliverySettings,
} from './queue-history.ts';

/** How far a broker's wall clock can be from the world's time. */
const SKEW_MS = 51;

export function* checkJobDeliveries(evidence: QueueCheckerInput): Generator<string> {
  const { jobs, rules } = evidence;
  const earlier = new Map<string, JobEvent[]>();
  for (const event of unrefusedJobEvents(evidence)) {
    const before = earlier.get(event.job) ?? [];
    earlier.set(event.job, [...before, event]);
    if (event.action !== 'deliver') continue;
    yield* checkRecord(event, jobs.get(event.job), rules);
    yield* checkDecisions(event, before, rules);
    yield* event.isClaim ? checkClaim(event, before) : checkAttempt(event, before, rules);
    if (
      !event.isClaim &&
      evidence.cancellations.some(
        ({ job, answeredMs }) => job === event.job && answeredMs < event.atMs,
      )
    )
      yield `S6 delivered-after-cancel: ${describeJobEvent(event)}`;
  }
  if (rules.isOrdered) yield* checkOrder(evidence);
}

/** Checks that a claim continues the job's latest delivery, and that no confirmed acknowledgement has ended that. */
function* checkClaim(claim: JobDeliveryEvent, before: readonly JobEvent[]): Generator<string> {
  const last = before.findLast(
    (event) =>
      event.action === 'deliver' || (event.action !== 'renew' && event.outcome === 'confirmed'),
  );
  if (
    last?.action !== 'deliver' ||
    workerOfLockHolder(last) !== workerOfLockHolder(claim) ||
    last.attempt !== claim.attempt
  )
    yield `S7 stale-claim: ${describeJobEvent(claim)} after ${last ? describeJobEvent(last) : 'no delivery'}`;
}

function* checkRecord(
  delivery: JobDeliveryEvent,
  job: LoggedJob | undefined,
  rules: QueueDeliverySettings,
): Generator<string> {
  const { committedMs = Infinity, deliverAtMs = 0 } = job ?? {};
  if (committedMs === Infinity) yield `aborted-read: ${describeJobEvent(delivery)}`;
  else if (delivery.atMs < committedMs) yield `precommitted-read: ${describeJobEvent(delivery)}`;
  if (delivery.atMs < deliverAtMs - SKEW_MS - rules.clockJumpMs)
    yield `early: ${describeJobEvent(delivery)}, due at ${deliverAtMs} ms`;
}

/**
 * Checks that a job is not delivered after it was finished, or during its back-off. Unconfirmed
 * acknowledgements are ignored after a leader change, because the new leader may not have them.
 */
function* checkDecisions(
  delivery: JobDeliveryEvent,
  before: readonly JobEvent[],
  rules: QueueDeliverySettings,
): Generator<string> {
  for (const event of before) {
    if (event.action === 'deliver') continue;
    if (event.outcome !== 'confirmed' && event.leaderEpoch !== delivery.leaderEpoch) continue;
    if (isFinalJobAction(event))
      yield `S1 delivered-again: ${describeJobEvent(delivery)} after ${describeJobEvent(event)}`;
    const backoffMs = rules.backoffMs * (1 - HANDLER_RETRY.jitter);
    const delayMs = event.delayMs ?? (event.action === 'release' ? backoffMs : 0);
    if (delivery.atMs < event.atMs + delayMs - 2 * (SKEW_MS + rules.clockJumpMs)) {
      yield `early: ${describeJobEvent(delivery)} within ${delayMs} ms of ${describeJobEvent(event)}`;
    }
  }
}

/**
 * Checks that a job's attempt number rises by one per delivery, unless the worker gave the job back
 * unprocessed. A new leader may repeat a number, unless the old leader had confirmed that the
 * attempt failed.
 */
function* checkAttempt(
  delivery: JobDeliveryEvent,
  before: readonly JobEvent[],
  rules: QueueDeliverySettings,
): Generator<string> {
  const { attempt, leaderEpoch } = delivery;
  if (attempt > rules.attempts)
    yield `S3 above-limit: ${describeJobEvent(delivery)} is attempt ${attempt}`;
  const last = before.findLast((event) => event.action === 'deliver');
  if (last === undefined) {
    if (attempt > 1)
      yield `S3 miscounted: ${describeJobEvent(delivery)} is the first, but attempt ${attempt}`;
    return;
  }
  const since = before
    .slice(before.indexOf(last))
    .filter((event) => event.leaderEpoch === last.leaderEpoch);
  const expected =
    last.attempt +
    (since.some(({ action }) => action === 'giveBack' || action === 'postpone') ? 0 : 1);
  const isStored = since.some(
    (event) => event.action === 'release' && event.outcome === 'confirmed',
  );
  const least = leaderEpoch === last.leaderEpoch || isStored ? expected : last.attempt;
  if (attempt < least || attempt > expected) {
    yield `S3 miscounted: ${describeJobEvent(delivery)} is attempt ${attempt}; ${describeJobEvent(last)} was attempt ${last.attempt}`;
  }
}

/** Checks that the jobs of each key are delivered in offset order. Delayed jobs (`deliverAt`) are exempt. */
function* checkOrder({ atLeaders, jobs }: QueueCheckerInput): Generator<string> {
  const furthest = new Map<string, JobDeliveryEvent>();
  for (const delivery of atLeaders.filter((event) => event.action === 'deliver')) {
    const job = jobs.get(delivery.job);
    const key = `${partitionOfJobPosition(delivery.job)} ${job?.key}`;
    const other = furthest.get(key) ?? delivery;
    if (offsetOfJobPosition(delivery.job) >= offsetOfJobPosition(other.job))
      furthest.set(key, delivery);
    else if (job?.deliverAtMs === undefined)
      yield `key-order: ${describeJobEvent(delivery)} after ${describeJobEvent(other)}`;
  }
}
