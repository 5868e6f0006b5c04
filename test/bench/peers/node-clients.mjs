/**
 * The same loads for each client of Node.js, with acks=all and its defaults otherwise. Arguments: the folder where it is
 * installed, its name, and the brokers. A driver has `send(topic, keys)`, and `read(topic, isLast)`, which joins a new group
 * and calls `isLast` with each value.
 */
import { randomBytes, randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { serve } from '../../interop/programs/lines.mjs';

const [folder, name, servers] = process.argv.slice(2);
const brokers = servers.split(',');
const value = randomBytes(1024);
const KEYS = Array.from({ length: 1000 }, (_, at) => Buffer.from(`key-${at}`));
/** Closing a consumer waits for its last fetch. */
const FETCH_WAIT_MS = 200;

const DRIVERS = {
  async '@relevo/client'({ Relevo }) {
    const relevo = await Relevo.connect({ bootstrap: brokers, logLevel: 'warn' });
    const producer = relevo.producer();
    return {
      send: (topic, keys) => producer.send(keys.map((key) => ({ topic, key, value }))),
      async read(topic, isLast) {
        const options = { group: randomUUID(), topics: [topic], from: 'earliest' };
        for await (const record of relevo.consumer(options)) if (isLast(record.value)) break;
      },
    };
  },

  async kafkajs({ default: { Kafka, logLevel } }) {
    const kafka = new Kafka({ brokers, logLevel: logLevel.NOTHING });
    const producer = kafka.producer();
    await producer.connect();
    return {
      send: (topic, keys) =>
        producer.send({ topic, messages: keys.map((key) => ({ key, value })) }),
      async read(topic, isLast) {
        const consumer = kafka.consumer({ groupId: randomUUID(), maxWaitTimeInMs: FETCH_WAIT_MS });
        await consumer.subscribe({ topic, fromBeginning: true });
        await new Promise((done, fail) => {
          consumer
            .run({ eachMessage: async ({ message }) => isLast(message.value) && done() })
            .catch(fail);
        });
        await consumer.disconnect();
      },
    };
  },

  '@platformatic/kafka'({ Consumer, Producer }) {
    const common = { clientId: 'bench', bootstrapBrokers: brokers };
    const producer = new Producer({ ...common, acks: -1 });
    return {
      send: (topic, keys) =>
        producer.send({ messages: keys.map((key) => ({ topic, key, value })) }),
      async read(topic, isLast) {
        const consumer = new Consumer({
          ...common,
          groupId: randomUUID(),
          maxWaitTime: FETCH_WAIT_MS,
        });
        const stream = await consumer.consume({ topics: [topic], mode: 'earliest' });
        for await (const message of stream) if (isLast(message.value)) break;
        await consumer.close(true);
      },
    };
  },

  async 'node-rdkafka'({ default: { HighLevelProducer, KafkaConsumer } }) {
    const ask = (client, method, ...args) => promisify(client[method]).call(client, ...args);
    const common = { 'bootstrap.servers': servers };
    const producer = new HighLevelProducer(common);
    await ask(producer, 'connect', {});
    const produce = promisify(producer.produce).bind(producer);
    return {
      send: (topic, keys) =>
        Promise.all(keys.map((key) => produce(topic, null, value, key, Date.now()))),
      async read(topic, isLast) {
        // With its default, it stops fetching for a second whenever its queue is full.
        const options = { ...common, 'group.id': randomUUID(), 'fetch.queue.backoff.ms': 10 };
        const consumer = new KafkaConsumer(options, { 'auto.offset.reset': 'earliest' });
        await ask(consumer, 'connect', {});
        consumer.subscribe([topic]);
        for (let isDone = false; !isDone;)
          isDone = (await ask(consumer, 'consume', 1000)).some((message) => isLast(message.value));
        await ask(consumer, 'disconnect');
      },
    };
  },
};

const library = pathToFileURL(createRequire(`${folder}/`).resolve(name));
const driver = await DRIVERS[name](await import(library.href));
const rateSince = (startMs, records) => ({
  recordsPerS: (1000 * records) / (performance.now() - startMs),
});

await serve({
  /** Ends after `records`, or after `ms`. */
  async send({ topic, callers, perCall, records = Infinity, ms = Infinity }) {
    const startMs = performance.now();
    let sent = 0;
    const call = async () => {
      while (sent < records && performance.now() - startMs < ms) {
        const at = sent % KEYS.length;
        sent += perCall;
        await driver.send(topic, KEYS.slice(at, at + perCall));
      }
    };
    await Promise.all(Array.from({ length: callers }, call));
    return rateSince(startMs, sent);
  },

  /** Joining and leaving the group do not count. `keptObjects` stand for an application's heap. */
  async read({ topic, records, keptObjects = 0 }) {
    globalThis.kept = Array.from({ length: keptObjects }, (_, id) => ({ id, name: `order-${id}` }));
    let [count, startMs, rate] = [0, 0, undefined];
    await driver.read(topic, ({ length }) => {
      if (length !== value.length) throw new Error(`record ${count} has ${length} bytes`);
      startMs ||= performance.now();
      if (++count === records) rate = rateSince(startMs, records);
      return count >= records;
    });
    return rate;
  },
});
