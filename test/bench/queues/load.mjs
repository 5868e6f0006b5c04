/**
 * The same load for each kind of queue. A driver has `add(queue, text)`, which resolves when the server has confirmed the job,
 * `create(queue)`, and `work(queue, concurrency, onDone)`, which calls `onDone(text)` when the server has confirmed that a
 * job is done, and returns a function that stops the worker.
 */
import { serve } from '../../interop/programs/lines.mjs';

const JOB_BYTES = 100;
const ADDING = 200;
const CONCURRENCY = 100;

const textOf = (number) => String(number).padEnd(JOB_BYTES);

export function serveLoad(driver) {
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
    add,
    work,
    // The servers are killed meanwhile, so this fails or never ends.
    startAdding: (request) => void add(request).catch(() => undefined),
    confirmed: () => confirmed,
  });
}
