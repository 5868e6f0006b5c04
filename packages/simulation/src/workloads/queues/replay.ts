/** Resets a queue that has finished all its jobs. Exactly the committed jobs from the new start offsets on must come again. */
import { RelevoError } from '@relevo/client';
import { connectSdk, sleepAsActor } from '../workload-context.ts';
import { offsetOfJobPosition, partitionOfJobPosition } from './queue-history.ts';
import type { QueueLogContentsForCheck } from './queue-history.ts';
import { QUEUE_NAME, formatJobPosition, parseJobPosition } from './queue-context.ts';
import type { QueueActor } from './queue-context.ts';

const RETRY_MS = 400;

/** Resets the queue to a random job, consumes from there, and returns any anomalies. Stop all other workers first. */
export async function checkQueueReplayAfterReset(
  actor: QueueActor,
  { jobs }: QueueLogContentsForCheck,
  afterReset: () => Promise<void>,
): Promise<string[]> {
  const { prng, stage } = actor;
  const committed = [...jobs]
    .filter(([, { committedMs }]) => committedMs < Infinity)
    .map(([job]) => job);
  if (committed.length === 0) return [];
  const first = prng.pick(committed);
  const wanted = new Set(
    committed.filter(
      (job) =>
        partitionOfJobPosition(job) === partitionOfJobPosition(first) &&
        offsetOfJobPosition(job) >= offsetOfJobPosition(first),
    ),
  );
  const client = await connectSdk(actor);
  for (;;) {
    try {
      await client.admin.queues.reset({
        group: QUEUE_NAME,
        to: { offsets: [parseJobPosition(first)] },
        execute: true,
      });
      break;
    } catch (error) {
      if (!(error instanceof RelevoError) || error.code !== 'NON_EMPTY_GROUP') throw error;
      await sleepAsActor(actor, RETRY_MS);
    }
  }
  stage.count('the queue is reset');
  await afterReset();
  const missing = new Set(wanted);
  const found: string[] = [];
  for await (const job of client.queue({ group: QUEUE_NAME, topics: stage.topics, prefetch: 0 })) {
    const name = formatJobPosition(job.partition, job.offset, job.topic);
    if (!wanted.has(name) || (missing.delete(name) && job.attempt > 1))
      found.push(
        `wrong-reset: attempt ${job.attempt} of ${name} came first after a reset to ${first}`,
      );
    await job.accept().catch((error: unknown) => {
      // Ignore a failed accept: the partition's leader may be changing at this moment.
      if (!(error instanceof RelevoError)) throw error;
    });
    if (missing.size === 0) break;
  }
  return found;
}
