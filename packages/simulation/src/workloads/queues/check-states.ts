/** Checks that in the share coordinator's log, offsets and epochs never fall, and no confirmed change is missing. */
import {
  describeJobEvent,
  unrefusedJobEvents,
  offsetOfJobPosition,
  partitionOfJobPosition,
} from './queue-history.ts';
import type { QueueCheckerInput, JobEvent, StoredShareState } from './queue-history.ts';

const GROWING = [
  ['S3 start-offset', 'startOffset'],
  ['S4 stale-state', 'leaderEpoch'],
  ['S4 stale-state', 'stateEpoch'],
] as const;

export function* checkShareStates(evidence: QueueCheckerInput): Generator<string> {
  const latest = new Map<string, number>();
  for (const state of evidence.states) {
    for (const [anomaly, field] of GROWING) {
      const name = `${field} of ${state.partition}`;
      const before = latest.get(name) ?? -1;
      const now = state[field] ?? before;
      if (now < before)
        yield `${anomaly}: ${name} went from ${before} to ${now} at ${state.writtenMs} ms`;
      latest.set(name, now);
    }
  }
  for (const event of unrefusedJobEvents(evidence)) {
    const name = partitionOfJobPosition(event.job);
    yield* checkEvent(
      event,
      evidence.states.filter(({ partition }) => partition === name),
      evidence.rules.isOrdered,
    );
  }
}

function* checkEvent(
  event: JobEvent,
  states: readonly StoredShareState[],
  isOrdered: boolean,
): Generator<string> {
  if (event.action === 'deliver') {
    const start = states.findLast(({ writtenMs }) => writtenMs < event.atMs)?.startOffset ?? 0;
    if (offsetOfJobPosition(event.job) < start)
      yield `S3 below-start: ${describeJobEvent(event)}, though the queue starts at ${start}`;
  } else if (event.outcome === 'confirmed' && (isOrdered || event.action !== 'renew')) {
    const isStored = states.some(
      ({ leaderEpoch, writtenMs, replicatedMs }) =>
        leaderEpoch === event.leaderEpoch &&
        writtenMs >= event.atMs &&
        replicatedMs <= event.answeredMs,
    );
    if (!isStored)
      yield `S4 not-stored: ${describeJobEvent(event)} was confirmed without a replicated write of leader epoch ${event.leaderEpoch}`;
  }
}

/** Describes each partition's first unfinished job: a committed one at or after the share group's start offset. */
export function describeFirstUnfinishedJobs({ jobs, states }: QueueCheckerInput): string[] {
  const starts = new Map(states.map(({ partition, startOffset }) => [partition, startOffset]));
  const found: string[] = [];
  for (const [job, { committedMs }] of jobs) {
    if (
      committedMs === Infinity ||
      offsetOfJobPosition(job) < (starts.get(partitionOfJobPosition(job)) ?? 0)
    )
      continue;
    found.push(`${job} is not finished`);
    starts.set(partitionOfJobPosition(job), Infinity);
  }
  return found;
}
