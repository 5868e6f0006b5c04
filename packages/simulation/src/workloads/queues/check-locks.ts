/** Checks from the leaders' responses that no job is locked twice at once (invariant S2), and not too many are. */
import { describeJobEvent, partitionOfJobPosition, workerOfLockHolder } from './queue-history.ts';
import type { JobDeliveryEvent, QueueCheckerInput } from './queue-history.ts';

/** The tolerance in comparisons of lock times, because a broker's clock runs slightly fast or slow. */
const DRIFT_MS = 1;

interface Lock extends JobDeliveryEvent {
  untilMs: number;
  /** When the lock expires if only confirmed renewals are counted. */
  confirmedUntilMs: number;
}

export function* checkJobLocks(evidence: QueueCheckerInput): Generator<string> {
  const { lockMs } = evidence.rules;
  let locks: Lock[] = [];
  for (const event of evidence.atLeaders) {
    const { atMs } = event;
    const isOwn = ({ holder, leaderEpoch }: Lock): boolean =>
      holder === event.holder && leaderEpoch === event.leaderEpoch;
    locks = locks.filter(({ untilMs }) => atMs < untilMs + DRIFT_MS);
    if (event.action === 'leave') {
      locks = locks.filter(
        (lock) => !isOwn(lock) || partitionOfJobPosition(lock.job) !== event.partition,
      );
    } else if (event.action === 'deliver') {
      if (event.isClaim)
        locks = locks.filter(
          (lock) =>
            lock.job !== event.job || workerOfLockHolder(lock) !== workerOfLockHolder(event),
        );
      const held = locks.filter(
        ({ job, untilMs }) =>
          partitionOfJobPosition(job) === partitionOfJobPosition(event.job) &&
          atMs < untilMs - DRIFT_MS,
      );
      yield* conflicts(event, held, evidence);
      locks.push({ ...event, untilMs: atMs + lockMs, confirmedUntilMs: atMs + lockMs });
    } else if (event.outcome !== 'refused') {
      const lock = locks.findLast((each) => each.job === event.job && isOwn(each));
      if (lock === undefined) yield `S2 without-lock: ${describeJobEvent(event)} was not refused`;
      else if (event.action === 'renew') {
        lock.untilMs = atMs + lockMs;
        if (event.outcome === 'confirmed') lock.confirmedUntilMs = lock.untilMs;
      } else locks = locks.filter((each) => each !== lock);
    }
  }
}

/** Reports a delivery if its job is locked, if too many jobs are, or if its key is locked in an ordered queue. */
function* conflicts(
  delivery: JobDeliveryEvent,
  held: readonly Lock[],
  { rules, jobs }: QueueCheckerInput,
): Generator<string> {
  const here = held.filter(({ leaderEpoch }) => leaderEpoch === delivery.leaderEpoch);
  const same = here.find(({ job }) => job === delivery.job);
  if (same !== undefined)
    yield `S2 two-holders: ${describeJobEvent(delivery)} during ${describeJobEvent(same)}`;
  if (here.length >= rules.locksMax)
    yield `too-many-locks: ${describeJobEvent(delivery)} while ${here.length} jobs are held`;
  const ofKey = held
    .filter(({ confirmedUntilMs }) => delivery.atMs < confirmedUntilMs - DRIFT_MS)
    .find(({ job }) => jobs.get(job)?.key === jobs.get(delivery.job)?.key);
  if (rules.isOrdered && ofKey !== undefined)
    yield `key-overlap: ${describeJobEvent(delivery)} during ${describeJobEvent(ofKey)}`;
}
