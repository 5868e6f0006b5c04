/**
 * `load.mjs JSON`: one measurement of `sdk.ts`, with the SDK that is built in `root`. It has a process of its own, so that
 * versions share neither compiled code nor a heap. Prints JSON.
 */
import { randomBytes, randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

const { root, bootstrap, topic, load, options, compression, callers, records, warmUp } = JSON.parse(
  process.argv[2],
);
const { Relevo } = await import(pathToFileURL(join(root, 'packages/client/dist/index.js')).href);
const relevo = await Relevo.connect({ bootstrap });
const value = randomBytes(1024);
const keys = Array.from({ length: 500 }, (_, at) => Buffer.from(`key-${at}`));

/** Returns a function that gives the figures for the records since this call. */
function stopwatch() {
  const [startMs, startCpu] = [performance.now(), process.cpuUsage()];
  return (count) => {
    const { user, system } = process.cpuUsage(startCpu);
    return {
      recordsPerS: (count * 1000) / (performance.now() - startMs),
      cpuUsPerRecord: (user + system) / count,
      residentMb: process.resourceUsage().maxRSS / 1000,
    };
  };
}

const LOADS = {
  async send(count) {
    const producer = relevo.producer({ compression, ...options });
    await producer.send(keys.map((key) => ({ topic, key, value })));
    const stop = stopwatch();
    let sent = 0;
    const call = async () => {
      while (sent < count) await producer.send({ topic, key: keys[sent++ % keys.length], value });
    };
    await Promise.all(Array.from({ length: callers }, call));
    return stop(count);
  },

  async enqueue(count) {
    let failure;
    const producer = relevo.producer({
      compression,
      ...options,
      onDelivery: ({ error }) => (failure ??= error),
    });
    const stop = stopwatch();
    for (let sent = 0; sent < count; sent++)
      if (!producer.enqueue({ topic, key: keys[sent % keys.length], value }))
        await producer.drained();
    await producer.flush();
    if (failure !== undefined) throw new Error('a delivery failed', { cause: failure });
    return stop(count);
  },

  /** Joining the group does not count. */
  async consume(count) {
    const consumer = relevo.consumer({
      group: randomUUID(),
      topics: [topic],
      from: 'earliest',
      ...options,
    });
    let stop;
    let read = 0;
    for await (const record of consumer) {
      stop ??= stopwatch();
      if (record.value.length !== value.length) break;
      if (++read === count) return stop(count);
    }
    throw new Error(`record ${read} is missing or has another size`);
  },

  async handle(count) {
    const consumer = relevo.consumer({ group: randomUUID(), topics: [topic], from: 'earliest' });
    let stop;
    let read = 0;
    const figures = await new Promise((resolve, reject) => {
      const handler = () => {
        stop ??= stopwatch();
        if (++read === count) resolve(stop(count));
      };
      consumer.run({ handler }).catch(reject);
    });
    await consumer.close();
    return figures;
  },
};

if (warmUp > 0) await LOADS[load](warmUp);
console.log(JSON.stringify(await LOADS[load](records)));
await relevo.close();
