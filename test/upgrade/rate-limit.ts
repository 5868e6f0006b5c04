/** A queue with a rate limit, for the recorded data directories. */
import type { Relevo } from '@relevo/client';

const group = 'limited';
const topics = ['orders'];
const DAILY = { group: 'daily', topics, rateLimit: { max: 1, perMs: 86_400_000 } };

/** What `readRateLimit` must return. */
export const RATE_LIMIT = { 'share.rate.limit.max': '30', 'share.rate.limit.per.ms': '60000' };

export async function recordRateLimit(relevo: Relevo): Promise<void> {
  await relevo.admin.queues.alter({ group, mustExist: false, set: RATE_LIMIT });
  for await (const job of relevo.queue(DAILY)) {
    await job.accept();
    break;
  }
}

export async function readRateLimit({ admin }: Relevo): Promise<Record<string, string>> {
  const stored = (await admin.queues.describe(group)).settings.filter((one) => !one.isDefault);
  return Object.fromEntries(stored.map(({ name, value }) => [name, value]));
}

/** Counts the jobs of the daily queue while the other one delivers two. Its stored wait must allow none. */
export async function countDailyJobs(relevo: Relevo): Promise<number> {
  let [daily, others] = [0, 0];
  const queue = relevo.queue(DAILY);
  const running = queue.run({
    handler: () => {
      daily++;
    },
  });
  for await (const job of relevo.queue({ group, topics })) {
    await job.accept();
    if (++others === 2) break;
  }
  await Promise.all([queue.close(), running]);
  return daily;
}
