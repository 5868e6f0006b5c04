/** Brokers that run out of file descriptors. It needs `prlimit`, which changes the limit of a running process. */
import { execFileSync } from 'node:child_process';
import { readFileSync, readdirSync, rmSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import {
  LONG_TIMEOUTS,
  TestCluster,
  type BrokerProcess,
  type ClusterOptions,
} from '../../lib/cluster.ts';
import { API, clientOf } from '../../lib/http.ts';
import { CLI } from '../../lib/paths.ts';
import { until } from '../../lib/wait.ts';
import { earlierVersion, hasCommit, type EarlierVersion } from '../../upgrade/earlier-version.ts';

/** The last release that took a failed open for a failed write. */
const RELEASE = 'c9d8120b9';
const TOPIC = 'orders';
const PARTITIONS = [0, 1, 2];
const SEGMENT_BYTES = 65_536;
const LIMIT = 1_024;
const CLIENTS = 1_200;
const ULIMIT = `--import=data:text/javascript,${encodeURIComponent(
  `import { execFileSync } from 'node:child_process';
   execFileSync('prlimit', ['--pid', String(process.pid), '--nofile=${LIMIT}']);`,
)}`;
/** Kafka's ApiVersions request, version 0. */
const API_VERSIONS = Buffer.from([0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0]);

async function start(options: ClusterOptions) {
  const cluster = await TestCluster.start({
    settings: { ...LONG_TIMEOUTS, ...API },
    listeners: ['kafka'],
    settingsOf: (id, at) => ({ 'listener.kafka': at(id, 'kafka') }),
    nodeArguments: () => [ULIMIT],
    ...options,
  });
  onTestFinished(() => cluster.destroy());
  const relevo = await connectTo(cluster);
  await relevo.admin.createTopic({
    topic: TOPIC,
    partitions: PARTITIONS.length,
    replicationFactor: cluster.brokers.length,
    // The last replica in sync must append too, or it would never roll a segment.
    config: { 'segment.bytes': String(SEGMENT_BYTES), 'min.insync.replicas': '1' },
  });
  const producer = relevo.producer({ lingerMs: 0 });
  const acknowledged: string[][] = PARTITIONS.map(() => []);
  /** Each record fills a segment, so the next one rolls. */
  const write = (name: string) =>
    Promise.all(
      PARTITIONS.map(async (partition) => {
        const value = name.padEnd(SEGMENT_BYTES * 0.75, '.');
        const { offset } = await producer.send({ topic: TOPIC, partition, value });
        acknowledged[partition][offset] = value;
      }),
    );
  for (const name of ['first', 'second']) await write(name);
  return { cluster, relevo, write, acknowledged };
}

async function connectTo({ bootstrap }: TestCluster): Promise<Relevo> {
  const relevo = await Relevo.connect({ bootstrap, logLevel: 'silent' });
  onTestFinished(() => relevo.close({ timeoutMs: 0 }).catch(() => undefined));
  return relevo;
}

async function expectReadable(cluster: TestCluster, acknowledged: string[][]): Promise<void> {
  const relevo = await connectTo(cluster);
  for (const [partition, wanted] of acknowledged.entries()) {
    const values: string[] = [];
    const partitions = [{ topic: TOPIC, partition, from: { offset: 0 } }];
    for await (const { value } of relevo.consumer({ partitions }))
      if (values.push(String(value)) === wanted.length) break;
    expect(values).toEqual(wanted);
  }
}

/** Connects Kafka clients, 50 at a time. Returns those that have got an answer. */
async function crowd(address: string): Promise<Socket[]> {
  const [host, port] = address.split(':');
  const served: Socket[] = [];
  onTestFinished(() => served.forEach((socket) => socket.destroy()));
  const one = () =>
    new Promise<void>((resolve) => {
      const socket = connect({ host, port: Number(port) }, () => socket.write(API_VERSIONS));
      socket.once('data', () => resolve(void served.push(socket)));
      socket.on('error', () => undefined).on('close', () => resolve());
    });
  for (let sent = 0; sent < CLIENTS; sent += 50) await Promise.all(Array.from({ length: 50 }, one));
  return served;
}

const untilInSync = (relevo: Relevo, replicas: number) =>
  until('all replicas to be in sync', async () => {
    const { partitions } = await relevo.admin.describeTopic(TOPIC);
    return partitions.every(({ isr, offline }) => isr.length === replicas && offline.length === 0);
  });

const setSoftLimit = ({ pid }: BrokerProcess, files: number) =>
  execFileSync('prlimit', ['--pid', String(pid), `--nofile=${files}:`]);

const linesOf = (broker: BrokerProcess, event: string) =>
  broker.logLines().filter((line) => line.event === event);

async function metric({ httpAddress }: BrokerProcess, name: string): Promise<number> {
  const text = await (await fetch(`http://${httpAddress}/metrics`)).text();
  return Number(new RegExp(`^${name}\\S* (\\S+)$`, 'm').exec(text)?.[1]);
}

function expectNoDamage({ brokers }: TestCluster): void {
  for (const broker of brokers)
    expect(broker.logText()).not.toMatch(/repair the disk|accept-loss|is offline/);
}

test('with ulimit -n 1024 and 1,200 clients, segments roll, and nodes and probes get in', async () => {
  const { cluster, relevo, write, acknowledged } = await start({});
  const [broker, , peer] = cluster.brokers;
  const served = await crowd(cluster.addressOf(broker.id, 'kafka'));
  await write('crowded');
  expectNoDamage(cluster);
  expect(served.length).toBeGreaterThan(750);
  expect(served.filter((socket) => socket.destroyed)).toEqual([]);

  // Connections that say nothing take no descriptor that is needed either.
  const [host, port] = broker.address.split(':');
  const silent = Array.from({ length: 300 }, () =>
    connect({ host, port: Number(port) })
      .on('error', () => undefined)
      .resume(),
  );
  onTestFinished(() => silent.forEach((socket) => socket.destroy()));
  await until('most to be closed', () => silent.filter((one) => one.destroyed).length > 200);

  const refusal = await clientOf({ brokers: [broker] }).send('GET /v1/topics');
  expect(refusal).toMatchObject({ status: 503, json: { code: 'THROTTLED', retriable: true } });
  // An EventSource gives up after any error status, but reconnects after a broken connection.
  await expect(
    clientOf({ brokers: [broker] }).send('GET /v1/topics/orders/events', undefined, {
      accept: 'text/event-stream',
    }),
  ).rejects.toThrow('socket hang up');
  const late = Relevo.connect({
    bootstrap: [broker.address],
    logLevel: 'silent',
    connectTimeoutMs: 3_000,
  });
  await expect(late).rejects.toThrow(/may open only 1024 files/);

  await peer.kill();
  await write('without a peer');
  peer.start();
  await cluster.ready();
  await untilInSync(relevo, 3);
  expect(await metric(broker, 'process_max_fds')).toBe(LIMIT);
  expect(await metric(broker, 'process_open_fds')).toBeLessThan(LIMIT - 32);
  expect(await metric(broker, 'relevo_client_refusals_total')).toBeGreaterThan(CLIENTS - LIMIT);
  expect(linesOf(broker, 'the limit of open files is low')).toMatchObject([{ limit: LIMIT }]);
  expect(linesOf(broker, 'client limit reached').length).toBeLessThan(20);

  for (const socket of served) socket.destroy();
  await until('room for clients', () => clientOf({ brokers: [broker] }).ok('GET /v1/topics'));
  await expectReadable(cluster, acknowledged);
  expectNoDamage(cluster);
});

test('clients that have taken all they may get make room for the files of new partitions', async () => {
  const settings = { ...LONG_TIMEOUTS, 'log.young.bytes.max': 0 };
  const { cluster, relevo, write } = await start({ brokers: 1, settings });
  const served = await crowd(cluster.addressOf(1, 'kafka'));
  const partitions = 200;
  await relevo.admin.createTopic({ topic: 'wide', partitions, replicationFactor: 1 });
  const producer = relevo.producer();
  await Promise.all(
    Array.from({ length: partitions }, (_, partition) =>
      producer.send({ topic: 'wide', partition, value: 'x' }),
    ),
  );
  await write('crowded');
  expect(cluster.broker(1).logText()).not.toContain('EMFILE');
  expect(served.filter((socket) => !socket.destroyed).length).toBeGreaterThan(500);
});

test('while no file can be opened, writes wait, and nothing is damaged', async () => {
  const { cluster, write, acknowledged } = await start({ brokers: 1 });
  const [broker] = cluster.brokers;
  setSoftLimit(broker, 3);
  const written = write('waited');
  await until('an open to fail', () => broker.logText().includes('EMFILE'));
  setSoftLimit(broker, LIMIT);
  expectNoDamage(cluster);
  await written;
  expect(await broker.stop()).toBe(0);
  broker.start();
  await cluster.ready();
  await expectReadable(cluster, acknowledged);
  expectNoDamage(cluster);
});

describe.skipIf(!hasCommit(RELEASE))('logs that an earlier release has taken offline', () => {
  let release: EarlierVersion;
  beforeAll(() => void (release = earlierVersion(RELEASE)));
  afterAll(() => release?.remove());

  /** Runs the release until its partitions are offline. It notes that on disk only if it can open files again. */
  async function spoiled(brokers: number, isNoted: boolean) {
    const { cluster, relevo, write, acknowledged } = await start({ brokers, cli: release.cli });
    const hasAll = (file: string, pattern: RegExp) => (broker: BrokerProcess) =>
      readFileSync(join(broker.directory, file), 'utf8').match(pattern)?.length ===
      PARTITIONS.length;
    const checkpoint = hasAll('recovery-point-offset-checkpoint', /^orders \d 2$/gm);
    await until('a checkpoint', () => cluster.brokers.every(checkpoint));
    for (const broker of cluster.brokers) setSoftLimit(broker, 3);
    write('refused').catch(() => undefined);
    await until('the partitions to have no leader', async () => {
      const { partitions } = await relevo.admin.describeTopic(TOPIC);
      return partitions.every(({ offline }) => offline.length === brokers);
    });
    await relevo.close({ timeoutMs: 0 }).catch(() => undefined);
    for (const broker of isNoted ? cluster.brokers : []) setSoftLimit(broker, LIMIT);
    const noted = hasAll('failed-logs', /^orders .* failed$/gm);
    if (isNoted) await until('the notes', () => cluster.brokers.every(noted));
    await Promise.all(cluster.brokers.map((broker) => broker.kill()));
    for (const broker of cluster.brokers) rmSync(broker.logFile);
    return { cluster, acknowledged };
  }

  test.each([
    [1, true],
    [1, false],
    [3, true],
  ])('open by themselves (brokers: %i, noted on disk: %s)', async (brokers, isNoted) => {
    const { cluster, acknowledged } = await spoiled(brokers, isNoted);
    for (const broker of cluster.brokers) broker.start([CLI]);
    await cluster.ready();
    await untilInSync(await connectTo(cluster), brokers);
    await expectReadable(cluster, acknowledged);
    // With several brokers, the release may have set a replica aside. That one is offline until it is copied again.
    if (brokers === 1) expectNoDamage(cluster);
  });

  test('stay offline if a durable record is missing', async () => {
    const { cluster, acknowledged } = await spoiled(1, true);
    const [broker] = cluster.brokers;
    const directory = join(broker.directory, `${TOPIC}-2`);
    const first = readdirSync(directory)
      .filter((name) => name.endsWith('.log'))
      .sort()[0];
    rmSync(join(directory, first));
    broker.start([CLI]);
    await until('the refusal', () => broker.logText().includes(`accept-loss DATA ${TOPIC}-2`));
    await expectReadable(cluster, acknowledged.slice(0, 2));
  });
});
