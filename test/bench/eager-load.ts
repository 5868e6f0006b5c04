/**
 * Writes or reads records of 1 KiB as fast as it can, from a line `produce TOPIC` or `consume TOPIC` to the line `stop`. A
 * consumer starts again when it has read everything. Each line is answered with the number of records so far, and the time of the
 * last one in ms. Argument: the options of `Relevo.connect` as JSON.
 */
import { randomBytes } from 'node:crypto';
import { createInterface } from 'node:readline';
import { Relevo } from '@relevo/client';

const relevo = await Relevo.connect(
  JSON.parse(process.argv[2] ?? '') as Parameters<typeof Relevo.connect>[0],
);
const state = { isRunning: false, records: 0, lastMs: 0 };

function count(more: number): void {
  state.records += more;
  state.lastMs = performance.now();
}

async function produce(topic: string): Promise<void> {
  const record = { topic, value: randomBytes(1024) };
  let failure: Error | undefined;
  const producer = relevo.producer({
    batchBytes: 65_536,
    lingerMs: 5,
    onDelivery: (delivery) => {
      failure ??= delivery.error;
      count(delivery.recordCount);
    },
  });
  while (state.isRunning) if (!producer.enqueue(record)) await producer.drained();
  await producer.close();
  if (failure !== undefined) throw failure;
}

async function consume(topic: string): Promise<void> {
  const ends = await relevo.admin.listOffsets({ topic, at: 'latest' });
  const partitions = ends.map(({ partition, offset }) => ({ topic, partition, until: offset }));
  for (;;) {
    for await (const records of relevo.consumer({ partitions, from: 'earliest' }).batches()) {
      count(records.length);
      if (!state.isRunning) return;
    }
  }
}

let load = Promise.resolve();
for await (const line of createInterface({ input: process.stdin })) {
  const [verb, topic = ''] = line.split(' ');
  state.isRunning = verb !== 'stop';
  if (verb === 'produce') load = produce(topic);
  if (verb === 'consume') load = consume(topic);
  if (verb === 'stop') await load;
  console.log(`${state.records} ${state.lastMs}`);
}
process.exit(0);
