/**
 * The clients of load.mjs. Each has `create(topic, settings)`, `delete(topic)`, `send(topic, value)`, which resolves
 * when the record is acknowledged, and `read(topic, onValue)`, which starts a new group and returns a function that stops it.
 */
import { createRequire } from 'node:module';
import { setTimeout as pause } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';

const KEYS = Array.from('abcdefghi', (key) => Buffer.from(key));
/** NATS's consumer fetches this many messages ahead, and acknowledges them together, as a group commits now and then. */
const NATS_WINDOW = 2000;
const NATS_ATTEMPTS_MAX = 30;

export const CLIENTS = { relevo, nats };

let groups = 0;

const importFrom = (folder, name) =>
  import(pathToFileURL(createRequire(`${folder}/`).resolve(name)).href);

async function relevo(folder, bootstrap) {
  const { Relevo } = await importFrom(folder, '@relevo/client');
  const client = await Relevo.connect({ bootstrap, logLevel: 'error' });
  const producer = client.producer();
  let sent = 0;
  return {
    create: (topic, config) => client.admin.createTopic({ topic, partitions: 3, config }),
    delete: (topic) => client.admin.deleteTopic(topic, { purge: true }),
    send: (topic, value) => producer.send({ topic, key: KEYS[sent++ % KEYS.length], value }),
    read(topic, onValue) {
      const group = `group-${groups++}`;
      const consumer = client.consumer({ group, topics: [topic], from: 'earliest' });
      const running = consumer.run({ handler: ({ value }) => void onValue(value) });
      return () => Promise.all([consumer.close(), running]);
    },
  };
}

async function nats(folder, servers) {
  const { connect } = await importFrom(folder, '@nats-io/transport-node');
  const { AckPolicy, jetstream, jetstreamManager } = await importFrom(folder, '@nats-io/jetstream');
  const connection = await connect({ servers });
  const streams = jetstream(connection, { timeout: 120_000 });
  const manager = await whenElected(() => jetstreamManager(connection));
  return {
    create: (name) =>
      whenElected(() => manager.streams.add({ name, subjects: [name], num_replicas: 3 })),
    delete: (name) => manager.streams.delete(name),
    send: (name, value) => streams.publish(name, value),
    async read(name, onValue) {
      const group = `group-${groups++}`;
      // No limit on what is unacknowledged, and no second delivery within a run.
      const limits = { max_ack_pending: -1, ack_wait: 3600e9 };
      const settings = { durable_name: group, ack_policy: AckPolicy.All, ...limits };
      await whenElected(() => manager.consumers.add(name, settings));
      let count = 0;
      const callback = (message) => {
        onValue(message.data);
        if (++count % NATS_WINDOW === 0) message.ack();
      };
      const consumer = await streams.consumers.get(name, group);
      const messages = await consumer.consume({ max_messages: NATS_WINDOW, callback });
      return () => messages.close().then(() => manager.consumers.delete(name, group));
    },
  };
}

/** JetStream refuses calls until it has elected its leaders. */
async function whenElected(call) {
  for (let attempt = 1; ; attempt++) {
    try {
      return await call();
    } catch (error) {
      if (attempt === NATS_ATTEMPTS_MAX) throw error;
      await pause(1000);
    }
  }
}
