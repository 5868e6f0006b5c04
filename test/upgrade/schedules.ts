/** A schedule that has written ticks, for the recorded data directories. */
import { stringHeaders } from '@relevo/client';
import type { Relevo } from '@relevo/client';

const topic = 'ticks';

/** What `readSchedules` must return. */
export const SCHEDULES = {
  listed: ['often * * * * * * Asia/Tokyo none'],
  tick: ['k', 'v', 'h', 'often'],
};

export async function recordSchedules(relevo: Relevo): Promise<void> {
  await relevo.admin.createTopic({ topic, partitions: 1 });
  await relevo
    .producer()
    .schedule(
      { topic, key: 'k', value: 'v', headers: { own: 'h' } },
      { name: 'often', cron: '* * * * * *', timeZone: 'Asia/Tokyo', catchUp: 'none' },
    );
  await nextTick(relevo);
}

export async function readSchedules(relevo: Relevo): Promise<object> {
  const all = await relevo.admin.schedules.list();
  const listed = all.map((one) => `${one.name} ${one.cron} ${one.timeZone} ${one.catchUp}`);
  return { listed, tick: await nextTick(relevo) };
}

async function nextTick(relevo: Relevo): Promise<unknown[]> {
  for await (const record of relevo.consumer({ topics: [topic], from: 'latest' })) {
    const headers = stringHeaders(record);
    return [String(record.key), String(record.value), headers['own'], headers['relevo-schedule']];
  }
  throw new Error('the consumer has ended without a record');
}
