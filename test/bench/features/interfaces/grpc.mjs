/** As the guide does it: proto-loader, and one broker for all partitions. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { credentials, loadPackageDefinition } from '@grpc/grpc-js';
import { load } from '@grpc/proto-loader';
import { counting, inCalls } from '../orders.mjs';

export async function connect({ root, bootstrap }) {
  const files = readdirSync(join(root, 'proto/relevo/client/v1')).map(
    (file) => `relevo/client/v1/${file}`,
  );
  const options = { includeDirs: [join(root, 'proto')], longs: Number, defaults: true };
  const { v1 } = loadPackageDefinition(await load(files, options)).relevo.client;
  const limits = { 'grpc.max_receive_message_length': -1 };
  const client = (name) => new v1[name](bootstrap[0], credentials.createInsecure(), limits);
  const unary = (service, method) => promisify(service[method]).bind(service);
  const [fetch, groups, queues] = ['Fetch', 'GroupAdmin', 'Queues'].map(client);
  const send = unary(client('Produce'), 'send');
  const listing = (service, method) => {
    const list = unary(client(service), method);
    return ({ orders }) => inCalls(orders, 1, () => list({}));
  };
  /** Answers each message, and ends its side after `count` units. */
  async function converse(call, first, count, answer) {
    let seen = 0;
    call.write(first);
    for await (const message of call) {
      if (seen >= count) continue;
      seen += answer(message);
      if (seen >= count) call.end();
    }
    return seen;
  }
  return {
    write: ({ topic, orders, perCall }) =>
      inCalls(orders, perCall, (some) => {
        const records = some.map(({ key, text }) => ({
          key: Buffer.from(key),
          value: Buffer.from(text),
        }));
        return send({ topic, records });
      }),
    read: ({ topic }) =>
      counting(
        fetch.consume({ topic, earliest: true, stopAtEnd: true }),
        Infinity,
        ({ records }) => records.length,
      ),
    groups({ topic, group, count }) {
      const call = groups.consume();
      const subscribe = { group, subscription: { topics: [topic] }, start: 'earliest' };
      return converse(call, { subscribe }, count, ({ delivery, records }) => {
        call.write({ processed: delivery });
        return records.length;
      });
    },
    jobs({ topic, group, count }) {
      const call = queues.work();
      const first = { subscribe: { group, topics: [topic] }, credit: 100 };
      return converse(call, first, count, ({ jobs }) => {
        const acknowledgements = jobs.map(({ id }) => ({ id, accept: {} }));
        if (jobs.length > 0) call.write({ credit: jobs.length, acknowledgements });
        return jobs.length;
      });
    },
    listTopics: listing('Metadata', 'getMetadata'),
    listGroups: listing('GroupAdmin', 'listGroups'),
    listQueues: listing('QueueAdmin', 'listQueues'),
  };
}
