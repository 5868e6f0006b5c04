/**
 * Writes dead letters back to the partitions that they came from.
 *
 * A redrive stops at the end that the topic had when it began, so jobs that fail again wait for the next one.
 */
import { DEAD_LETTER_HEADERS, DEAD_LETTER_HEADER_PREFIX } from '@relevo/base/queue-headers';
import type { AdminCallOptions } from '../admin-options.ts';
import { stringHeaders } from '../headers.ts';
import { readRange } from './job-records.ts';
import type { RawRecord, RecordsDeps } from './job-records.ts';
import type { RedrivenJobs } from './queues-admin-types.ts';
import { RedriveWriter } from './redrive-writer.ts';
import type { NewJob } from './redrive-writer.ts';

/** A transaction ends after this many jobs or bytes. */
const STEP_JOBS = 500;
const STEP_BYTES = 4 * 1024 * 1024;

export interface RedriveTask {
  readonly group: string;
  /** The dead-letter topic. */
  readonly topic: string;
  readonly limit: number;
  readonly dryRun: boolean;
  readonly options: AdminCallOptions;
}

interface Step {
  readonly jobs: readonly NewJob[];
  readonly skipped: number;
  /** The offset after these records. */
  readonly offset: number;
}

/** Continues at the committed positions. */
export async function redrive(task: RedriveTask, deps: RecordsDeps): Promise<RedrivenJobs> {
  const { topic, limit, dryRun, options } = task;
  const reading = { ...options, isolation: 'read_committed' } as const;
  const ends = await deps.listOffsets({ ...reading, topic });
  const total = { deadLetterTopic: topic, redriven: 0, skipped: 0 };
  const topicId = deps.metadata.view.topic(topic)?.topicId ?? '';
  const writer = new RedriveWriter(task.group, options, deps);
  try {
    if (!dryRun) await writer.fenceOthers();
    const positions = await writer.positions(!dryRun);
    for (const { partition, offset: until } of ends) {
      // A position that an operator has set has no topic id.
      const at = positions.find(
        (one) =>
          one.topic === topic && [topicId, ''].includes(one.topicId) && one.partition === partition,
      );
      const offset = at?.offset ?? 0;
      if (offset >= until || total.redriven === limit) continue;
      const letters = readRange(deps, { topic, partition, offset, until }, reading);
      for await (const step of stepsOf(letters, task.group, limit - total.redriven)) {
        if (!dryRun)
          await writer.write(step.jobs, { topic, topicId, partition, offset: step.offset });
        total.redriven += step.jobs.length;
        total.skipped += step.skipped;
      }
    }
    return total;
  } finally {
    await writer.close();
  }
}

async function* stepsOf(
  letters: AsyncIterable<readonly RawRecord[]>,
  group: string,
  limit: number,
): AsyncGenerator<Step, void, undefined> {
  let step = { jobs: new Array<NewJob>(), skipped: 0, offset: -1, bytes: 0 };
  let left = limit;
  for await (const batch of letters) {
    for (const letter of batch) {
      step.offset = letter.offset + 1;
      const job = jobOf(letter, group);
      if (job === undefined) {
        step.skipped++;
        continue;
      }
      step.jobs.push(job);
      step.bytes += letter.value?.length ?? 0;
      if (--left > 0 && step.jobs.length < STEP_JOBS && step.bytes < STEP_BYTES) continue;
      yield step;
      if (left === 0) return;
      step = { jobs: [], skipped: 0, offset: -1, bytes: 0 };
    }
  }
  if (step.offset >= 0) yield step;
}

/** Undefined: the record is not a dead letter of this group. */
function jobOf(letter: RawRecord, group: string): NewJob | undefined {
  const isOrigin = ([name]: RawRecord['headers'][number]): boolean =>
    name.startsWith(DEAD_LETTER_HEADER_PREFIX);
  const origin = stringHeaders({ headers: letter.headers.filter(isOrigin) });
  const topic = origin[DEAD_LETTER_HEADERS.topic] ?? '';
  const partition = origin[DEAD_LETTER_HEADERS.partition] ?? '';
  if (origin[DEAD_LETTER_HEADERS.group] !== group || topic === '' || !/^\d{1,9}$/.test(partition))
    return undefined;
  const headers = letter.headers.filter((header) => !isOrigin(header));
  return { topic, partition: Number(partition), key: letter.key, value: letter.value, headers };
}
