/** Checks the responses that queue workers got, and that each job was accepted or dead-lettered exactly once. */
import { describeJobEvent, unrefusedJobEvents, isFinalJobAction } from './queue-history.ts';
import type { Acknowledgement, DeadLetter, QueueCheckerInput, JobEvent } from './queue-history.ts';

/** Checks that each delivery and confirmation that a worker got really came from a partition leader. */
export function* checkWorkerRepliesFromLeader(evidence: QueueCheckerInput): Generator<string> {
  const effects = unrefusedJobEvents(evidence);
  const deliveries = evidence.atLeaders
    .filter((event) => event.action === 'deliver')
    .filter(({ isClaim }) => !isClaim);
  for (const { job, value, attempt } of evidence.received) {
    const index = deliveries.findIndex((each) => each.job === job && each.attempt === attempt);
    if (index < 0)
      yield `invented-delivery: no leader has sent attempt ${attempt} of ${job} this often`;
    else deliveries.splice(index, 1);
    if (value !== evidence.jobs.get(job)?.value)
      yield `wrong-record: a worker got "${value}" as ${job}`;
  }
  const confirmed = effects.filter((event) => event.action !== 'deliver').filter(isConfirmed);
  for (const told of evidence.acknowledgements.filter(isConfirmed)) {
    const isBacked = confirmed.some(
      ({ job, action, delayMs, atMs, answeredMs }) =>
        job === told.job &&
        action === told.action &&
        delayMs === told.delayMs &&
        atMs >= told.atMs &&
        answeredMs <= told.answeredMs,
    );
    if (!isBacked) yield `invented-confirmation: no leader has confirmed ${describeJobEvent(told)}`;
  }
}

interface Ending {
  readonly job: string;
  /** The workers' accepts and rejections that were not refused. */
  readonly decisions: readonly Acknowledgement[];
  readonly atLeaders: readonly JobEvent[];
}

/** Checks that each job was accepted or dead-lettered. Call it only when the queue has finished all jobs. */
export function* checkJobsFinished(evidence: QueueCheckerInput): Generator<string> {
  const committed = [...evidence.jobs].filter(([, { committedMs }]) => committedMs < Infinity);
  const values = new Set(committed.map(([, { value }]) => value));
  for (const value of evidence.sent)
    if (!values.has(value)) yield `lost-write: "${value}" is not in the log`;
  for (const { job, value } of evidence.deadLetters) {
    if (value !== evidence.jobs.get(job)?.value || !values.has(value))
      yield `wrong-record: the dead letter of ${job} has "${value}"`;
  }
  const effects = unrefusedJobEvents(evidence);
  const decided = evidence.acknowledgements.filter(
    (each) => isFinalJobAction(each) && each.outcome !== 'refused',
  );
  for (const [job] of committed) {
    const isOwn = (each: { readonly job: string }): boolean => each.job === job;
    const ending = { job, decisions: decided.filter(isOwn), atLeaders: effects.filter(isOwn) };
    const confirmed = ending.decisions.filter(isConfirmed);
    if (confirmed.length > 1)
      yield `S1 finished-twice: ${confirmed.map(describeJobEvent).join(' and ')}`;
    const [letter, ...copies] = evidence.deadLetters.filter(isOwn);
    if (copies.length > 0) yield `duplicate-dead-letter: ${job} has ${copies.length + 1}`;
    const { outcome = 'finished' } = evidence.cancellations.find(isOwn) ?? {};
    if (
      outcome === 'cancelled' &&
      (letter ?? confirmed.find(({ action }) => action === 'accept')) !== undefined
    )
      yield `S6 finished-twice: ${job} was cancelled, and also accepted or dead-lettered`;
    if (outcome !== 'finished' && letter === undefined) continue;
    yield* letter === undefined
      ? checkAccepted(ending, evidence)
      : checkFailed(ending, letter, evidence);
  }
}

/** Whether the job may have ended with `wanted`: a worker sent that, and a leader got it after the last delivery. */
function mayHaveEndedBy(wanted: 'accept' | 'reject', { decisions, atLeaders }: Ending): boolean {
  const last = atLeaders.findLastIndex(({ action }) => action === 'deliver');
  return [decisions, atLeaders.slice(last + 1)].every((events) =>
    events.some(({ action }) => action === wanted),
  );
}

function* checkAccepted(ending: Ending, { results }: QueueCheckerInput): Generator<string> {
  const { job, decisions } = ending;
  if (!mayHaveEndedBy('accept', ending))
    yield `lost-job: ${job} was neither accepted nor dead-lettered`;
  else if (results.has(job)) {
    const possible = decisions.some(isConfirmed) ? decisions.filter(isConfirmed) : decisions;
    if (possible.every(({ result }) => result !== results.get(job)))
      yield `wrong-result: ${job} has ${results.get(job) ?? 'none'}`;
  }
}

function* checkFailed(
  ending: Ending,
  { reason, attempts }: DeadLetter,
  { rules }: QueueCheckerInput,
): Generator<string> {
  const { job, decisions, atLeaders } = ending;
  const accept = decisions.find((each) => each.action === 'accept' && isConfirmed(each));
  if (accept !== undefined)
    yield `S1 finished-twice: ${describeJobEvent(accept)} and a dead letter`;
  const last = atLeaders.findLast((event) => event.action === 'deliver');
  const isExhausted = attempts === rules.attempts && last?.attempt === attempts;
  if (reason === 'rejected' ? !mayHaveEndedBy('reject', ending) : !isExhausted) {
    yield `unfounded-dead-letter: ${job} is "${reason}" after ${last?.attempt ?? 0} of ${rules.attempts} attempts`;
  }
}

const isConfirmed = ({ outcome }: Acknowledgement): boolean => outcome === 'confirmed';
