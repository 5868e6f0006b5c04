/** @platformatic/kafka. Arguments: the folder where it is installed, and the brokers. */
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { pathToFileURL } from 'node:url';
import { Inbox, bytesOf, serve, textOf } from './lines.mjs';

const [folder, servers] = process.argv.slice(2);
const library = createRequire(`${folder}/`).resolve('@platformatic/kafka');
const { Admin, ConfigResourceTypes, Consumer, IncrementalAlterConfigOperationTypes, Producer } =
  await import(pathToFileURL(library).href);

const common = { clientId: 'interop', bootstrapBrokers: servers.split(',') };
// By default it gives up after 3 s without a leader, and ends its stream. A busy machine can need longer.
const patient = { ...common, retries: 30 };
const admin = new Admin(common);
const producers = new Map();

const recordOf = ({ partition, offset, timestamp, key, value, headers }) => ({
  partition,
  offset: Number(offset),
  timestamp: Number(timestamp),
  key: textOf(key),
  value: textOf(value),
  headers: [...headers].map(([name, header]) => [textOf(name), textOf(header)]),
});

async function produce({ topic, records, compression = 'none', idempotent = false }) {
  const producer =
    producers.get(idempotent) ?? new Producer({ ...(idempotent ? patient : common), idempotent });
  producers.set(idempotent, producer);
  const messages = records.map(({ partition, key, value, headers = [], timestamp }) => ({
    topic,
    partition,
    value: bytesOf(value),
    ...(key !== null && { key: bytesOf(key) }),
    headers: new Map(headers.map(([name, header]) => [bytesOf(name), bytesOf(header)])),
    ...(timestamp !== undefined && { timestamp: BigInt(timestamp) }),
  }));
  // By default it only waits for the leader. It ignores `acks` in the options of the producer.
  const { offsets } = await producer.send({ messages, compression, acks: -1 });
  const next = new Map(offsets.map((each) => [each.partition, Number(each.offset)]));
  return records.map(({ partition }) => {
    const offset = next.get(partition);
    next.set(partition, offset + 1);
    return offset;
  });
}

/** By default a new producer claims id 0 and epoch 0. It is then fenced if its transactional id was used before (KIP-360). */
const NO_PRODUCER = { producerId: -1n, producerEpoch: -1 };
const transactions = new Map();
async function begin(id) {
  const producer =
    producers.get(id) ??
    new Producer({ ...common, idempotent: true, transactionalId: id, ...NO_PRODUCER });
  producers.set(id, producer);
  transactions.set(id, await producer.beginTransaction());
  return transactions.get(id);
}

async function beginTransaction({ id, topic, records }) {
  const messages = records.map(({ partition, value }) => ({
    topic,
    partition,
    value: bytesOf(value),
  }));
  await (await begin(id)).send({ messages, acks: -1 });
}

const endTransaction = ({ id, commits }) =>
  commits ? transactions.get(id).commit() : transactions.get(id).abort();

async function consumeInTransaction({ id, group, topic, commits }) {
  const consumer = new Consumer({ ...common, groupId: group, autocommit: false, maxWaitTime: 200 });
  const stream = await consumer.consume({
    topics: [topic],
    mode: 'committed',
    fallbackMode: 'earliest',
  });
  const [message] = await once(stream, 'data');
  const transaction = await begin(id);
  await transaction.addConsumer(consumer);
  await transaction.addOffset(message);
  await endTransaction({ id, commits });
  await consumer.close(true);
  return Number(message.offset);
}

let readers = 0;
async function read({ topic, partition, offset, count }) {
  const consumer = new Consumer({ ...common, groupId: `reader-${process.pid}-${readers++}` });
  const { partitions } = (await admin.metadata({ topics: [topic] })).topics.get(topic);
  const offsets = partitions.map((_, at) => ({
    topic,
    partition: at,
    offset: BigInt(at === partition ? offset : 0),
  }));
  const from = { topics: [topic], mode: 'manual', offsets, autocommit: false, maxWaitTime: 200 };
  const records = [];
  for await (const message of await consumer.consume(from)) {
    if (message.partition === partition) records.push(recordOf(message));
    if (records.length === count) break;
  }
  await consumer.close(true);
  return records;
}

let member;
async function join({ group, topic, protocol }) {
  const consumer = new Consumer({
    ...patient,
    groupId: group,
    autocommit: false,
    maxWaitTime: 200,
    ...(protocol === 'consumer'
      ? { groupProtocol: 'consumer' }
      : { sessionTimeout: 6000, heartbeatInterval: 500 }),
  });
  const from = { topics: [topic], mode: 'committed', fallbackMode: 'earliest' };
  member = { consumer, inbox: new Inbox(), topic, commits: [] };
  const stream = await consumer.consume(from);
  void (async () => {
    for await (const message of stream) {
      // Several records are on their way at the same time.
      void member.inbox
        .put([recordOf(message)])
        .then(() => member.commits.push(message.commit().catch(console.error)));
    }
  })().catch(console.error);
}

const resource = (topic) => ({ resourceType: ConfigResourceTypes.TOPIC, resourceName: topic });

void serve({
  produce,
  beginTransaction,
  endTransaction,
  consumeInTransaction,
  read,
  join,
  poll: async ({ ms }) => {
    const records = await member.inbox.take(ms);
    const mine = (member.consumer.assignments ?? []).find(({ topic }) => topic === member.topic);
    return { records, partitions: mine?.partitions ?? [] };
  },
  leave: async () => {
    member.inbox.close();
    // The last commits begin in the next turn, and closing would drop them.
    await new Promise(setImmediate);
    await Promise.all(member.commits);
    await member.consumer.close(true);
  },
  offsetAt: async ({ topic, partition, timestamp }) => {
    const partitions = [{ partitionIndex: partition, timestamp: BigInt(timestamp) }];
    const [found] = await admin.listOffsets({ topics: [{ name: topic, partitions }] });
    return Number(found.partitions[0].offset);
  },
  createTopic: async ({ topic, partitions, replicas, config = {} }) => {
    const configs = Object.entries(config).map(([name, value]) => ({ name, value }));
    await admin.createTopics({ topics: [topic], partitions, replicas, configs });
  },
  describeTopic: async ({ topic }) => {
    const { topics } = await admin.metadata({ topics: [topic], forceUpdate: true });
    return topics.get(topic).partitions.map(({ leader, replicas }, partition) => ({
      partition,
      leader,
      replicas,
    }));
  },
  topics: () => admin.listTopics(),
  addPartitions: ({ topic, partitions }) =>
    admin.createPartitions({ topics: [{ name: topic, count: partitions, assignments: [] }] }),
  setConfig: ({ topic, config }) => {
    const configs = Object.entries(config).map(([name, value]) => ({
      name,
      value,
      configOperation: IncrementalAlterConfigOperationTypes.SET,
    }));
    return admin.incrementalAlterConfigs({ resources: [{ ...resource(topic), configs }] });
  },
  getConfig: async ({ topic }) => {
    const [found] = await admin.describeConfigs({ resources: [resource(topic)] });
    return Object.fromEntries(found.configs.map(({ name, value }) => [name, value]));
  },
  deleteRecords: async ({ topic, partition, offset }) => {
    const partitions = [{ partition, offset: BigInt(offset) }];
    await admin.deleteRecords({ topics: [{ name: topic, partitions }] });
  },
  deleteTopic: ({ topic }) => admin.deleteTopics({ topics: [topic] }),
  groups: async () => [...(await admin.listGroups({ types: ['classic', 'consumer'] })).keys()],
  describeGroup: async ({ group }) => {
    const found = (await admin.describeGroups({ groups: [group] })).get(group);
    const state = found.state[0] + found.state.slice(1).toLowerCase();
    return { state, members: found.members.size };
  },
  committed: async ({ group, topic }) => {
    const [found] = await admin.listConsumerGroupOffsets({ groups: [group] });
    const { partitions } = found.topics.find(({ name }) => name === topic);
    return Object.fromEntries(
      partitions.map((each) => [each.partitionIndex, Number(each.committedOffset)]),
    );
  },
  deleteGroup: ({ group }) => admin.deleteGroups({ groups: [group] }),
});
