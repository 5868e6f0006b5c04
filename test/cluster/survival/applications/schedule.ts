import { tickOf } from '@relevo/client';
import type { Application } from '../application.ts';

const topic = 'ticks';
const EVERY_MS = 1000;

/** It is declared only once, so each later site must have got it from the one before. */
export function schedule(): Application {
  let firstMs: number | undefined;
  let wantedUpToMs = 0;
  return {
    setUp: (site) => site.create([topic], 1),
    async write({ relevo }) {
      const producer = relevo.producer();
      // The last release has no schedules, so in an upgrade this one begins with the new SDK.
      if (!('schedule' in producer)) return;
      const options = { name: 'often', everyMs: EVERY_MS, catchUp: 'all' } as const;
      firstMs ??= (await producer.schedule({ topic }, options)).nextMs;
      wantedUpToMs = Date.now() + EVERY_MS;
    },
    run: (_, stopped) => stopped,
    async output({ admin, relevo }) {
      const [{ offset: until }] = await admin.listOffsets({ topic });
      const times = [];
      for await (const record of relevo.consumer({
        partitions: [{ topic, partition: 0, until }],
        from: 'earliest',
      }))
        times.push(tickOf(record).plannedMs);
      return times.filter((ms) => ms <= wantedUpToMs);
    },
    expected() {
      const length =
        firstMs === undefined ? 0 : Math.floor((wantedUpToMs - firstMs) / EVERY_MS) + 1;
      return Array.from({ length }, (_, at) => firstMs + at * EVERY_MS);
    },
  };
}
