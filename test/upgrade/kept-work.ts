/** A deleted job, a failed one without its error, and a waiting one, for the recorded data directories. */
import type { Relevo } from '@relevo/client';
import { expect } from 'vitest';

export const KEPT_TOPIC = 'kept';
const GROUP = 'keepers';

export async function recordKeptWork(relevo: Relevo): Promise<void> {
  const { admin } = relevo;
  await admin.createTopic({ topic: KEPT_TOPIC, partitions: 1 });
  await admin.queues.create(GROUP, { topics: [KEPT_TOPIC] });
  for (const value of ['deleted', 'failed'])
    await relevo.producer().send({ topic: KEPT_TOPIC, value });
  await admin.deleteRecords({ topic: KEPT_TOPIC, before: 1 });
  const queue = relevo.queue({ group: GROUP, topics: [KEPT_TOPIC], resultRetentionMs: 0 });
  for await (const job of queue) {
    await job.reject('no answer');
    break;
  }
  await relevo.producer().send({ topic: KEPT_TOPIC, value: 'waiting' });
  await checkKeptWork(relevo);
}

export async function checkKeptWork({ admin }: Relevo): Promise<void> {
  const jobs = [0, 1, 2].map((offset) =>
    admin.queues.job(GROUP, { topic: KEPT_TOPIC, partition: 0, offset }),
  );
  const states = (await Promise.all(jobs)).map(({ state }) => state);
  expect(states).toEqual(['deleted', 'failed', 'waiting']);
}
