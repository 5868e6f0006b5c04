import { idOf, type Application } from '../application.ts';
import { sorted } from '../model.ts';

const HOUR_MS = 3_600_000;
/** The worker postpones a job, and the producer schedules one. */
const STATES = { finished: 'accepted', dead: 'failed', postponed: 'delayed', scheduled: 'delayed' };
const RATE_LIMIT = 'share.rate.limit.max';
const LIMIT = '1000';
const kindOf = (id: number) => Object.keys(STATES)[id % 4];

/** A worker with finished, dead and delayed jobs, under a rate limit. */
export function queue(): Application {
  const worked: number[] = [];
  const receipts = [];
  return {
    async setUp(site) {
      await site.create(['jobs', 'dead-jobs']);
      // The last release has no such call. There, the change of a setting creates the queue.
      await site.admin.queues.create?.('workers', { topics: ['jobs'] });
      await site.admin.queues.alter({ group: 'workers', set: { [RATE_LIMIT]: LIMIT } });
    },
    async write(site, ids) {
      const timeOf = (id) =>
        kindOf(id) === 'scheduled' ? { deliverAt: Date.now() + HOUR_MS } : {};
      receipts.push(...(await site.write('jobs', ids, timeOf)));
    },
    async run({ relevo }, stopped) {
      const jobs = relevo.queue({
        group: 'workers',
        topics: ['jobs'],
        deadLetterTopic: 'dead-jobs',
      });
      const closed = stopped.then(() => jobs.close());
      for await (const job of jobs) {
        const id = idOf(job);
        worked.push(id);
        if (kindOf(id) === 'dead') await job.reject('hopeless');
        else if (kindOf(id) === 'postponed') await job.release({ delayMs: HOUR_MS });
        else await job.accept(`result ${id}`);
      }
      await closed;
    },
    async output(site) {
      const statusOf = async (id) => {
        const { state, result } = await site.admin.queues.job('workers', receipts[id]);
        return `${id} ${state} ${String(result ?? '')}`;
      };
      const jobs = await Promise.all((await site.ids('jobs')).map(statusOf));
      const { settings } = await site.admin.queues.describe('workers');
      const stored = settings.find(({ name }) => name === RATE_LIMIT)?.value ?? '0';
      return { limit: stored, worked: sorted(worked), dead: await site.ids('dead-jobs'), jobs };
    },
    expected: ({ delivered, kept }) => ({
      limit: LIMIT,
      worked: delivered.filter((id) => kindOf(id) !== 'scheduled'),
      dead: kept.filter((id) => kindOf(id) === 'dead'),
      jobs: kept.map(
        (id) => `${id} ${STATES[kindOf(id)]} ${kindOf(id) === 'finished' ? `result ${id}` : ''}`,
      ),
    }),
  };
}
