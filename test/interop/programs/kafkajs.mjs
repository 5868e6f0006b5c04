/** KafkaJS. Arguments: the folder where it is installed, and the brokers. */
import { createRequire } from 'node:module';
import lz4 from 'lz4-napi';
import zstd from '@mongodb-js/zstd';
import { Inbox, LOGIN, bytesOf, serve, textOf } from './lines.mjs';

const [folder, servers] = process.argv.slice(2);
const require = createRequire(`${folder}/`);
const { Kafka, CompressionTypes, CompressionCodecs, ConfigResourceTypes } = require('kafkajs');

const TYPES = {
  none: CompressionTypes.None,
  gzip: CompressionTypes.GZIP,
  snappy: CompressionTypes.Snappy,
  lz4: CompressionTypes.LZ4,
  zstd: CompressionTypes.ZSTD,
};
// KafkaJS itself has only gzip.
CompressionCodecs[TYPES.snappy] = require('kafkajs-snappy');
CompressionCodecs[TYPES.lz4] = () => ({
  compress: ({ buffer }) => lz4.compressFrame(buffer),
  decompress: (bytes) => lz4.decompressFrame(bytes),
});
CompressionCodecs[TYPES.zstd] = () => ({
  compress: ({ buffer }) => zstd.compress(buffer),
  decompress: (bytes) => zstd.decompress(bytes),
});
process.env.KAFKAJS_NO_PARTITIONER_WARNING = '1';

const { mechanism, username, password, token, ca, cert, key: privateKey } = LOGIN;
const oauthBearerProvider = () => Promise.resolve({ value: token });
const kafka = new Kafka({
  // By default, a handshake of TLS may only take a second.
  ...(ca && { ssl: { ca, cert, key: privateKey }, connectionTimeout: 10_000 }),
  ...(ca && !cert && { sasl: { mechanism, username, password, oauthBearerProvider } }),
  clientId: LOGIN.clientId ?? 'interop',
  brokers: servers.split(','),
  logCreator: () => (entry) => console.error(JSON.stringify(entry)),
});
const once = (make) => {
  let made;
  return () => (made ??= make());
};
const admin = once(async () => {
  const connected = kafka.admin();
  await connected.connect();
  return connected;
});
const producers = new Map();
async function producerOf(idempotent) {
  const producer = producers.get(idempotent) ?? kafka.producer({ idempotent });
  if (!producers.has(idempotent)) await producer.connect();
  producers.set(idempotent, producer);
  return producer;
}

const recordOf = (partition, { offset, timestamp, key, value, headers = {} }) => ({
  partition,
  offset: Number(offset),
  timestamp: Number(timestamp),
  key: textOf(key),
  value: textOf(value),
  headers: Object.entries(headers).map(([name, header]) => [name, textOf(header)]),
});

/**
 * If a leader moves during a send for several partitions, KafkaJS can lose a part of it and report success (its issue
 * 1303). So each partition has its own send.
 */
async function produce({ topic, records, compression = 'none', idempotent = false }) {
  const producer = await producerOf(idempotent);
  const offsets = [];
  const send = async (partition) => {
    const its = [...records.entries()].filter(([, record]) => record.partition === partition);
    const messages = its.map(([, { key, value, headers = [], timestamp }]) => ({
      partition,
      key: bytesOf(key),
      value: bytesOf(value),
      headers: Object.fromEntries(headers.map(([name, header]) => [name, bytesOf(header)])),
      ...(timestamp !== undefined && { timestamp: String(timestamp) }),
    }));
    const [sent] = await producer.send({ topic, compression: TYPES[compression], messages });
    for (const [at, [place]] of its.entries()) offsets[place] = Number(sent.baseOffset) + at;
  };
  await Promise.all([...new Set(records.map(({ partition }) => partition))].map(send));
  return offsets;
}

const transactions = new Map();
async function beginTransaction({ id, topic, records }) {
  if (!producers.has(id)) {
    producers.set(id, kafka.producer({ transactionalId: id, idempotent: true }));
    await producers.get(id).connect();
  }
  const transaction = await producers.get(id).transaction();
  transactions.set(id, transaction);
  for (const record of records) await transaction.send({ topic, messages: [record] });
}

async function sendTogether({ id, topic, records }) {
  const sender = transactions.get(id) ?? (await producerOf(true));
  await sender.send({ topic, messages: records });
}

const endTransaction = ({ id, commits }) =>
  commits ? transactions.get(id).commit() : transactions.get(id).abort();

async function consumeInTransaction({ id, group, topic, commits }) {
  const consumer = kafka.consumer({ groupId: group, maxWaitTimeInMs: 200 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  const offset = await new Promise((done, fail) => {
    const eachMessage = async ({ message }) => done(Number(message.offset));
    consumer.run({ autoCommit: false, eachMessage }).catch(fail);
  });
  await beginTransaction({ id, topic, records: [] });
  const topics = [{ topic, partitions: [{ partition: 0, offset: String(offset + 1) }] }];
  await transactions.get(id).sendOffsets({ consumerGroupId: group, topics });
  await endTransaction({ id, commits });
  await consumer.disconnect();
  return offset;
}

let readers = 0;
/** Without a group, KafkaJS does not read. */
async function read({ topic, partition, offset, count }) {
  const groupId = `reader-${process.pid}-${readers++}`;
  const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 200 });
  const records = [];
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await new Promise((done, fail) => {
    const eachMessage = async ({ partition: from, message }) => {
      if (from !== partition || Number(message.offset) < offset || records.length === count) return;
      records.push(recordOf(partition, message));
      if (records.length === count) done();
    };
    consumer.on('consumer.crash', ({ payload }) => {
      if (!payload.restart) fail(payload.error);
    });
    consumer.run({ autoCommit: false, eachMessage }).then(() => {
      if (offset > 0) consumer.seek({ topic, partition, offset: String(offset) });
    }, fail);
  });
  await consumer.disconnect();
  return records;
}

let member;
async function join({ group, topic }) {
  const settings = { groupId: group, sessionTimeout: 6000, heartbeatInterval: 500 };
  const consumer = kafka.consumer({ ...settings, maxWaitTimeInMs: 200 });
  member = { consumer, inbox: new Inbox(), partitions: [] };
  const { inbox } = member;
  consumer.on('consumer.group_join', ({ payload }) => {
    member.partitions = payload.memberAssignment[topic] ?? [];
  });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    eachBatch: ({ batch }) =>
      inbox.put(batch.messages.map((message) => recordOf(batch.partition, message))),
  });
}

async function leave() {
  member.inbox.close();
  await member.consumer.disconnect();
}

const topicResource = (name) => ({ type: ConfigResourceTypes.TOPIC, name });

void serve({
  produce,
  sendTogether,
  beginTransaction,
  endTransaction,
  consumeInTransaction,
  read,
  join,
  poll: async ({ ms }) => {
    const records = await member.inbox.take(ms);
    return { records, partitions: member.partitions };
  },
  leave,
  offsetAt: async ({ topic, partition, timestamp }) => {
    const found = await (await admin()).fetchTopicOffsetsByTimestamp(topic, timestamp);
    return Number(found.find((each) => each.partition === partition).offset);
  },
  createTopic: async ({ topic, partitions, replicas, config = {} }) => {
    const configEntries = Object.entries(config).map(([name, value]) => ({ name, value }));
    const made = {
      topic,
      configEntries,
      numPartitions: partitions,
      replicationFactor: replicas,
    };
    await (await admin()).createTopics({ topics: [made] });
  },
  describeTopic: async ({ topic }) => {
    const { topics } = await (await admin()).fetchTopicMetadata({ topics: [topic] });
    return topics[0].partitions
      .map(({ partitionId, leader, replicas }) => ({ partition: partitionId, leader, replicas }))
      .toSorted((a, b) => a.partition - b.partition);
  },
  topics: async () => (await admin()).listTopics(),
  addPartitions: async ({ topic, partitions }) => {
    await (await admin()).createPartitions({ topicPartitions: [{ topic, count: partitions }] });
  },
  setConfig: async ({ topic, config }) => {
    const configEntries = Object.entries(config).map(([name, value]) => ({ name, value }));
    const resources = [{ ...topicResource(topic), configEntries }];
    await (await admin()).alterConfigs({ validateOnly: false, resources });
  },
  getConfig: async ({ topic }) => {
    const asked = { includeSynonyms: false, resources: [topicResource(topic)] };
    const { resources } = await (await admin()).describeConfigs(asked);
    return Object.fromEntries(
      resources[0].configEntries.map(({ configName, configValue }) => [configName, configValue]),
    );
  },
  deleteRecords: async ({ topic, partition, offset }) => {
    // It looks for the leader among the topics that it knows. From then on it asks for the topic each time, also when it
    // is deleted, so this client is not used again.
    const client = kafka.admin();
    await client.connect();
    await client.fetchTopicOffsets(topic);
    await client.deleteTopicRecords({
      topic,
      partitions: [{ partition, offset: String(offset) }],
    });
    await client.disconnect();
  },
  deleteTopic: async ({ topic }) => {
    await (await admin()).deleteTopics({ topics: [topic] });
    // Producers ask for all topics that they have written to, also for those that are gone.
    for (const producer of producers.values()) await producer.disconnect();
    producers.clear();
  },
  groups: async () => (await (await admin()).listGroups()).groups.map(({ groupId }) => groupId),
  describeGroup: async ({ group }) => {
    const { groups } = await (await admin()).describeGroups([group]);
    return { state: groups[0].state, members: groups[0].members.length };
  },
  committed: async ({ group, topic }) => {
    const [found] = await (await admin()).fetchOffsets({ groupId: group, topics: [topic] });
    return Object.fromEntries(
      found.partitions.map(({ partition, offset }) => [partition, Number(offset)]),
    );
  },
  deleteGroup: async ({ group }) => {
    await (await admin()).deleteGroups([group]);
  },
});
