/**
 * One instance of a service that shares a topic with others. It does what its standard input says, a line each: `join`,
 * `leave`. It writes what happens to FILE, a line each: what, when, and the numbers that `group-events.ts` reads.
 */
import { openSync, writeSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { Relevo, serializers } from '@relevo/client';
import type { AssignmentChange } from '@relevo/client';
import { pause } from '../../lib/wait.ts';
import { clockMs } from './group-events.ts';

const [, , file = '', brokers = '', topic = '', group = ''] = process.argv;
const COMMIT_EVERY_MS = 50;

const output = openSync(file, 'a');
const tell = (what: string, ...numbers: readonly (number | string)[]): void => {
  writeSync(output, `${[what, clockMs().toFixed(3), ...numbers].join(' ')}\n`);
};

const relevo = await Relevo.connect({ bootstrap: brokers, logLevel: 'warn' });
const consumer = relevo.consumer({
  group,
  topics: [topic],
  from: 'earliest',
  serializers: { key: serializers.string, value: serializers.string },
  onAssigned: ({ partitions, memberEpoch }: AssignmentChange) => {
    for (const { partition } of partitions) {
      epochs.set(partition, memberEpoch);
      tell('assigned', partition, memberEpoch);
    }
  },
  onLost: ({ partitions }: AssignmentChange) => {
    for (const { partition } of partitions) tell('lost', partition);
  },
});
const epochs = new Map<number, number>();
let isLeaving = false;

async function work(): Promise<void> {
  await consumer.run({
    handler: ({ partition, offset, key, value }) => {
      const record = [partition, offset, String(key), Number(value), epochs.get(partition) ?? -1];
      tell('got', ...record);
      tell('processed', ...record);
    },
  });
}

/** Shows for how long nothing can be committed. */
async function commitOften(): Promise<void> {
  while (!isLeaving) {
    await consumer.commit().then(
      () => tell('committed'),
      (error: unknown) => tell('uncommitted', error instanceof Error ? error.name : 'unknown'),
    );
    await pause(COMMIT_EVERY_MS);
  }
}

tell('ready');
for await (const line of createInterface({ input: process.stdin })) {
  if (line === 'join') {
    tell('joins');
    void work();
    void commitOften();
  }
  if (line !== 'leave') continue;
  isLeaving = true;
  await consumer.close();
  tell('left');
  break;
}
await relevo.close();
process.exit(0);
