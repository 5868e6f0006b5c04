/** A worker whose jobs take a fixed time, but do not end before it gets a line of input. It prints what happens to each. Arguments: brokers, topic, ms. */
import { once } from 'node:events';
import { writeSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { Relevo } from '@relevo/client';

const [, , bootstrap, topic, ms] = process.argv;
const say = (line) => writeSync(1, `${line}\n`);
const mayEnd = once(process.stdin, 'data');
const relevo = await Relevo.connect({ bootstrap });
await relevo.queue({ group: topic, topics: [topic] }).run({
  concurrency: 80,
  timeoutMs: 180_000,
  by: topic.endsWith('ordered') ? 'key' : 'none',
  handler: async ({ value, signal }) => {
    say(`started ${String(value)}`);
    await setTimeout(Number(ms), undefined, { signal });
    await mayEnd;
    signal.throwIfAborted();
    say(`finished ${String(value)}`);
  },
});
