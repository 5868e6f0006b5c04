/** A work queue of NATS JetStream. Arguments: the folder where its client is installed, and the servers. */
import { createRequire } from 'node:module';
import { setTimeout } from 'node:timers/promises';
import { serveLoad } from './load.mjs';

const [folder, list] = process.argv.slice(2);
const servers = list.split(',');
const connection = await createRequire(`${folder}/`)('nats').connect({ servers });
const streams = connection.jetstream();

/** JetStream refuses calls until it has elected its leaders. */
async function whenReady(call) {
  for (let attempt = 1; ; attempt++) {
    try {
      return await call();
    } catch (error) {
      if (attempt === 30) throw error;
      await setTimeout(1000);
    }
  }
}

const manager = await whenReady(() => connection.jetstreamManager());

await serveLoad({
  async create(name) {
    const stream = { name, subjects: [name], retention: 'workqueue', num_replicas: servers.length };
    await whenReady(() => manager.streams.add(stream));
  },
  add: (name, text) => streams.publish(name, text),
  async work(name, _, onDone) {
    await whenReady(() =>
      manager.consumers.add(name, { durable_name: name, ack_policy: 'explicit' }),
    );
    const consumer = await streams.consumers.get(name, name);
    const messages = await consumer.consume({
      // As many as Relevo's SDK fetches ahead.
      max_messages: 500,
      callback: (message) =>
        void message.ackAck({ timeout: 30_000 }).then(() => onDone(message.string())),
    });
    return () => messages.close();
  },
});
