/** A replaced job and a retried one, both with names, for the recorded data directories. */
import type { Relevo } from '@relevo/client';
import { expect } from 'vitest';

export const NAMED_TOPIC = 'named';
const GROUP = 'callers';
const QUEUE = { group: GROUP, topics: [NAMED_TOPIC], prefetch: 0 } as const;
const RETRIED = { topic: NAMED_TOPIC, jobId: 'retried' };
const REPLACED = { topic: NAMED_TOPIC, jobId: 'replaced' };
/** How long a failed job leads to its copy. */
const LINK_MS = 60 * 86_400_000;

/** Offset 0 fails, and is retried as 3. Offset 1 is replaced by 2. */
export async function recordJobNames(relevo: Relevo): Promise<void> {
  await relevo.admin.createTopic({ topic: NAMED_TOPIC, partitions: 1 });
  const producer = relevo.producer();
  await producer.send(RETRIED);
  for await (const job of relevo.queue({ ...QUEUE, retry: { initialMs: 1000, jitter: 0.5 } })) {
    await job.reject('no answer');
    break;
  }
  await producer.send(REPLACED);
  await producer.send({ ...REPLACED, replaceIn: GROUP });
  await relevo.admin.queues.retry(GROUP, RETRIED);
}

export async function checkJobNames(relevo: Relevo): Promise<void> {
  const repeat = await relevo.producer().send(REPLACED);
  expect(repeat).toMatchObject({ isRepeat: true, offset: 2 });
  const { offset } = await relevo.admin.queues.job(GROUP, RETRIED);
  expect(offset).toBe(Date.now() - repeat.timestamp < LINK_MS ? 3 : 0);
  const taken: string[] = [];
  for await (const job of relevo.queue(QUEUE)) {
    await job.accept();
    if (taken.push(`${job.jobId} from ${job.origin}`) === 2) break;
  }
  expect(taken).toEqual(['replaced from named:0:2', 'retried from named:0:0']);
}
