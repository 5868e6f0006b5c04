/** Reads the records of queue jobs directly from their topics, for `admin.queues.peek` and `redrive`. */
import { RelevoError } from '@relevo/client-connection/errors';
import { withTimeoutAndSignal } from '@relevo/client-connection/waiting';
import type { AdminCallOptions, OffsetsQuery } from '../admin-options.ts';
import type { DescribedTopic } from '../admin-results.ts';
import { Consumer } from '../consumer/consumer.ts';
import type { ConsumedRecord, DefaultData } from '../consumer/consumer-options.ts';
import { ClientMetricCounters } from '../figures.ts';
import type { CoordinatorLinkDeps } from '../group/coordinator-link.ts';
import type { Isolation } from '../isolation.ts';
import type { JobReceipt, JobStatus, PeekedJob } from './queues-admin-types.ts';

/** The default timeout, the same as for other admin calls. */
export const JOB_READ_TIMEOUT_MS = 30_000;
/** Jobs whose offsets are at most this far apart are read in one range, along with the records in between. */
const GAP_MAX = 1_000;

export type RawRecord = ConsumedRecord<DefaultData, DefaultData>;
type Reading = AdminCallOptions & { readonly isolation: Isolation };

export interface RecordReadingDeps extends CoordinatorLinkDeps {
  readonly describeTopic: (topic: string, options: AdminCallOptions) => Promise<DescribedTopic>;
  readonly listOffsets: (query: OffsetsQuery) => Promise<readonly Omit<JobReceipt, 'topic'>[]>;
}

/** The records from `offset` to before `until`, batch by batch. Rejects with TIMED_OUT if the next batch does not arrive. */
export async function* readOffsetRange(
  deps: CoordinatorLinkDeps,
  { topic, partition, offset, until }: JobReceipt & { readonly until: number },
  { isolation, timeoutMs = JOB_READ_TIMEOUT_MS, signal }: Reading,
): AsyncGenerator<readonly RawRecord[], void, undefined> {
  if (offset >= until) return;
  const consumer = new Consumer<DefaultData, DefaultData>(
    {
      partitions: [{ topic, partition, from: { offset }, until }],
      isolation,
      includeCopies: true,
      onOutOfRange: 'earliest',
    },
    {
      ...deps,
      figures: new ClientMetricCounters(),
      onOpened: () => undefined,
      onClosed: () => undefined,
    },
  );
  const onTimeout = (): RelevoError =>
    new RelevoError(
      'TIMED_OUT',
      `${topic}-${partition} could not be read within ${timeoutMs} ms; check that it has a leader`,
    );
  try {
    for (const batches = consumer.batches(); ;) {
      const next = Promise.withResolvers<IteratorResult<RawRecord[], unknown>>();
      batches.next().then(
        (result) => next.resolve(result),
        (error: RelevoError) => next.reject(error),
      );
      const result = await withTimeoutAndSignal(next, {
        timers: deps.ports.timers,
        timeoutMs,
        onTimeout,
        signal,
      });
      if (result.done === true) return;
      yield result.value;
    }
  } finally {
    await consumer.close();
  }
}

/**
 * Adds its record to each job, or omits the job if there is none. Pass jobs of one partition, in offset order.
 * No record can be read from `endOffset` on, for example because a transaction is open.
 */
export async function withJobRecords(
  deps: RecordReadingDeps,
  jobs: readonly JobStatus[],
  reading: Reading,
): Promise<{ found: PeekedJob[]; endOffset: number }> {
  if (jobs[0] === undefined) return { found: [], endOffset: 0 };
  const { topic, partition } = jobs[0];
  const [end] = await deps.listOffsets({ ...reading, topic, partitions: [partition] });
  const endOffset = end?.offset ?? 0;
  const ranges: { offset: number; until: number }[] = [];
  for (const { offset } of jobs) {
    if (offset >= endOffset) break;
    const last = ranges.at(-1);
    if (last !== undefined && offset - last.until < GAP_MAX) last.until = offset + 1;
    else ranges.push({ offset, until: offset + 1 });
  }
  const byOffset = new Map(jobs.map((job) => [job.offset, job]));
  const found: PeekedJob[] = [];
  for (const range of ranges) {
    for await (const records of readOffsetRange(deps, { topic, partition, ...range }, reading)) {
      for (const { offset, timestamp, leaderEpoch, key, value, headers } of records) {
        const job = byOffset.get(offset);
        if (job !== undefined) found.push({ ...job, timestamp, leaderEpoch, key, value, headers });
      }
    }
  }
  return { found, endOffset };
}
