/** Reads `orders` as a member of a classic group, until its input has something. */
import { createRequire } from 'node:module';

const [folder, bootstrap, groupId, clientId] = process.argv.slice(2);
const { Kafka, logLevel } = createRequire(`${folder}/`)('kafkajs');

const kafka = new Kafka({ clientId, brokers: [bootstrap], logLevel: logLevel.ERROR });
const consumer = kafka.consumer({
  groupId,
  sessionTimeout: 6000,
  heartbeatInterval: 2000,
  rebalanceTimeout: 10_000,
  maxWaitTimeInMs: 500,
});
process.stdin.once('data', () => {
  void consumer.disconnect().then(() => process.exit(0));
});
await consumer.connect();
await consumer.subscribe({ topic: 'orders' });
await consumer.run({ autoCommitInterval: 3000, eachMessage: async () => undefined });
