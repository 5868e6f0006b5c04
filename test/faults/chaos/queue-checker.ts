/**
 * Checks that each job of a drained queue has ended exactly once.
 *
 * Only a confirmed acknowledgement proves that a worker held the lock: a frozen worker goes on with jobs that it has lost. An
 * accept without an answer may have ended its job, unless a later attempt shows that it has not.
 */
import type { Delivery } from './deliveries.ts';

export interface DeadLetter {
  readonly id: number;
  readonly attempts: number;
  readonly reason: string;
}

export interface QueueHistory {
  /** The key of each job, by its id. Jobs were sent in this order. */
  readonly keys: readonly string[];
  readonly attemptsMax: number;
  readonly isOrdered: boolean;
  readonly deliveries: readonly Delivery[];
  readonly deadLetters: readonly DeadLetter[];
}

interface JobHistory {
  /** In order of their start. */
  readonly deliveries: Delivery[];
  readonly deadLetters: DeadLetter[];
}

type Ending = 'accepted' | 'acceptedUnconfirmed' | 'deadLettered';
type Anomaly =
  | 'lost'
  | 'endedTwice'
  | 'deliveredAfterEnd'
  | 'heldTwice'
  | 'wrongAttempts'
  | 'reordered';

export interface QueueVerdict {
  readonly endings: Record<Ending, number>;
  /** The histories of the jobs that are wrong. */
  readonly anomalies: Record<Anomaly, string[]>;
}

export function checkQueue(history: QueueHistory): QueueVerdict {
  const verdict: QueueVerdict = {
    endings: { accepted: 0, acceptedUnconfirmed: 0, deadLettered: 0 },
    anomalies: {
      lost: [],
      endedTwice: [],
      deliveredAfterEnd: [],
      heldTwice: [],
      wrongAttempts: [],
      reordered: [],
    },
  };
  const busyUntilMs = new Map<string | undefined, number>();
  for (const [id, job] of jobsOf(history).entries()) {
    const found = (anomaly: Anomaly): void =>
      void verdict.anomalies[anomaly].push(`job ${id}: ${JSON.stringify(job)}`);
    const ending = endingOf(job);
    if (ending === undefined) found('lost');
    else verdict.endings[ending]++;
    const held = job.deliveries.filter(isConfirmed);
    if (held.filter(isAccept).length + job.deadLetters.length > 1) found('endedTwice');
    if (held.some((each) => each.action !== 'release' && cameAgain(job, each)))
      found('deliveredAfterEnd');
    if (held.some(({ startMs }, at) => startMs < (held[at - 1]?.endMs ?? 0))) found('heldTwice');
    if (!hasRightAttempts(job, history.attemptsMax)) found('wrongAttempts');

    if (!history.isOrdered) continue;
    const key = history.keys[id];
    const earlierMs = busyUntilMs.get(key) ?? 0;
    if (job.deliveries.some(({ startMs }) => startMs < earlierMs)) found('reordered');
    const endsMs = held.map(({ endMs }) => endMs);
    if (ending === 'acceptedUnconfirmed')
      endsMs.push(Math.min(...possibleAccepts(job).map(({ endMs }) => endMs)));
    busyUntilMs.set(key, Math.max(earlierMs, ...endsMs));
  }
  return verdict;
}

function jobsOf({ keys, deliveries, deadLetters }: QueueHistory): readonly JobHistory[] {
  const jobs = keys.map((): JobHistory => ({ deliveries: [], deadLetters: [] }));
  const jobOf = (id: number): JobHistory => {
    const job = jobs[id];
    if (job === undefined) throw new Error(`job ${id} was never sent`);
    return job;
  };
  for (const each of deliveries.toSorted((a, b) => a.startMs - b.startMs))
    jobOf(each.id).deliveries.push(each);
  for (const each of deadLetters) jobOf(each.id).deadLetters.push(each);
  return jobs;
}

function endingOf(job: JobHistory): Ending | undefined {
  if (job.deliveries.filter(isConfirmed).some(isAccept)) return 'accepted';
  if (job.deadLetters.length > 0) return 'deadLettered';
  return possibleAccepts(job).length > 0 ? 'acceptedUnconfirmed' : undefined;
}

const isConfirmed = ({ outcome }: Delivery): boolean => outcome === 'confirmed';
const isAccept = ({ action }: Delivery): boolean => action === 'accept';

const possibleAccepts = (job: JobHistory): readonly Delivery[] =>
  job.deliveries.filter(
    (each) => isAccept(each) && each.outcome === 'unknown' && !cameAgain(job, each),
  );

const cameAgain = ({ deliveries }: JobHistory, { attempt, endMs }: Delivery): boolean =>
  deliveries.some(
    (other) => other.attempt > attempt || (isConfirmed(other) && other.startMs > endMs),
  );

/** Workers may see fewer attempts than the limit, because a killed worker takes those that it has fetched ahead with it. */
function hasRightAttempts({ deliveries, deadLetters }: JobHistory, attemptsMax: number): boolean {
  const held = deliveries.filter(isConfirmed);
  const wasRejected = deliveries.some(
    ({ action, outcome }) => action === 'reject' && outcome !== 'refused',
  );
  return (
    deliveries.every(({ attempt }) => attempt <= attemptsMax) &&
    held.every(({ attempt }, at) => attempt > (held[at - 1]?.attempt ?? 0)) &&
    deadLetters.every(({ reason, attempts }) =>
      reason === 'rejected' ? wasRejected : attempts === attemptsMax && deliveries.length > 0,
    )
  );
}
