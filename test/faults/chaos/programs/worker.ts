/**
 * A worker with the SDK. Arguments: brokers, topic, group, ms per job, events file. `../deliveries.ts` describes the jobs and
 * the events.
 */
import { openSync, writeSync } from 'node:fs';
import { Relevo } from '@relevo/client';
import type { RelevoError } from '@relevo/client';
import { pause } from '../../../lib/wait.ts';
import { clockMs } from '../group-events.ts';

const [, , bootstrap = '', topic = '', group = '', workMs, file = ''] = process.argv;

const events = openSync(file, 'a');
const numbers = new WeakMap<object, number>();
let deliveries = 0;

function answered(job: object, error?: RelevoError): void {
  if (error?.outcomeUnknown === true) return;
  writeSync(events, `${error === undefined ? 'confirmed' : 'refused'} ${numbers.get(job)}\n`);
}

const relevo = await Relevo.connect({ bootstrap, logLevel: 'warn' });
console.log('ready');
await relevo.queue({ group, topics: [topic] }).run({
  handler: async (job) => {
    const startMs = clockMs();
    const [id, failures, ending] = String(job.value).split(' ');
    await pause(Number(workMs));
    const action = job.attempt <= Number(failures) ? 'release' : ending;
    numbers.set(job, deliveries++);
    writeSync(events, `${action} ${id} ${job.attempt} ${startMs} ${clockMs()}\n`);
    if (action === 'accept') return;
    const sent = action === 'release' ? job.release({ error: 'failed' }) : job.reject('invalid');
    sent.then(
      () => answered(job),
      (error: RelevoError) => answered(job, error),
    );
    // Otherwise the return would count as an accept, whose refusal is reported too.
    job.signal.throwIfAborted();
  },
  onAccepted: answered,
});
