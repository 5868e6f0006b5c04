/**
 * Uses one broker for all that it must pass on to others, and checks the answers. Each tour has a name, which its
 * topic, groups and ids share. The name decides which broker coordinates them.
 */
import { Client, credentials } from '@grpc/grpc-js';
import type { Method } from '@relevo/base/ports';
import type { Relevo } from '@relevo/client';
import {
  GROUPS_TOPIC,
  SHARE_STATE_TOPIC,
  coordinatorPartitionOfGroup,
} from '@relevo/domain/groups-topic';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import * as groups from '@relevo/rpc/gen/client/groups';
import { QueueAdminService } from '@relevo/rpc/gen/client/queue-admin';
import * as queues from '@relevo/rpc/gen/client/queues';
import {
  TransactionAdminService,
  listTransactionsRequest,
} from '@relevo/rpc/gen/client/transactions';
import { expect, onTestFinished } from 'vitest';
import { JAVA } from '../interop/clients.ts';
import { fromMaven, installed } from '../interop/install.ts';
import { Program } from '../interop/program.ts';
import type { TestCluster } from '../lib/cluster.ts';
import { basicLogin, httpClient, readAll, searchAll } from '../lib/http.ts';
import { PERSISTENT, connectInbox } from '../lib/mqtt-inbox.ts';
import { mqttPorts } from '../lib/mqtt-ports.ts';
import { until } from '../lib/wait.ts';

export const OPERATOR = { user: 'operator', password: 'a long password' };
/** Kafka's clients, and its share consumer. */
export const JAVA_CLIENTS = [
  installed(JAVA.name, JAVA.installation),
  installed("Kafka's share consumer", fromMaven('JavaShares')),
];

const COORDINATORS = [
  GROUPS_TOPIC,
  SHARE_STATE_TOPIC,
  TRANSACTIONS_TOPIC,
  '__relevo_mqtt_sessions',
];
/** One for each partition, so each broker leads one. */
const VALUES = ['a', 'b', 'c'];
const RECORDS = VALUES.map((value, partition) => ({ partition, key: value, value }));

type Clients = Awaited<ReturnType<typeof clientsOf>>;

/** The broker needs a listener `proxy` for `kafka.proxy`, and the coordinators' topics must exist. */
export async function tourBroker(cluster: TestCluster, relevo: Relevo, id: number) {
  const name = await nameCoordinatedByOthers(relevo, id);
  // Each dead letter goes to the next broker.
  const [a, b, c] = [
    [1, 2, 3],
    [2, 3, 1],
    [3, 1, 2],
  ];
  await relevo.admin.createTopic({ topic: name, assignment: [a, b, c] });
  await relevo.admin.createTopic({ topic: `${name}-dead`, assignment: [b, c, a] });
  const clients = await clientsOf(cluster, id);
  for (const stop of [
    devices,
    records,
    group,
    idleQueue,
    queue,
    deadLetters,
    transaction,
    overview,
  ])
    await stop(clients, name);
  await clients.close();
}

async function nameCoordinatedByOthers({ admin }: Relevo, id: number): Promise<string> {
  const topics = await Promise.all(COORDINATORS.map((topic) => admin.describeTopic(topic)));
  const [ofGroups] = topics;
  const isRemote = (key: string, { partitions }: typeof ofGroups): boolean =>
    partitions[coordinatorPartitionOfGroup(key, partitions.length)].leader !== id;
  for (let at = 0; at < 10_000; at++) {
    const name = `tour-${id}-${at}`;
    if (topics.every((topic) => isRemote(name, topic)) && isRemote(`${name}.redrive`, ofGroups))
      return name;
  }
  throw new Error(`broker ${id} coordinates something for each name`);
}

async function clientsOf(cluster: TestCluster, id: number) {
  const { address, httpAddress } = cluster.broker(id);
  // The SDK would choose a broker itself.
  const grpc = new Client(address, credentials.createInsecure());
  const [java, shares] = JAVA_CLIENTS.flatMap((found) =>
    'command' in found ? new Program(found.command, cluster.addressOf(id, 'proxy')) : [],
  );
  const close = () => (grpc.close(), Promise.all([java.kill(), shares.kill()]));
  onTestFinished(async () => {
    await close();
  });
  const api = httpClient([httpAddress], { headers: basicLogin(OPERATOR.user, OPERATOR.password) });
  const ports = mqttPorts(cluster);
  const { paths } = await api.ok('GET /v1/openapi.json');
  /** An old broker lacks some routes. */
  const has = (path: string): boolean => `/v1/${path}` in paths;
  return { api, has, grpc, java, shares, ports, port: ports[id - 1], close };
}

const valuesOf = (all: readonly { value?: unknown }[]): string[] =>
  all
    .map(({ value }) => String(value instanceof Uint8Array ? Buffer.from(value) : value))
    .toSorted();

/** Takes until each value has come, and expects no other. A failed take fails the test. */
async function expectEachOnce(take: () => Promise<readonly { value?: unknown }[]>) {
  const taken = [];
  for (let takes = 0; takes < 100 && taken.length < VALUES.length; takes++)
    taken.push(...(await take()));
  expect(valuesOf(taken)).toEqual(VALUES);
}

const call = <Request, Response>(
  grpc: Client,
  method: Method<Request, Response, 'unary'>,
  request: Request,
) =>
  new Promise<Response>((resolve, reject) => {
    grpc.makeUnaryRequest(
      method.path,
      () => Buffer.from(method.request.encode(request)),
      (bytes) => method.response.decode(bytes),
      request,
      (error, response) => (error === null ? resolve(response) : reject(error)),
    );
  });

function openStream<Request, Response>(grpc: Client, method: Method<Request, Response, 'bidi'>) {
  const stream = grpc.makeBidiStreamRequest(
    method.path,
    (request: Request) => Buffer.from(method.request.encode(request)),
    (bytes) => method.response.decode(bytes),
    { deadline: Date.now() + 60_000 },
  );
  const answers = stream[Symbol.asyncIterator]();
  return {
    send: (request: Request) => stream.write(request),
    next: async (): Promise<Response> => (await answers.next()).value,
    async end() {
      stream.end();
      while (!(await answers.next()).done);
    },
  };
}

async function records({ api, has }: Clients, name: string) {
  const write = () =>
    api.ok(`POST /v1/topics/${name}/records`, { records: RECORDS }, { 'idempotency-key': name });
  await write();
  await write();
  expect(valuesOf(await readAll(api, name))).toEqual(VALUES);
  if (has('topics/{topic}/records/newest'))
    expect(valuesOf((await api.ok(`GET /v1/topics/${name}/records/newest`)).records)).toEqual(
      VALUES,
    );
  for (const filter of [
    { key: 'b' },
    { text: 'B', ignoreCase: true },
    { cel: 'key == "b" || value.n > 1' },
  ])
    expect(valuesOf((await searchAll(api, name, filter)).records)).toEqual(['b']);
  expect((await api.ok(`GET /v1/topics/${name}`)).partitions).toMatchObject(
    VALUES.map(() => ({ endOffset: 1 })),
  );
}

/** The group reads the topic over HTTP, over plain gRPC, and with both of Kafka's protocols. */
async function group({ api, has, grpc, java }: Clients, name: string) {
  const path = `/v1/groups/${name}`;
  const rewind = async () => {
    const { offsets } = await api.ok(`POST ${path}/reset`, { to: 'earliest', execute: true });
    expect(offsets).toMatchObject(VALUES.map(() => ({ before: 1, after: 0 })));
  };
  const inspect = async () => {
    expect((await api.ok(`GET ${path}`)).members).toHaveLength(1);
    if (has('topics/{topic}/consumers'))
      expect((await api.ok(`GET /v1/topics/${name}/consumers`)).consumers).toMatchObject([
        { name },
      ]);
  };
  await expectEachOnce(async () => {
    const { token, records: taken } = await api.ok(`POST ${path}/take`, {
      topic: name,
      start: 'earliest',
      waitMs: 500,
    });
    if (taken.length > 0) await api.ok(`POST ${path}/commit`, { token });
    return taken;
  });
  await rewind();

  const stream = openStream(grpc, groups.GroupAdminService.consume);
  const subscription = groups.groupSubscription({ topics: [name] });
  const value = groups.groupSubscribe({ group: name, subscription });
  stream.send({ request: { case: 'subscribe', value } });
  await expectEachOnce(async () => {
    const answer = await stream.next();
    stream.send({ request: { case: 'processed', value: answer.delivery } });
    return answer.records;
  });
  await inspect();
  await stream.end();

  for (const protocol of ['eager', 'consumer'] as const) {
    await until('an empty group', async () => (await api.ok(`GET ${path}`)).members.length === 0);
    await rewind();
    await java.ask('join', { topic: name, group: name, protocol });
    await expectEachOnce(async () => (await java.ask('poll', { ms: 500 })).records);
    await java.ask('poll', { ms: 1 });
    await inspect();
    await java.ask('leave', {});
  }
  const { removeMember, deleteOffsets } = groups.GroupAdminService;
  const stranger = { group: name, memberId: 'nobody', instanceId: '' };
  await expect(call(grpc, removeMember, stranger)).rejects.toThrow('nobody');
  const topics = [groups.assignedTopic({ topic: name, partitions: [0] })];
  expect(await call(grpc, deleteOffsets, { group: name, topics })).toEqual({ errors: [] });
  await api.ok(`DELETE ${path}`);
}

/** Each job is released over HTTP, and then rejected over plain gRPC. */
async function queue({ api, grpc }: Clients, name: string) {
  const path = `/v1/queues/${name}`;
  const held = [];
  await expectEachOnce(async () => {
    const { jobs } = await api.ok(`POST ${path}/take`, { topic: name, waitMs: 500 });
    held.push(...jobs);
    return jobs;
  });
  await api.ok(`PATCH ${path}/settings`, {
    set: { 'errors.deadletterqueue.topic.name': `${name}-dead` },
  });
  expect((await api.ok(`GET ${path}`)).partitions).toMatchObject(VALUES.map(() => ({ held: 1 })));
  for (const { token, partition } of held) {
    await api.ok(`POST ${path}/extend`, { token, progress: 'half' });
    const { jobs } = await api.ok(`GET ${path}/jobs?topic=${name}&partition=${partition}`);
    expect(jobs).toMatchObject([{ attempts: 1, progress: 'half' }]);
    await api.ok(`POST ${path}/release`, { token, delayMs: 10, error: 'not yet' });
  }
  const stream = openStream(grpc, queues.QueuesService.work);
  const subscribe = queues.queueSubscription({ group: name, topics: [name] });
  stream.send(queues.workRequest({ subscribe, credit: 10 }));
  await expectEachOnce(async () => {
    const { jobs } = await stream.next();
    const acknowledgements = jobs.map(({ id }) =>
      queues.jobAcknowledgement({ id, action: { case: 'reject', value: { reason: 'invalid' } } }),
    );
    stream.send(queues.workRequest({ acknowledgements }));
    return jobs;
  });
  await stream.end();
}

/** The rejected jobs are sent back, and Kafka's share consumer accepts them. */
async function deadLetters({ api, has, shares }: Clients, name: string) {
  const path = `/v1/topics/${name}-dead/dead-letters`;
  await until('the dead letters', async () => (await readAll(api, `${name}-dead`)).length >= 3);
  if (has('topics/{topic}/dead-letters/records')) {
    const pages = [await api.ok(`GET ${path}/records?group=${name}`)];
    // A page ends early if its time is over.
    while (pages.at(-1).cursor !== undefined && pages.length <= VALUES.length)
      pages.push(await api.ok(`GET ${path}/records?group=${name}&cursor=${pages.at(-1).cursor}`));
    expect(valuesOf(pages.flatMap(({ letters }) => letters))).toEqual(VALUES);
  }
  for (const { partition } of RECORDS) {
    // On a busy machine, a request may run out of time, and says so.
    const trace = await until('a complete answer', async () => {
      const answer = await api.ok(`GET /v1/topics/${name}/partitions/${partition}/records/0`);
      if (/Only a part|did not answer/.test(answer.notes.join()))
        throw new Error(answer.notes.join());
      return answer;
    });
    expect(trace.deadLetters, trace.notes.join()).toMatchObject([{ group: name, attempts: 2 }]);
  }
  await until(
    'the redrive',
    async () => (await api.ok(`POST ${path}/redrive`, { group: name, execute: true })).isComplete,
  );
  expect((await api.ok(`GET ${path}`)).errors).toEqual([]);
  const member = name;
  await shares.ask('shareJoin', { member, group: name, topic: name, config: {} });
  await expectEachOnce(() => shares.ask('sharePoll', { member, ms: 500 }));
  expect(await shares.ask('shareCommit', { member, types: [] })).toEqual([]);
  await shares.ask('shareLeave', { member });
}

/** Only a queue without workers can be reset or deleted. */
async function idleQueue({ api, grpc }: Clients, name: string) {
  await call(grpc, QueueAdminService.alterQueue, {
    group: name,
    set: new Map([['share.ordering', 'key']]),
    unset: [],
    mustExist: false,
  });
  const { offsets } = await call(grpc, QueueAdminService.resetQueue, {
    group: name,
    mustExist: true,
    topics: [groups.assignedTopic({ topic: name })],
    to: { case: 'earliest', value: true },
    execute: true,
  });
  expect(offsets).toHaveLength(3);
  await api.ok(`DELETE /v1/queues/${name}`);
}

/** One transaction commits offsets, and an operator aborts the next. */
async function transaction({ api, grpc, java }: Clients, name: string) {
  const [id, topic] = [name, name];
  await java.ask('consumeInTransaction', { id, topic, group: `${name}-copy`, commits: true });
  await java.ask('beginTransaction', { id, topic, records: RECORDS });
  expect(await java.ask('describeTransaction', { id })).toMatchObject({ state: 'Ongoing' });
  const admin = TransactionAdminService;
  const { transactions } = await call(grpc, admin.listTransactions, listTransactionsRequest({}));
  expect(transactions.map(({ transactionalId }) => transactionalId)).toContain(id);
  expect(await call(grpc, admin.findHangingTransactions, { topic, minOpenMs: 1 })).toEqual({
    producers: [],
  });
  const { producers } = await call(grpc, admin.describeProducers, { topic, partitions: [] });
  const open = producers.filter(({ transactionStartOffset }) => transactionStartOffset >= 0);
  expect(open).toHaveLength(3);
  for (const { partition, transactionStartOffset: startOffset } of open) {
    const aborted = call(grpc, admin.abortHangingTransaction, { topic, partition, startOffset });
    await expect(aborted).rejects.toThrow('not hanging');
  }
  await call(grpc, admin.abortTransaction, { transactionalId: id });
  // Each job was sent back once.
  expect(valuesOf(await readAll(api, topic))).toEqual(VALUES.flatMap((value) => [value, value]));
}

/** A device with a will takes its session over from each broker. Then twins with the same will connect. */
async function devices({ api, port, ports }: Clients, name: string) {
  // Subscribers of `#` do not get names that begin with `$`.
  const topic = `$tours/${name}`;
  const shared = `$share/tour/${topic}`;
  const will = { topic: `${topic}-will`, payload: Buffer.from('gone'), qos: 1 as const };
  const connections = [];
  for (const each of [...ports, port]) {
    connections.unshift(await connectInbox(each, { ...PERSISTENT, clientId: name, will }));
    expect(await api.ok(`GET /v1/mqtt/clients/${name}`)).toMatchObject({ state: 'connected' });
  }
  const [device] = connections;
  for (const each of ports)
    connections.push(await connectInbox(each, { clientId: `${name}-${each}`, will }));
  const twin = connections.at(port === ports.at(-1) ? -2 : -1);
  // The broker of its first member serves a shared subscription.
  for (const member of [twin, device]) {
    let hasMessage = false;
    member.client.once('message', () => (hasMessage = true));
    await member.subscribe(shared);
    await until('the turn of a member', () => twin.publish(topic, 'on').then(() => hasMessage));
  }
  await twin.publish(`${topic}/state`, 'on', true);
  await device.subscribe(`${topic}/state`);
  await device.takeThrough(`${topic}/state=on`);
  await device.subscribe('$SYS/broker/#');
  // The shared subscription counts as a client.
  expect((await api.ok(`GET /v1/mqtt/clients?search=${name}`)).clients).toHaveLength(5);
  await device.client.unsubscribeAsync(shared);
  for (const { client } of connections) await client.endAsync(true);
}

/** The console's pages about the whole cluster. They leave out a broker whose answer is missing. */
async function overview({ api, has }: Clients, name: string) {
  for (const list of ['groups', 'queues', 'transactions'].filter(has))
    expect((await api.ok(`GET /v1/${list}`)).missingBrokers ?? [], list).toEqual([]);
  for (const { id, usedBytes } of (await api.ok('GET /v1/cluster')).brokers) {
    expect(usedBytes).toBeGreaterThan(0);
    expect((await api.ok(`GET /v1/cluster/settings?broker=${id}`)).settings).toContainEqual(
      expect.objectContaining({ name: 'node.id', value: String(id) }),
    );
    await until(`the activity of broker ${id}`, async () =>
      (await api.ok('GET /v1/cluster/activity')).samples.some(({ broker }) => broker === id),
    );
  }
  expect((await api.ok('GET /v1/topics')).topics).toContainEqual(expect.objectContaining({ name }));
}
