/**
 * `npm run bench:delays -- [--jobs N] [--seconds N] [--brokers N] [--lead-seconds N] [--strict]`
 *
 * Writes a million delayed jobs to one partition. One is due in each millisecond, and their order in the log is random. When
 * the queue has seen them all, the brokers are killed and started again. Then a worker takes the jobs of the first 30 seconds
 * (--seconds 1000: all). The first job is due --lead-seconds after the start.
 *
 * Fails if a job is early, missing or repeated; with --strict also if one is over 100 ms late, or a broker needs over 200 MB.
 */
import { randomInt } from 'node:crypto';
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { processCost, TestCluster } from '../lib/cluster.ts';
import { pause, until } from '../lib/wait.ts';

const NAME = 'delayed';
const LATE_MS_MAX = 100;
const RESIDENT_MB_MAX = 200;

const { values } = parseArgs({
  options: {
    jobs: { type: 'string', default: '1000000' },
    seconds: { type: 'string', default: '30' },
    brokers: { type: 'string', default: '3' },
    'lead-seconds': { type: 'string', default: '40' },
    strict: { type: 'boolean', default: false },
  },
});
const jobs = Number(values.jobs);
const measured = Math.min(jobs, 1000 * Number(values.seconds));

async function write(relevo: Relevo, firstMs: number): Promise<void> {
  const numbers = Int32Array.from({ length: jobs }, (_, number) => number);
  const producer = relevo.producer({
    onDelivery: ({ error }) => error && console.error(error),
  });
  for (let left = jobs; left > 0; left--) {
    const at = randomInt(left);
    const number = numbers[at] ?? 0;
    numbers[at] = numbers[left - 1] ?? 0;
    const job = { topic: NAME, value: String(number).padEnd(100), deliverAt: firstMs + number };
    if (!producer.enqueue(job)) await producer.drained();
  }
  await producer.close();
}

async function untilAllDelayed(relevo: Relevo): Promise<void> {
  const delayed = async (): Promise<number | undefined> =>
    (await relevo.admin.queues.describe(NAME)).partitions[0]?.delayed;
  await until('all jobs to be delayed', async () => (await delayed()) === jobs, { everyMs: 200 });
}

const residentMb = ({ brokers }: TestCluster): number =>
  Math.round(Math.max(...brokers.map(({ pid = 0 }) => processCost(pid).rssBytes)) / 1e6);

async function measure(cluster: TestCluster, relevo: Relevo): Promise<boolean> {
  await relevo.admin.createTopic({ topic: NAME, partitions: 1 });
  const idleMb = residentMb(cluster);
  const firstMs = Date.now() + 1000 * Number(values['lead-seconds']);
  const lateMs = new Float64Array(measured).fill(Infinity);
  let repeated = 0;
  const queue = relevo.queue({ group: NAME, topics: [NAME], concurrency: 100 });
  const running = queue.run(({ value }) => {
    const number = Number(Buffer.from(value ?? []).toString());
    if (number >= measured) return;
    if (lateMs[number] !== Infinity) repeated += 1;
    lateMs[number] = Date.now() - firstMs - number;
  });
  await write(relevo, firstMs);
  await untilAllDelayed(relevo);
  const writtenMb = residentMb(cluster);

  await Promise.all(cluster.brokers.map((broker) => broker.kill()));
  const killedMs = Date.now();
  for (const broker of cluster.brokers) broker.start();
  await untilAllDelayed(relevo);
  console.log(
    `${jobs} jobs are delayed again ${Date.now() - killedMs} ms after the kill, ${firstMs - Date.now()} ms before the first is due`,
  );
  let peakMb = 0;
  for (; Date.now() < firstMs + measured + 3000; await pause(200))
    peakMb = Math.max(peakMb, residentMb(cluster));
  await Promise.all([queue.close(), running]);

  lateMs.sort();
  const [least = 0, p50, p99, most = 0] = [0, 0.5, 0.99, 1].map(
    (share) => lateMs[Math.floor(share * (measured - 1))],
  );
  const tooLate = lateMs.filter((ms) => ms > LATE_MS_MAX).length;
  console.log(
    `largest broker, MB: idle ${idleMb}, after writing ${writtenMb}, peak after the restart ${peakMb}`,
  );
  console.log(
    `${measured} jobs, ms after their time: least ${least}, p50 ${p50}, p99 ${p99}, most ${most}`,
  );
  console.log(`${tooLate} were over ${LATE_MS_MAX} ms late, ${repeated} came twice`);
  const isCorrect = least >= 0 && most < Infinity && repeated === 0;
  return isCorrect && (!values.strict || (tooLate === 0 && peakMb <= RESIDENT_MB_MAX));
}

export async function run(): Promise<boolean> {
  const size = Number(values.brokers);
  const cluster = await TestCluster.start({
    brokers: size,
    settings: { 'default.replication.factor': Math.min(3, size) },
  });
  try {
    return await measure(cluster, await Relevo.connect({ brokers: cluster.bootstrap }));
  } finally {
    await cluster.destroy();
  }
}
