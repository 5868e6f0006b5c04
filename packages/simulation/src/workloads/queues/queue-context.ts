/** The topic names, types and helpers that the producers and workers of the queue workload share. */
import type { JobReceipt } from '@relevo/client';
import type { SimulatedClientActor, WorkloadContext } from '../workload-context.ts';
import type { QueueHistory, QueueDeliverySettings } from './queue-history.ts';

export const QUEUE_NAME = 'crew';
export const JOBS_TOPIC = 'jobs';
/** The topic of high-priority jobs, which only the SDK's workers read. Its name must start with "jobs". */
export const URGENT_JOBS_TOPIC = 'jobs_urgent';
export const DEAD_LETTER_TOPIC = 'failed';

export interface QueueWorkloadContext extends WorkloadContext {
  /** The topics with jobs, highest priority first. */
  readonly topics: readonly string[];
  readonly rules: QueueDeliverySettings;
  readonly history: QueueHistory;
}

export type QueueActor = SimulatedClientActor<QueueWorkloadContext>;

export const formatJobPosition = (
  partition: number,
  offset: number,
  topic: string = JOBS_TOPIC,
): string => `${topic}-${partition}@${offset}`;

export const offsetsIn = (range: {
  readonly firstOffset: number;
  readonly lastOffset: number;
}): number[] =>
  Array.from(
    { length: range.lastOffset - range.firstOffset + 1 },
    (_, at) => range.firstOffset + at,
  );

/** Parses a job name such as `jobs-0@17` into topic, partition and offset. */
export function parseJobPosition(job: string): JobReceipt {
  const [topic = '', partition, offset] = job.split(/[-@]/);
  return { topic, partition: Number(partition), offset: Number(offset) };
}
