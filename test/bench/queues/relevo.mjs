/** Relevo's SDK. Arguments: the workspace that has the SDK, and the brokers. */
import { createRequire } from 'node:module';
import { pathToFileURL } from 'node:url';
import { serveLoad } from './load.mjs';

const [root, brokers] = process.argv.slice(2);
const { Relevo } = await import(
  pathToFileURL(createRequire(`${root}/`).resolve('@relevo/client')).href
);
const relevo = await Relevo.connect({ brokers: brokers.split(',') });
const producer = relevo.producer();

await serveLoad({
  create: (topic) => relevo.admin.createTopic({ topic, partitions: 1 }),
  add: (topic, value) => producer.send({ topic, value }),
  work(topic, concurrency, onDone) {
    const queue = relevo.queue({ group: topic, topics: [topic], concurrency });
    const onAccepted = (job, error) => error ?? onDone(Buffer.from(job.value).toString());
    const running = queue.run(() => undefined, { onAccepted });
    return () => Promise.all([queue.close(), running]);
  },
});
