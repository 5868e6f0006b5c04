/** A queue with a rate limit, for the recorded data directories. */
import type { Relevo } from '@relevo/client';

const group = 'limited';

/** What `readRateLimit` must return. */
export const RATE_LIMIT = { 'share.rate.limit.max': '30', 'share.rate.limit.per.ms': '60000' };

export async function recordRateLimit({ admin }: Relevo): Promise<void> {
  await admin.queues.alter({ group, set: RATE_LIMIT });
}

export async function readRateLimit({ admin }: Relevo): Promise<Record<string, string>> {
  const stored = (await admin.queues.describe(group)).settings.filter((one) => !one.isDefault);
  return Object.fromEntries(stored.map(({ name, value }) => [name, value]));
}
