/**
 * `npm run bench -- delays [--jobs N] [--seconds N] [--brokers N] [--lead-seconds N] [--strict] [--quick]`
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
import { DEADLINE_MS, pause, until } from '../lib/wait.ts';

const NAME = 'delayed';
const LATE_MS_MAX = 100;
const RESIDENT_MB_MAX = 200;

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    jobs: { type: 'string' },
    seconds: { type: 'string' },
    brokers: { type: 'string' },
    'lead-seconds': { type: 'string' },
    strict: { type: 'boolean', default: false },
  },
});
const usual = values.quick
  ? { jobs: 500, seconds: 1, brokers: 1, leadSeconds: 6 }
  : { jobs: 1_000_000, seconds: 30, brokers: 3, leadSeconds: 40 };
const jobs = Number(values.jobs ?? usual.jobs);
const measured = Math.min(jobs, 1000 * Number(values.seconds ?? usual.seconds));
/** A job that comes twice would do so within this time after the last one. */
const AFTER_MS = values.quick ? 200 : 3000;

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

/** On a slow machine, the first jobs may be due already. */
async function untilAllDelayed(relevo: Relevo, firstMs: number): Promise<void> {
  const delayed = async (): Promise<number | undefined> =>
    (await relevo.admin.queues.describe(NAME)).partitions[0]?.delayed;
  const notDue = (): number => jobs - Math.min(jobs, Math.max(0, Date.now() - firstMs + 1));
  await until('all jobs to be delayed', async () => ((await delayed()) ?? -1) >= notDue(), {
    everyMs: 200,
  });
}

const residentMb = ({ brokers }: TestCluster): number =>
  Math.round(Math.max(...brokers.map(({ pid = 0 }) => processCost(pid).rssBytes)) / 1e6);

async function measure(cluster: TestCluster, relevo: Relevo): Promise<boolean> {
  await relevo.admin.createTopic({ topic: NAME, partitions: 1 });
  const idleMb = residentMb(cluster);
  const firstMs = Date.now() + 1000 * Number(values['lead-seconds'] ?? usual.leadSeconds);
  const lateMs = new Float64Array(measured).fill(Infinity);
  let repeated = 0;
  let killedMs = Infinity;
  const queue = relevo.queue({ group: NAME, topics: [NAME], concurrency: 100 });
  const running = queue.run({
    handler: ({ value }) => {
      const number = Number(Buffer.from(value ?? []).toString());
      if (number >= measured) return;
      // The kill may lose the acknowledgement of a job that was due before it.
      if (lateMs[number] !== Infinity && firstMs + number > killedMs) repeated += 1;
      lateMs[number] = Math.min(lateMs[number], Date.now() - firstMs - number);
    },
  });
  await write(relevo, firstMs);
  await untilAllDelayed(relevo, firstMs);
  const writtenMb = residentMb(cluster);

  await Promise.all(cluster.brokers.map((broker) => broker.kill()));
  killedMs = Date.now();
  for (const broker of cluster.brokers) broker.start();
  await untilAllDelayed(relevo, firstMs);
  console.log(
    `${jobs} jobs are delayed again ${Date.now() - killedMs} ms after the kill, ${firstMs - Date.now()} ms before the first is due`,
  );
  let peakMb = 0;
  const endMs = Math.max(Date.now(), firstMs + measured) + AFTER_MS;
  const isOver = (): boolean => Date.now() >= endMs + (lateMs.includes(Infinity) ? DEADLINE_MS : 0);
  for (; !isOver(); await pause(200)) peakMb = Math.max(peakMb, residentMb(cluster));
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
  const size = Number(values.brokers ?? usual.brokers);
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
