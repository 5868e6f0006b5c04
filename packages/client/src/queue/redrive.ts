/**
 * Writes dead letters back to the partitions that they came from.
 *
 * The position in the dead-letter topic is stored as the start offsets of the queue `GROUP.redrive`, after the new jobs
 * are acknowledged. A redrive stops at the end that the topic had when it began, so jobs that fail again wait for the next one.
 */
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { DEAD_LETTER_HEADERS, DEAD_LETTER_HEADER_PREFIX } from '@relevo/base/queue-headers';
import type { AdminCallOptions } from '../admin-options.ts';
import { RelevoError } from '../errors.ts';
import { Figures } from '../figures.ts';
import type { OffsetReset } from '../groups-admin-options.ts';
import { stringHeaders } from '../headers.ts';
import { Producer } from '../producer/producer.ts';
import type { ProducerRecord } from '../producer/producer-options.ts';
import { TIMEOUT_MS, readRange } from './job-records.ts';
import type { RawRecord, RecordsDeps } from './job-records.ts';
import type { DescribedQueue, RedrivenJobs } from './queues-admin-types.ts';

/** The position is stored after this many jobs or bytes. */
const STEP_JOBS = 500;
const STEP_BYTES = 4 * 1024 * 1024;

type NewJob = ProducerRecord<Uint8Array | null, Uint8Array | null>;

export interface RedriveTask {
  readonly group: string;
  /** The dead-letter topic. */
  readonly topic: string;
  readonly limit: number;
  readonly dryRun: boolean;
  readonly options: AdminCallOptions;
}

export interface Positions {
  describe(group: string, options: AdminCallOptions): Promise<DescribedQueue>;
  reset(options: OffsetReset): Promise<unknown>;
}

interface Step {
  readonly jobs: readonly NewJob[];
  readonly skipped: number;
  /** The offset after these records. */
  readonly offset: number;
}

export async function redrive(
  task: RedriveTask,
  positions: Positions,
  deps: RecordsDeps,
): Promise<RedrivenJobs> {
  const { topic, limit, dryRun, options } = task;
  const group = `${task.group}.redrive`;
  const reading = { ...options, isolation: 'read_committed' } as const;
  const ends = await deps.listOffsets({ ...reading, topic });
  const stored = await positions.describe(group, options).catch((error: unknown) => {
    if (error instanceof RelevoError && error.code === 'GROUP_ID_NOT_FOUND') return undefined;
    throw error;
  });
  const producer: Producer = new Producer(
    { deliveryTimeoutMs: options.timeoutMs ?? TIMEOUT_MS, maxRecordBytes: BATCH_BYTES_MAX },
    { ...deps, clientId: 'redrive', figures: new Figures(), onClosed: () => undefined },
  );
  const store = async (partition: number, offset: number): Promise<void> => {
    if (dryRun) return;
    // Not aborted by the signal: the jobs are already written.
    const { timeoutMs = TIMEOUT_MS } = options;
    await positions.reset({
      group,
      to: { offsets: [{ topic, partition, offset }] },
      execute: true,
      timeoutMs,
    });
  };
  const total = { deadLetterTopic: topic, redriven: 0, skipped: 0 };
  try {
    for (const { partition, offset: until } of ends) {
      const at = stored?.partitions.find(
        (one) => one.topic === topic && one.partition === partition,
      );
      const offset = at?.startOffset ?? 0;
      if (offset >= until || total.redriven === limit) continue;
      // If the position cannot be stored, this fails before a job is written.
      await store(partition, offset);
      const letters = readRange(deps, { topic, partition, offset, until }, reading);
      for await (const step of stepsOf(letters, task.group, limit - total.redriven)) {
        if (!dryRun) await producer.send(step.jobs);
        await store(partition, step.offset);
        total.redriven += step.jobs.length;
        total.skipped += step.skipped;
      }
    }
    return total;
  } finally {
    await producer.close({ timeoutMs: 0 });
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
