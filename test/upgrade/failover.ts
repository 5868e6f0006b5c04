/** An old site that has rejoined, with rewound logs and a moment. Every later version must fail over to that. */
import { until } from '../lib/wait.ts';
import { RECORDED_ADDRESS, start } from './mirrors.ts';
import type { RecordedCluster } from './recorded-cluster.ts';

const QUEUE = { group: 'workers', topics: ['copied'], prefetch: 0 };

/** What `readFailover` must return. */
export const FAILOVER = { isExact: true, saved: 1, committed: 2, jobs: ['open', 'new'] };

export async function recordFailover(): Promise<RecordedCluster['files']> {
  await using east = await start({});
  await using west = await start({}, { 'listener.kafka': RECORDED_ADDRESS });
  const from = (address: string) => ({
    source: { bootstrap: [address] },
    options: { topics: ['copied'] },
  });
  await east.admin.createTopic({ topic: 'copied', partitions: 1 });
  await east.producer.send({ topic: 'copied', value: 'first' });
  await west.admin.mirrors.create('east', from(east.kafkaAddress));
  await west.admin.mirrors.promote('east', { execute: true, quietMs: 1 });
  await east.producer.send({ topic: 'copied', value: 'stranded' });
  await east.admin.mirrors.rejoin('west', from(RECORDED_ADDRESS), { execute: true });
  await workUntil(west, 'second');
  await west.producer.send({ topic: 'copied', value: 'open' });
  await west.commit(2);
  const doneMs = Date.now();
  await until(
    'a moment',
    async () => ((await east.admin.mirrors.status('west')).moment?.timeMs ?? 0) > doneMs,
  );
  await east.admin.mirrors.pause('west');
  return await east.stop();
}

export async function readFailover(files: RecordedCluster['files']) {
  await using east = await start(files);
  const saved = (await east.admin.mirrors.status('west')).topics[0]?.handover?.savedRecords;
  const [topic] = await east.admin.mirrors.failover('west');
  const committed = (await east.admin.describeGroup('readers')).partitions[0]?.offset;
  return {
    isExact: topic?.handover?.moment?.isExact,
    saved,
    committed,
    jobs: await workUntil(east, 'new'),
  };
}

/** Adds a job, and accepts all up to that one. */
async function workUntil(site: Awaited<ReturnType<typeof start>>, last: string) {
  await site.producer.send({ topic: 'copied', value: last });
  const jobs: string[] = [];
  for await (const job of site.relevo.queue(QUEUE)) {
    jobs.push(String(job.value));
    await job.accept();
    if (jobs.at(-1) === last) break;
  }
  return jobs;
}
