import { join } from 'node:path';
import { z } from 'zod';
import { counting, inCalls, orderSchema } from '../orders.mjs';

export async function connect({ root, bootstrap }) {
  const { Relevo, defineTopic } = await import(join(root, 'packages/client/dist/index.js'));
  const relevo = await Relevo.connect({ bootstrap, logLevel: 'error' });
  const { admin } = relevo;
  const producer = relevo.producer();
  const typed = (topic) => defineTopic(topic, { value: orderSchema(z) });
  const plain = (topic, orders) => orders.map(({ key, text }) => ({ topic, key, value: text }));
  const read = (options, count) =>
    counting(relevo.consumer({ from: 'earliest', ...options }), count);
  return {
    write: ({ topic, orders, perCall }) =>
      inCalls(orders, perCall, (some) => producer.send(plain(topic, some))),
    read: ({ topic, count }) => read({ topics: [topic] }, count),
    groups: ({ topic, group, count }) => read({ topics: [topic], group }, count),
    async jobs({ topic, group, count }) {
      const queue = relevo.queue({ group, topics: [topic] });
      let done = 0;
      await new Promise((resolve, reject) => {
        const handler = () => ++done === count && resolve();
        queue.run({ concurrency: 100, handler }).catch(reject);
      });
      await queue.close();
      return done;
    },
    transactions: ({ topic, orders, perCall }) =>
      inCalls(orders, perCall, (some) => producer.transaction((tx) => tx.send(plain(topic, some)))),
    typedWrite({ topic: name, orders, perCall }) {
      const topic = typed(name);
      const send = (some) =>
        producer.send(some.map(({ key, order }) => ({ topic, key, value: order })));
      return inCalls(orders, perCall, send);
    },
    typedRead: ({ topic, count }) => read({ topics: [typed(topic)] }, count),
    redrive: async ({ group }) => (await admin.queues.redrive(group)).redriven,
    listTopics: ({ orders }) => inCalls(orders, 1, () => admin.listTopics()),
    listGroups: ({ orders }) => inCalls(orders, 1, () => admin.listGroups()),
    listQueues: ({ orders }) => inCalls(orders, 1, () => admin.queues.list()),
  };
}
