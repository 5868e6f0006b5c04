/** BullMQ. Arguments: the folder where it is installed, and the port of Redis. */
import { createRequire } from 'node:module';
import { serveLoad } from './load.mjs';

const [folder, port] = process.argv.slice(2);
const { Queue, Worker } = createRequire(`${folder}/`)('bullmq');
const connection = { host: '127.0.0.1', port: Number(port) };
let queue;

await serveLoad({
  async create(name) {
    await queue?.close();
    // Calls report their own errors.
    queue = new Queue(name, { connection }).on('error', () => undefined);
  },
  add: (_, text) => queue.add('job', text, { removeOnComplete: true }),
  addWithIds(_, jobs) {
    const all = jobs.map(({ id, text }) => ({ name: 'job', data: text, opts: { jobId: id } }));
    return all.length === 1 ? queue.add('job', all[0].data, all[0].opts) : queue.addBulk(all);
  },
  count: () => queue.count(),
  work(name, concurrency, onDone) {
    const worker = new Worker(name, async () => undefined, { connection, concurrency });
    worker.on('completed', (job) => onDone(job.data));
    return () => worker.close();
  },
});
