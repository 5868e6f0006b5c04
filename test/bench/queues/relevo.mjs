/** Relevo's SDK. Argument: the brokers. */
import { Relevo } from '@relevo/client';
import { serveLoad } from './load.mjs';

const relevo = await Relevo.connect({ brokers: process.argv[2].split(',') });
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
