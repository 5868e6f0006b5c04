/** Relevo's SDK. Arguments: the workspace that has the SDK, and the brokers. */
import { createRequire } from 'node:module';
import { setTimeout as pause } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { serveLoad } from './load.mjs';

const [root, brokers] = process.argv.slice(2);
const { Relevo } = await import(
  pathToFileURL(createRequire(`${root}/`).resolve('@relevo/client')).href
);
const relevo = await Relevo.connect({ brokers: brokers.split(',') });
const producer = relevo.producer();
const workers = [];

const create = (topic, partitions = 1) => relevo.admin.createTopic({ topic, partitions });

async function count(topic) {
  const ends = await relevo.admin.listOffsets({ topic });
  return ends.reduce((sum, { offset }) => sum + offset, 0);
}

async function createAll(prefix, length) {
  const topics = Array.from({ length }, (_, at) => `${prefix}-${at}`);
  await Promise.all(topics.map((topic) => create(topic)));
  return topics;
}

/** Declares the schedules with the given numbers for one time of the day. Returns how long it took. */
async function declare(topics, numbers, atMs, callers) {
  const at = new Date(atMs);
  const cron = `${at.getUTCSeconds()} ${at.getUTCMinutes()} ${at.getUTCHours()} * * *`;
  const startMs = performance.now();
  const left = numbers.values();
  const declareAgain = async () => {
    for (const number of left) {
      const record = { topic: topics[number % topics.length], value: 'tick' };
      await producer.schedule(record, { name: `schedule-${number}`, cron });
    }
  };
  await Promise.all(Array.from({ length: callers }, declareAgain));
  return performance.now() - startMs;
}

/** Declares the schedules, the last hundredth one by one. Then moves them all to the same second, and waits for their ticks. */
async function schedules({ length, waitMs }) {
  const topics = await createAll('ticks', Math.ceil(length / 1000));
  const numbers = Array.from({ length }, (_, number) => number);
  const [alone, farMs] = [length / 100, Date.now() + 12 * 3_600_000];
  const declareMs = await declare(topics, numbers.slice(alone), farMs, 200);
  const declareOneMs = (await declare(topics, numbers.slice(0, alone), farMs, 1)) / alone;
  const dueMs = 1000 * Math.ceil((Date.now() + 1.5 * declareMs + 2000) / 1000);
  await declare(topics, numbers, dueMs, 200);
  if (Date.now() > dueMs) throw new Error('the schedules were not all changed before their time');
  await pause(dueMs - Date.now());
  let written = 0;
  while (written < length && Date.now() < dueMs + waitMs) {
    await pause(100);
    written = (await Promise.all(topics.map(count))).reduce((sum, one) => sum + one);
  }
  return { declareMs, declareOneMs, lateMs: Date.now() - dueMs, written };
}

/** Starts three workers for each queue, and resolves when each queue has run a job. */
async function startIdle({ queues }) {
  const start = (topic) =>
    new Promise((resolve, reject) => {
      const own = [0, 1, 2].map(() => relevo.queue({ group: topic, topics: [topic] }));
      workers.push(...own);
      for (const worker of own) worker.run({ handler: () => resolve() }).catch(reject);
      producer.send({ topic, value: 'job' }).catch(reject);
    });
  await Promise.all((await createAll('idle', queues)).map(start));
}

const stopIdle = async () => {
  await Promise.all(workers.splice(0).map((one) => one.close()));
};

const driver = {
  create,
  count,
  add: (topic, value) => producer.send({ topic, value }),
  addWithIds: (topic, jobs) =>
    producer.send(jobs.map(({ id, key, text }) => ({ topic, id, key, value: text }))),
  work(topic, concurrency, onDone) {
    const queue = relevo.queue({ group: topic, topics: [topic], concurrency });
    const onAccepted = (job, error) => error ?? onDone(Buffer.from(job.value).toString());
    const running = queue.run({ handler: () => undefined, onAccepted });
    return () => Promise.all([queue.close(), running]);
  },
};
await serveLoad(driver, { schedules, startIdle, stopIdle });
