/**
 * Writes dead letters back to the partitions that they came from (a "redrive"). It reads only those
 * that existed when it began, so a job that fails again is not resent in an endless loop.
 */
import { parseDeadLetterHeaders } from '@relevo/client-core/work/dead-letter';
import type { FailedRecord } from '@relevo/client-core/work/job-copy';
import { RedrivePosition } from '@relevo/client-core/work/redrive-position';
import type { RedriveTargetTopicGuard } from '@relevo/client-core/work/redrive-target-topic-guard';
import type { AdminCallOptions } from '../admin-options.ts';
import { readOffsetRange } from './job-records.ts';
import type { RawRecord } from './job-records.ts';
import type { RedrivenJobs } from './queues-admin-types.ts';
import { RedriveWriter } from './redrive-writer.ts';
import type { RedriveDeps } from './redrive-writer.ts';

/** The most dead letters that are resent in one transaction. */
const STEP_JOBS = 500;
const STEP_BYTES = 4 * 1024 * 1024;

export interface RedriveParameters {
  readonly group: string;
  /** The dead-letter topic. */
  readonly topic: string;
  readonly targets: RedriveTargetTopicGuard;
  readonly limit: number;
  readonly dryRun: boolean;
  readonly options: AdminCallOptions;
}

interface Step {
  readonly jobs: readonly FailedRecord[];
  readonly skipped: number;
  /** The offset to commit in the dead-letter topic. It stops at the first job whose target topic is not allowed. */
  readonly offset: number;
  /** The offsets of resent dead letters above the committed `offset`. They are stored to avoid resending them. */
  readonly later: readonly number[];
}

/** Sends dead letters back to their topics, starting at the positions that the last redrive committed. */
export async function redriveDeadLetters(
  task: RedriveParameters,
  deps: RedriveDeps,
): Promise<RedrivenJobs> {
  const { topic, limit, dryRun, options } = task;
  const reading = { ...options, isolation: 'read_committed' } as const;
  const ends = await deps.listOffsets({ ...reading, topic });
  const total = { deadLetterTopic: topic, redriven: 0, skipped: 0 };
  const { topicId, timeline } = await deps.describeTopic(topic, options);
  const writer = new RedriveWriter(task.group, options, deps);
  try {
    if (!dryRun) await writer.fenceOthers();
    const positions = await writer.positions(!dryRun);
    for (const { partition, offset: until } of ends) {
      const stored = positions.find((one) => one.topic === topic && one.partition === partition);
      const position = new RedrivePosition(topicId, stored, timeline);
      const { offset } = position;
      if (offset >= until || total.redriven === limit) continue;
      const letters = readOffsetRange(deps, { topic, partition, offset, until }, reading);
      for await (const step of stepsOf(letters, task, position, limit - total.redriven)) {
        position.settleBefore(step.offset);
        position.settleOffsets(step.later);
        if (!dryRun) await writer.write(step.jobs, { topic, partition, ...position.toCommit() });
        total.redriven += step.jobs.length;
        total.skipped += step.skipped;
      }
    }
    return { ...total, ...task.targets.counts };
  } finally {
    await writer.close();
  }
}

async function* stepsOf(
  letters: AsyncIterable<readonly RawRecord[]>,
  { group, targets }: RedriveParameters,
  position: RedrivePosition,
  limit: number,
): AsyncGenerator<Step, void, undefined> {
  let step = {
    jobs: new Array<FailedRecord>(),
    later: new Array<number>(),
    skipped: 0,
    offset: -1,
    bytes: 0,
  };
  let left = limit;
  let firstWithheld: number | undefined;
  for await (const batch of letters) {
    for (const { offset, key, value, headers } of batch) {
      step.offset = firstWithheld ?? offset + 1;
      const letter = parseDeadLetterHeaders({
        headers: headers.map(([name, bytes]) => ({ key: name, value: bytes ?? undefined })),
      });
      if (letter?.group !== group) {
        step.skipped++;
        continue;
      }
      if (position.isSettled(offset, letter)) continue;
      if (!targets.admit(letter)) {
        step.offset = firstWithheld ??= offset;
        continue;
      }
      if (firstWithheld !== undefined) step.later.push(offset);
      step.jobs.push({ ...letter, key: key ?? undefined, value: value ?? undefined });
      step.bytes += value?.length ?? 0;
      if (--left > 0 && step.jobs.length < STEP_JOBS && step.bytes < STEP_BYTES) continue;
      yield step;
      if (left === 0) return;
      step = { jobs: [], later: [], skipped: 0, offset: -1, bytes: 0 };
    }
  }
  if (step.offset >= 0) yield step;
}
