/**
 * The same load for each kind of queue. A driver has `add(queue, text)`, which resolves when the server has confirmed the job,
 * `create(queue)`, and `work(queue, concurrency, onDone)`, which calls `onDone(text)` when the server has confirmed that a
 * job is done, and returns a function that stops the worker.
 *
 * For record-ids.ts, it also has `addWithIds(queue, jobs)` and `count(queue)`. `actions` are further requests that it serves.
 */
import { serve } from '../../interop/programs/lines.mjs';

const JOB_BYTES = 100;
const ADDING = 200;
const CONCURRENCY = 100;

const textOf = (number) => String(number).padEnd(JOB_BYTES);

export function serveLoad(driver, actions = {}) {
  const confirmed = [];
  async function add({ queue, jobs }) {
    confirmed.length = 0;
    await driver.create(queue);
    let next = 0;
    const startMs = performance.now();
    const addAgain = async () => {
      for (let number = next++; number < jobs; number = next++) {
        await driver.add(queue, textOf(number));
        confirmed.push(number);
      }
    };
    await Promise.all(Array.from({ length: ADDING }, addAgain));
    return (1000 * jobs) / (performance.now() - startMs);
  }
  /** Each caller adds arrays of `length` jobs. Returns the jobs per second, and how many calls have failed. */
  async function addWithIds({ queue, jobs, callers, length, key = null }) {
    let [next, failures] = [0, 0];
    const startMs = performance.now();
    const job = () => ({ id: `job-${next}`, key, text: textOf(next++) });
    const addAgain = async () => {
      for (let left = jobs - next; left > 0; left = jobs - next) {
        const array = Array.from({ length: Math.min(length, left) }, job);
        await driver.addWithIds(queue, array).catch(() => failures++);
      }
    };
    await Promise.all(Array.from({ length: callers }, addAgain));
    return { perS: (1000 * jobs) / (performance.now() - startMs), failures };
  }
  /** A queue that has been silent for `silenceMs` is empty. */
  async function work({ queue, silenceMs, numbers = confirmed }) {
    const missing = new Set(numbers);
    const startMs = performance.now();
    let lastMs = startMs;
    const stop = await driver.work(queue, CONCURRENCY, (text) => {
      missing.delete(Number(text));
      lastMs = performance.now();
    });
    while (missing.size > 0 && performance.now() - lastMs < silenceMs) {
      await new Promise((resume) => setTimeout(resume, 20));
    }
    await stop();
    return { perS: (1000 * numbers.length) / (lastMs - startMs), lost: missing.size };
  }
  return serve({
    ...actions,
    add,
    addWithIds,
    work,
    create: async ({ queue, partitions }) => {
      await driver.create(queue, partitions);
    },
    count: ({ queue }) => driver.count(queue),
    // The servers are killed meanwhile, so this fails or never ends.
    startAdding: (request) => void add(request).catch(() => undefined),
    confirmed: () => confirmed,
  });
}
