/**
 * `npm run bench -- archive [--only uploads,points,reads,replace,voter] [--rounds N] [--quick] [--strict] [--json FILE]`
 *
 * What tiered storage and restore points cost, with three brokers and a directory on their disk as the store.
 *
 *     uploads   Kafka's Java producer at full speed, into a tiered topic and into a plain one. `behindMs` is the time
 *               from its end to that of the last upload.
 *     points    3,000 records a second over 1,000 partitions, for 20 s with one restore point and without.
 *     reads     Kafka's Java consumer reads 1 GB that is only in the store, here and from Kafka's `LocalTieredStorage`.
 *     replace   A broker with 4 GiB loses its disk, and starts again until it is in sync. With tiering, 5 % are local.
 *     voter     The same for a broker that is also a controller. The quorum waits 3 s before it replaces a voter.
 *
 * Kafka needs Java and Maven. A missed bar is only a failure with --strict. --quick uses only Kafka's clients, and
 * replaces only one broker.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { installed, librariesOf } from '../interop/install.ts';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { chosen } from '../lib/command.ts';
import type { Figures } from '../lib/figures.ts';
import { ROOT } from '../lib/paths.ts';
import { pause, until } from '../lib/wait.ts';
import { atLeast, atMost, compared, shown, type Row } from './comparison.ts';
import { createTopic } from './kafka-admin.ts';
import { installKafka } from './kafka.ts';
import { untilQuiet, withCpu } from './peers/cost.ts';
import { Stage, shared } from './peers/stage.ts';

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    rounds: { type: 'string' },
    quick: { type: 'boolean', default: false },
    strict: { type: 'boolean', default: false },
    json: { type: 'string' },
  },
});
const sized = (amount: number) => Math.ceil(amount * (values.quick ? 0.005 : 1));

const MIB = 2 ** 20;
const RATE = 'recordsPerS';
const PARTITIONS = 6;
const TIERED = { 'remote.storage.enable': 'true' };
const SLOW = 'Relevo, 50 ms';
const LONG = { deadlineMs: 600_000, everyMs: 100 };

const rateLoad = shared((stage) => stage.startJava('RateLoad'));

async function load(stage: Stage, brokers: string, topic: string, what: string): Promise<Figures> {
  return JSON.parse(await (await rateLoad(stage)).ask(`${brokers} ${topic} ${what}`));
}

const produce = (records: number, bytes = 1024) =>
  `produce 600000 ${records} ${bytes} ${64 * bytes}`;

/** What to do after a row. */
const ends: (() => unknown)[] = [];

async function startRelevo(allVote = true) {
  const home = mkdtempSync(join(tmpdir(), 'archive-'));
  // A broker with a preloaded module cannot size its own pool, and would give the store only two threads.
  process.env['UV_THREADPOOL_SIZE'] ??= '16';
  const cluster = await TestCluster.start({
    ownSessions: true,
    nodeArguments: () => ['--require', join(import.meta.dirname, 'slow-store.cjs')],
    settingsOf: (id, at) =>
      allVote
        ? {}
        : {
            'controller.quorum.voters': `1@${at(1)}`,
            'process.roles': id === 1 ? 'broker,controller' : 'broker',
          },
    settings: {
      ...LONG_TIMEOUTS,
      'archive.store': join(home, 'store'),
      'backup.interval.ms': 0,
      'log.retention.check.interval.ms': values.quick ? 200 : 5000,
    },
  });
  const relevo = await Relevo.connect({ brokers: cluster.bootstrap, logLevel: 'error' });
  ends.push(
    () => relevo.close(),
    () => cluster.destroy(),
    () => rmSync(home, { recursive: true }),
  );
  const { admin } = relevo;
  return {
    cluster,
    admin,
    slowMarker: join(home, 'slow'),
    pids: cluster.brokers.flatMap(({ pid }) => pid ?? []),
    create: (topic: string, config = {}, partitions = PARTITIONS) =>
      admin.createTopic({ topic, config, partitions, replicationFactor: 3 }),
    /** Until nothing is due for upload, and the leaders have at most so much on their disks. */
    untilUploaded: (localMax = Infinity) =>
      until(
        'the uploads',
        async () =>
          (await admin.backups.status()).topics.every(
            ({ uploadLagBytes, localBytes }) => uploadLagBytes === 0 && localBytes <= localMax,
          ),
        LONG,
      ),
  };
}

type Prepared = Omit<Row, 'name'>;

async function uploads(stage: Stage): Promise<Prepared> {
  const { cluster, admin, pids, create, untilUploaded } = await startRelevo();
  const write = async (config: object): Promise<Figures> => {
    await create('written', config);
    const figures = await withCpu(pids, async () => {
      const { recordsPerS } = await load(stage, cluster.kafka, 'written', produce(sized(800_000)));
      const endMs = performance.now();
      await untilUploaded();
      return { recordsPerS, behindMs: performance.now() - endMs };
    });
    await admin.deleteTopic('written', { purge: true });
    return figures;
  };
  return {
    runs: { Relevo: () => write(TIERED), without: () => write({}) },
    bars: [atLeast(0.8, RATE, 'without'), shown('behindMs', 'without'), shown('cpuS', 'without')],
  };
}

async function points(stage: Stage): Promise<Prepared> {
  const { cluster, admin, pids, create } = await startRelevo();
  const order = {
    brokers: cluster.bootstrap,
    pids,
    topic: 'wide',
    partitions: sized(1000),
    seconds: values.quick ? 0.2 : 20,
    perS: 3000,
  };
  await create(order.topic, {}, order.partitions);
  const producer = stage.startNode(join(import.meta.dirname, 'peers/steady-producer.ts'), ROOT);
  ends.unshift(() => producer.signal('SIGKILL'));
  const send = async (): Promise<Figures> => JSON.parse(await producer.ask(JSON.stringify(order)));
  const withPoint = async (): Promise<Figures> => {
    // A cluster with regular points also watches the uploads of all topics.
    await admin.alterBrokerSettings({ set: { 'backup.interval.ms': '1h' } });
    const sending = send();
    await pause(1000 * Math.min(1, order.seconds) + 250 * order.seconds);
    const startMs = performance.now();
    await admin.backups.create();
    const figures = { pointMs: performance.now() - startMs, ...(await sending) };
    await admin.alterBrokerSettings({ unset: ['backup.interval.ms'] });
    return figures;
  };
  return {
    runs: { Relevo: withPoint, without: send },
    bars: [atMost(1.5, 'p99Ms', 'without'), shown('p50Ms', 'without'), shown('pointMs', 'without')],
    keepsTopics: true,
  };
}

async function reads(stage: Stage): Promise<Prepared> {
  const { cluster, pids, slowMarker, untilUploaded } = await startRelevo();
  const records = sized(1_000_000);
  const read = (brokers: string, of: number[]) =>
    withCpu(of, () => load(stage, brokers, 'old', `consume ${records} 2`));
  await writeOld(stage, cluster.kafka, records);
  await untilUploaded(0);
  const kafkaPids = values.quick ? undefined : await startTieredKafka(stage, records);
  const readKafka = kafkaPids && (() => read(stage.kafka.bootstrap, kafkaPids));
  // Kafka's compilers need about 30 GB.
  for (let left = 15; left > 0; left--) await readKafka?.();
  return {
    runs: {
      Relevo: () => read(cluster.kafka, pids),
      ...(readKafka && { Kafka: readKafka }),
      [SLOW]: () => {
        writeFileSync(slowMarker, '');
        return read(cluster.kafka, pids).finally(() => rmSync(slowMarker));
      },
    },
    bars: [
      atLeast(1, RATE, 'Kafka'),
      ...['Kafka', 'Relevo'].map((other) => ({ ...atLeast(0.5, RATE, other), system: SLOW })),
    ],
    isReadOnly: true,
  };
}

async function writeOld(stage: Stage, brokers: string, records: number): Promise<void> {
  const settings = { ...TIERED, 'local.retention.ms': '1000', 'segment.bytes': `${64 * MIB}` };
  const configs = Object.entries(settings).map(([name, value]) => ({ name, value }));
  await createTopic(brokers, {
    name: 'old',
    numPartitions: PARTITIONS,
    replicationFactor: 3,
    configs,
  });
  await pause(sized(2000));
  await load(stage, brokers, 'old', produce(records));
}

/** Returns the process ids, when all records are only in the store. */
async function startTieredKafka(stage: Stage, records: number): Promise<number[]> {
  const { pids } = await stage.startKafka();
  const { kafka } = stage;
  ends.push(() => kafka.stop());
  await writeOld(stage, kafka.bootstrap, records);
  const offsets = (time: string) =>
    kafka.tool(
      'GetOffsetShell',
      '--bootstrap-server',
      kafka.bootstrap,
      '--topic',
      'old',
      '--time',
      time,
    );
  const latest = await offsets('latest');
  await until('Kafka to tier all', async () => (await offsets('earliest-local')) === latest, LONG);
  return pids;
}

async function replace(stage: Stage, isVoter = false): Promise<Prepared> {
  const bytes = sized(4096) * MIB;
  const filled = async (config: object, localMax: number) => {
    const { cluster, admin, pids, create, untilUploaded } = await startRelevo(isVoter);
    await create('kept', config);
    await load(stage, cluster.kafka, 'kept', produce(bytes / 8192, 8192));
    await untilUploaded(localMax);
    await untilQuiet(pids);
    const broker = cluster.broker(2);
    const inSync = (count: number) => async () =>
      (await admin.describeTopic('kept')).partitions.every(({ isr }) => isr.length === count);
    return async (): Promise<Figures> => {
      await broker.kill();
      rmSync(broker.directory, { recursive: true });
      await until('the others to go on', inSync(2));
      const startMs = performance.now();
      broker.start();
      await until('the broker to be in sync', inSync(3), LONG);
      const seconds = (performance.now() - startMs) / 1000;
      return { seconds, copiedMib: (await admin.backups.status()).topics[0].localBytes / MIB };
    };
  };
  const local = Math.ceil(bytes / 20 / PARTITIONS);
  const tiered = {
    ...TIERED,
    'local.retention.bytes': local,
    'segment.bytes': Math.max(MIB, local >> 3),
  };
  return {
    runs: {
      // Each partition keeps its active segment.
      Relevo: await filled(tiered, Math.max(bytes / 10, 2 * PARTITIONS * MIB)),
      ...(!values.quick && { without: await filled({}, Infinity) }),
    },
    bars: [atMost(0.2, 'seconds', 'without'), shown('copiedMib', 'without')],
  };
}

function kafkaTiering(): string[] {
  const plugin = installed('kafka-tiering', {
    ...librariesOf('kafka-tiering.xml'),
    command: (folder) => [join(folder, 'lib', '*')],
  });
  if ('missing' in plugin) throw new Error(`Kafka's tiering is missing: ${plugin.missing}`);
  return [
    'remote.log.storage.system.enable=true',
    `remote.log.storage.manager.class.path=${plugin.command[0]}`,
    'remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage',
    `rsm.config.dir=${mkdtempSync(join(tmpdir(), 'kafka-tier-'))}`,
    'remote.log.metadata.manager.listener.name=PLAINTEXT',
    'rlmm.config.remote.log.metadata.topic.num.partitions=3',
    'remote.log.manager.task.interval.ms=1000',
    'log.retention.check.interval.ms=1000',
    'log.initial.task.delay.ms=1000',
  ];
}

export function run(): Promise<boolean> {
  return compared(values, async (comparison) => {
    const kafka = installKafka(values.quick ? [] : kafkaTiering(), { isQuick: values.quick });
    if (kafka === undefined) return false;
    const stage = new Stage(kafka, undefined);
    const rounds = Number(values.rounds ?? sized(3));
    const only = values.only ?? (values.quick ? 'uploads,points,reads,replace' : undefined);
    const rows = { uploads, points, reads, replace, voter: () => replace(stage, true) };
    for (const [name, prepare] of chosen('row', only, rows)) {
      const row = { name, ...(await prepare(stage)) };
      await comparison.measure([row], { rounds, warmUps: 1 });
      for (const end of ends.splice(0)) await end();
    }
    await stage.end();
    return true;
  });
}
