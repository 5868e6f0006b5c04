/** With @platformatic/kafka, apart from jobs. */
import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import { counting, inCalls } from '../orders.mjs';
import { acceptJobs } from './share-consumer.mjs';

export async function connect({ kafkaClient, kafka }) {
  const library = createRequire(`${kafkaClient}/`).resolve('@platformatic/kafka');
  const { Admin, Consumer, Producer } = await import(library);
  const common = { clientId: 'bench', bootstrapBrokers: kafka };
  const producer = new Producer({ ...common, idempotent: true });
  const newId = { transactionalId: randomUUID(), producerId: -1n, producerEpoch: -1 };
  const transactional = new Producer({ ...common, idempotent: true, ...newId });
  const admin = new Admin(common);
  const request = (topic, orders) => ({
    acks: -1,
    messages: orders.map(({ key, text }) => ({
      topic,
      key: Buffer.from(key),
      value: Buffer.from(text),
    })),
  });
  const read =
    (autocommit) =>
    async ({ topic, group, count }) => {
      const consumer = new Consumer({ ...common, groupId: group, autocommit, maxWaitTime: 200 });
      const seen = await counting(
        await consumer.consume({ topics: [topic], mode: 'earliest' }),
        count,
      );
      await consumer.close(true);
      return seen;
    };
  return {
    write: ({ topic, orders, perCall }) =>
      inCalls(orders, perCall, (some) => producer.send(request(topic, some))),
    read: read(false),
    groups: read(true),
    jobs: (load) => acceptJobs(kafka[0], load),
    transactions: ({ topic, orders, perCall }) =>
      inCalls(orders, perCall, async (some) => {
        const transaction = await transactional.beginTransaction();
        await transaction.send(request(topic, some));
        await transaction.commit();
      }),
    listTopics: ({ orders }) => inCalls(orders, 1, () => admin.listTopics()),
    listGroups: ({ orders }) => inCalls(orders, 1, () => admin.listGroups()),
  };
}
