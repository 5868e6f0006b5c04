/**
 * The same loads for each client of clients.mjs. Arguments: the client, the folder where it is installed, and the servers.
 * One process sends and reads, so a record can carry the time of its send.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { serve } from '../../interop/programs/lines.mjs';
import { CLIENTS } from './clients.mjs';

const RECORD_BYTES = 200;
const ARRIVAL_MS_MAX = 120_000;

const [name, folder, servers] = process.argv.slice(2);
const client = await CLIENTS[name](folder, servers.split(','));
/** The group that `follow` has started: the times from send to handler, and the function that stops it. */
let follower;

function send(topic) {
  const value = Buffer.alloc(RECORD_BYTES, 'x');
  value.writeDoubleLE(performance.now());
  return client.send(topic, value);
}

const ageMsOf = (value) =>
  performance.now() - new DataView(value.buffer, value.byteOffset).getFloat64(0, true);

async function untilArrived(records, count) {
  for (const endMs = performance.now() + ARRIVAL_MS_MAX; count() < records; await pause(5))
    if (performance.now() > endMs) throw new Error(`only ${count()} of ${records} records arrived`);
  if (count() > records) throw new Error(`${count()} records arrived, but ${records} were sent`);
}

/** Starts a group, and waits until it reads every partition. */
async function follow({ topic }) {
  const agesMs = [];
  follower = { agesMs, stop: await client.read(topic, (value) => agesMs.push(ageMsOf(value))) };
  const { records } = await callers({ topic, count: 1, records: 20 });
  await untilArrived(records, () => agesMs.length);
  agesMs.length = 0;
}

/** The sends follow the clock and wait for no answer, so a slow server gets no fewer of them. */
async function steady({ topic, perS, ms }) {
  const { agesMs } = follower;
  const records = Math.ceil((perS * ms) / 1000);
  let [sent, failure] = [0, undefined];
  const fail = (error) => (failure ??= error);
  for (const startMs = performance.now(); sent < records; await pause(1)) {
    const due = Math.min(records, ((performance.now() - startMs) * perS) / 1000);
    for (; sent < due; sent++) send(topic).catch(fail);
  }
  await untilArrived(records, () => {
    if (failure !== undefined) throw new Error('a send has failed', { cause: failure });
    return agesMs.length;
  });
  const sorted = agesMs.toSorted((a, b) => a - b);
  const at = (share) => sorted[Math.ceil(records * share) - 1];
  return { records, p50Ms: at(0.5), p99Ms: at(0.99) };
}

/** Each caller awaits its own send, until either limit is reached. */
async function callers({ topic, count, ms = Infinity, records: recordsMax = Infinity }) {
  let records = 0;
  const startMs = performance.now();
  const sendAgain = async () => {
    while (records < recordsMax && performance.now() - startMs < ms) {
      records++;
      await send(topic);
    }
  };
  await Promise.all(Array.from({ length: count }, sendAgain));
  return { records, recordsPerS: (records * 1000) / (performance.now() - startMs) };
}

/** The time counts from the first record, so the time to join the group is not measured. */
async function backlog({ topic, records }) {
  let [count, firstMs, lastMs] = [0, NaN, NaN];
  const stop = await client.read(topic, () => {
    if (++count === 1) firstMs = performance.now();
    if (count === records) lastMs = performance.now();
  });
  await untilArrived(records, () => count);
  await stop();
  return { records, recordsPerS: (records * 1000) / (lastMs - firstMs) };
}

await serve({
  follow,
  steady,
  callers,
  backlog,
  create: async ({ topic, settings }) => {
    await client.create(topic, settings);
  },
  async delete({ topic }) {
    await follower?.stop();
    follower = undefined;
    await client.delete(topic);
  },
});
