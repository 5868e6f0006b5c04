/**
 * Copies the topic KIND to KIND-out, and blocks its event loop for as many ms as each value says. It prints
 * each call of its handler, and each warning of the SDK. Arguments: brokers, KIND.
 */
import { writeSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { Relevo } from '@relevo/client';

const [, , bootstrap, kind, stateDir] = process.argv;
const say = (line) => writeSync(1, `${line}\n`);
const warn = (...parts) => say(`warning ${JSON.stringify(parts)}`);
const logger = { debug: () => {}, info: () => {}, warn, error: warn };
const relevo = await Relevo.connect({ bootstrap, logger });
const producer = relevo.producer();
const input = { group: kind, topics: [kind] };
const topic = `${kind}-out`;

function work(value) {
  say(`handled ${value}`);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Number(value));
  return value;
}

const handler = async ({ value }) => {
  await producer.send({ topic, value: work(value) });
};

const transform = (by) =>
  relevo
    .processor({ ...input, from: 'earliest' })
    .run({ by, handler: ({ value }, { send }) => send({ topic, value: work(value) }) });

const programs = {
  group: () => relevo.consumer({ ...input, from: 'earliest' }).run({ handler }),
  queue: () =>
    relevo.queue({ ...input, lockMs: 300_000 }).run({
      handler: ({ value }) => void work(value),
      onAccepted: ({ value }, error) => void (error ?? producer.send({ topic, value })),
    }),
  processor: () => transform('partition'),
  'parallel-processor': () => transform('key'),
  stream: async () => {
    const { streams } = await import('@relevo/streams');
    const app = streams({ id: kind, stateDir });
    app.stream(kind).map(work).to(topic);
    await app.run(relevo);
  },
  /** Like a serverless function, it sends one record for each line of its input. */
  function: async () => {
    for await (const value of createInterface({ input: process.stdin })) {
      const { offset } = await producer.send({ topic, value });
      say(`sent ${offset}`);
    }
  },
};
await programs[kind]();
