/** A queue with a postponed job, cancelled jobs and a list of claimants, for the recorded data directories. */
import type { Relevo } from '@relevo/client';

export const LASTING_TOPIC = 'errands';
const QUEUE = { group: 'runners', topics: [LASTING_TOPIC], by: 'key', prefetch: 0 } as const;
/** The leader reads at most 10,000 waiting jobs, so it has not reached this one. */
const FAR_OFFSET = 10_100;

/** What `readLastingJobs` must return. */
export const LASTING_JOBS = { far: 'cancelled', taken: ['0 in attempt 1', '2 in attempt 1'] };

const receiptOf = (offset: number) => ({ topic: LASTING_TOPIC, partition: 0, offset });

/** All jobs have one key, so they wait for the postponed one. */
export async function recordLastingJobs(relevo: Relevo): Promise<void> {
  await relevo.admin.createTopic({ topic: LASTING_TOPIC, partitions: 1 });
  const records = Array.from({ length: FAR_OFFSET + 1 }, () => ({
    topic: LASTING_TOPIC,
    key: 'k',
    value: '',
  }));
  await relevo.producer({ compression: 'gzip' }).send(records);
  for await (const job of relevo.queue(QUEUE)) {
    await job.postpone({ delayMs: 10_000 });
    break;
  }
  for (const offset of [1, FAR_OFFSET])
    await relevo.admin.queues.cancel(QUEUE.group, receiptOf(offset));
}

export async function readLastingJobs(relevo: Relevo): Promise<typeof LASTING_JOBS> {
  const { state: far } = await relevo.admin.queues.job(QUEUE.group, receiptOf(FAR_OFFSET));
  const taken: string[] = [];
  for await (const job of relevo.queue(QUEUE)) {
    await job.accept();
    if (taken.push(`${job.offset} in attempt ${job.attempt}`) === 2) break;
  }
  return { far, taken };
}
