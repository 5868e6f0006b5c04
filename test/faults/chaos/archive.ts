/**
 * Keeps the ledger of `ledger.ts` while brokers, instances and an object store are killed and frozen. Then all disks are
 * deleted, and new clusters restore points from the whole run. Each is checked, goes on working, and is checked again.
 */
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import type { RestorePoint } from '@relevo/client';
import { SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { refuse } from '../../lib/command.ts';
import type { Figures } from '../../lib/figures.ts';
import { pause, until } from '../../lib/wait.ts';
import { deliveriesOf } from './deliveries.ts';
import { TIMEOUT_MS, drain, instanceFault, leaderOf, sendUnderFaults } from './fault-rounds.ts';
import type { Fault } from './fault-rounds.ts';
import { anomalyFigures } from './figures.ts';
import type { Context } from './figures.ts';
import { Fleet } from './fleet.ts';
import { checkJobs, checkLedger } from './ledger-checker.ts';
import type { Ledger } from './ledger-checker.ts';
import {
  FIRST_STANDING_ID,
  GROUP,
  QUEUE,
  TOPICS,
  book,
  bookkeeper,
  cashOf,
  entriesOf,
  idOf,
  isAbortedCash,
  transferOf,
} from './ledger.ts';
import { withSdk } from './programs.ts';
import { TopicReader, writeEnds } from './topic-reader.ts';
import { TRANSACTION_SETTINGS, coordinatorRoles } from './transactions.ts';

const SIZES = [3, 1, 4];
const SEGMENT_BYTES = 65_536;
const SAMPLE_EVERY_MS = 10;
const CASH_EVERY_MS = 20;
const STANDING_ORDER_EVERY_MS = 10;
const TRANSFERS_AFTER_RESTORE = 300;

type Store = Awaited<ReturnType<typeof startStore>>;

interface Options {
  readonly store: Store;
  readonly records: number;
  readonly faults: number;
  readonly points: number;
}

/** What clients knew at which time of the wall clock, which also dates the points. */
class History {
  readonly #acknowledged: { id: number; atMs: number }[] = [];
  readonly #samples: { atMs: number; sizes: [file: string, bytes: number][] }[] = [];

  acknowledge(value: string): void {
    this.#acknowledged.push({ id: idOf(value), atMs: Date.now() });
  }

  acknowledgedBefore(timeMs: number): number[] {
    return this.#acknowledged.filter(({ atMs }) => atMs < timeMs).map(({ id }) => id);
  }

  sample({ eventsFiles }: Fleet): void {
    const sizeOf = (file: string) => statSync(file, { throwIfNoEntry: false })?.size ?? 0;
    this.#samples.push({
      sizes: eventsFiles.map((file) => [file, sizeOf(file)]),
      atMs: Date.now(),
    });
  }

  jobsAt(pointMs: number, nextPointMs: number) {
    const [before, after] = [
      this.#samples.findLast(({ atMs }) => atMs < pointMs),
      this.#samples.find(({ atMs }) => atMs > nextPointMs) ?? this.#samples.at(-1),
    ].map((sample) =>
      (sample?.sizes ?? []).flatMap(([file, bytes]) =>
        bytes === 0 ? [] : deliveriesOf(readFileSync(file, 'utf8').slice(0, bytes)),
      ),
    );
    return {
      confirmed: new Set(
        before.filter(({ outcome }) => outcome === 'confirmed').map(({ id }) => id),
      ),
      attempted: new Set(after.map(({ id }) => id)),
    };
  }
}

/** Importing a server's module installs that server. */
const SERVERS = {
  async minio(directory: string) {
    const { startMinio } = await import('../../lib/servers/minio.ts');
    return { ...(await startMinio(directory)), location: 's3://archive/chaos', fault: 'kill' };
  },
  async azurite(directory: string) {
    const { startAzurite } = await import('../../lib/servers/azurite.ts');
    const server = await startAzurite(directory);
    return { ...server, crash: server.cutOff, location: 'azure://archive/chaos', fault: 'cut off' };
  },
};

/** Brokers that start later find the server in the environment. */
export async function startStore(name: string) {
  if (name !== 'minio' && name !== 'azurite') return refuse('--store must be minio or azurite');
  const directory = mkdtempSync(join(tmpdir(), 'relevo-store-'));
  const server = await SERVERS[name](directory);
  Object.assign(process.env, server.environment);
  const secret = join(directory, 'secret');
  writeFileSync(secret, randomBytes(32).toString('hex'), { mode: 0o600 });
  const settings = {
    ...TRANSACTION_SETTINGS,
    'archive.store': server.location,
    'archive.secret.file': secret,
    'archive.range.bytes': SEGMENT_BYTES / 2,
    'archive.gc.interval.ms': 4000,
    'backup.interval.ms': 500,
    'log.retention.check.interval.ms': 500,
    'log.cleaner.backoff.ms': 500,
    'offsets.topic.num.partitions': 3,
    ...Object.fromEntries(
      ['log', 'offsets.topic', 'transaction.state.log', 'share.coordinator.state.topic'].map(
        (owner) => [`${owner}.segment.bytes`, SEGMENT_BYTES],
      ),
    ),
  };
  return { directory, server, settings };
}

export async function archive(context: Context, options: Options): Promise<Figures> {
  const { cluster, relevo, say } = context;
  const { store } = options;
  say(`the bucket is in ${store.directory} until the run has passed`);
  const history = new History();
  const figures = await keepLedger({ ...context, topic: 'transfers' }, options, history);
  const { points, problems } = await relevo.admin.backups.list();
  await relevo.close();
  await Promise.all([...cluster.brokers.map((broker) => broker.kill()), store.server.crash()]);
  for (const { directory } of cluster.brokers) rmSync(directory, { recursive: true });
  say('all disks are deleted');

  const usable = points.filter(({ timeMs }) => timeMs > figures.workingSinceMs);
  if (usable.length < options.points)
    throw new Error(`only ${usable.length} points were made under load: use more --faults`);
  const anomalies: Record<string, string[]> = { damaged: [...problems] };
  for (let turn = 0; turn < options.points; turn++) {
    const at = Math.ceil(((turn + 1) * usable.length) / options.points) - 1;
    const brokers = SIZES[turn % SIZES.length];
    const restored = await TestCluster.start({
      brokers,
      settings: { ...store.settings, ...LONG_TIMEOUTS, 'cluster.id': `restored-${turn}` },
    });
    let isSound = false;
    try {
      await using client = await Relevo.connect({
        bootstrap: restored.bootstrap,
        logLevel: 'error',
      });
      const own = { ...context, cluster: restored, relevo: client };
      const found = await restore(own, usable.slice(at), history, options.records);
      const entries = found.flatMap((each) => Object.entries(each));
      for (const [name, cases] of entries)
        anomalies[name] = (anomalies[name] ?? []).concat(
          cases.map((each) => `${usable[at].id}: ${each}`),
        );
      isSound = entries.every(([, cases]) => cases.length === 0);
    } finally {
      if (!isSound) say(`the restored cluster is kept in ${restored.directory}`);
      await restored.destroy({ keep: !isSound });
    }
  }
  await store.server.kill();
  if (Object.values(anomalies).flat().length === 0) rmSync(store.directory, { recursive: true });
  return {
    archiveTransfers: options.records,
    archiveCashCommits: history.acknowledgedBefore(Infinity).filter((id) => id < 0).length,
    archiveFaults: options.faults,
    archivePoints: usable.length,
    archiveRestoredPoints: options.points,
    archiveOnlyRemoteBytes: figures.onlyRemoteBytes,
    archiveCrashes: figures.crashes,
    ...anomalyFigures('archive', anomalies, say),
  };
}

async function keepLedger(context: Context, { store, records, faults }: Options, history: History) {
  const { cluster, relevo } = context;
  const { admin } = relevo;
  for (const [topic, shape] of Object.entries(TOPICS))
    await admin.createTopic({ topic, ...shape, replicationFactor: 3 });
  await admin.queues.create(QUEUE, {
    topics: ['transfers'],
    set: {
      'share.auto.offset.reset': 'earliest',
      'share.delivery.count.limit': '10',
      'share.record.lock.duration.ms': String(TIMEOUT_MS),
      'share.session.timeout.ms': String(TIMEOUT_MS),
    },
  });
  const [bookkeepers, workers] = ['bookkeeper', 'worker'].map(
    (name) =>
      new Fleet({
        name,
        size: 2,
        directory: cluster.directory,
        command: (_, events) => [
          ...withSdk(`${name}.ts`),
          cluster.bootstrap.join(','),
          'transfers',
          QUEUE,
          '1',
          events,
        ],
      }),
  );
  const sampler = setInterval(() => history.sample(workers), SAMPLE_EVERY_MS);
  const closing = new AbortController();
  const teller = bookCash(context, history, closing.signal);
  const orders = sendStandingOrders(context, history, closing.signal);
  let storeIsBack = Promise.resolve();
  let lastFaultMs = 0;
  const otherFault = async (turn: number): Promise<Fault> => {
    // On a slow machine, the faults would leave no time for points.
    await until(
      'a new point',
      async () => (await admin.backups.status()).lastPointMs > lastFaultMs,
      { everyMs: 200 },
    );
    lastFaultMs = Date.now();
    if (turn % 2 === 1)
      return instanceFault(turn % 4 === 1 ? bookkeepers : workers, turn % 3 === 0);
    await storeIsBack;
    return {
      what: `${store.server.fault} the store`,
      run: () => (storeIsBack = store.server.crash()),
    };
  };
  try {
    await Promise.all([bookkeepers.ready(), workers.ready()]);
    let workingSinceMs = Infinity;
    await sendUnderFaults(context, {
      faults,
      input: Array.from({ length: records }, (_, id) => transferOf(id)),
      fleet: bookkeepers,
      async finished() {
        const least = Math.min(await booked(relevo), await audited(relevo));
        workingSinceMs = Date.now();
        return least;
      },
      roles: {
        controller: async () => (await admin.describeCluster()).controllerId,
        'leader of the transfers': () => leaderOf(relevo, 'transfers'),
        'leader of the compacted topic': () => leaderOf(relevo, 'last'),
        'share coordinator': () => leaderOf(relevo, SHARE_STATE_TOPIC, QUEUE),
        ...coordinatorRoles(relevo, GROUP),
      },
      instanceFault: otherFault,
      onAcknowledged: ({ value }) => history.acknowledge(value),
    });
    await until('a last point', () => admin.backups.create(), { everyMs: 500 });
    const tiered = (await admin.backups.status()).topics.filter(({ isTiered }) => isTiered);
    return {
      workingSinceMs,
      onlyRemoteBytes: tiered.reduce((sum, one) => sum + one.remoteBytes - one.localBytes, 0),
      crashes:
        bookkeepers.exits +
        workers.exits +
        cluster.brokers.filter(({ running }) => !running).length,
    };
  } finally {
    closing.abort();
    await Promise.all([teller, orders, bookkeepers.stop(), workers.stop()]);
    clearInterval(sampler);
    history.sample(workers);
  }
}

/** The other transfers pause between faults. A point of an idle ledger could not be torn. */
async function sendStandingOrders({ relevo, say }: Context, history: History, signal: AbortSignal) {
  const producer = relevo.producer();
  for (let id = FIRST_STANDING_ID; !signal.aborted; id++) {
    const order = transferOf(id);
    producer.send({ topic: 'transfers', ...order }).then(
      () => history.acknowledge(order.value),
      (error: Error) => say(`standing order ${id}: ${error.message}`),
    );
    await pause(STANDING_ORDER_EVERY_MS);
  }
  await producer.close();
}

/** A transaction that fails may be in a point or not, unless it was aborted on purpose. */
async function bookCash(
  { relevo, say }: Context,
  history: History,
  signal: AbortSignal,
): Promise<void> {
  const teller = relevo.producer({ transactionalId: 'teller', transactionTimeoutMs: TIMEOUT_MS });
  for (let count = 1; !signal.aborted; count++) {
    const cash = cashOf(count);
    await teller
      .transaction(async (transaction) => {
        for (const entry of entriesOf(cash)) await transaction.send(entry);
        if (isAbortedCash(-count)) throw new Error('aborted on purpose');
      })
      .then(
        () => history.acknowledge(cash.value),
        (error: Error) => isAbortedCash(-count) || say(`cash ${count}: ${error.message}`),
      );
    await pause(CASH_EVERY_MS);
  }
}

async function restore(
  context: Context,
  [point, next]: readonly RestorePoint[],
  history: History,
  nextId: number,
): Promise<Record<string, readonly string[]>[]> {
  const { cluster, relevo, say } = context;
  const { backups, transactions } = relevo.admin;
  const within = { timeoutMs: 120_000 };
  const { problems } = await backups.verify(point.id, within);
  await backups.restoreCluster(point.id, within);
  await until('the transactions of the point to end', async () =>
    (await transactions.list()).transactions.every(({ state }) => !/Ongoing|Prepare/.test(state)),
  );
  const ledger = await readLedger(relevo, 'end of the point');
  const acknowledged = history.acknowledgedBefore(point.timeMs);

  const added = Array.from({ length: TRANSFERS_AFTER_RESTORE }, (_, at) => transferOf(nextId + at));
  await relevo.producer().send(added.map((each) => ({ topic: 'transfers', ...each })));
  const all = [...ledger.transfers, ...added].map(({ value }) => idOf(value));
  const { delivered, stuck } = await finishWork(context, all.length + TOPICS.transfers.partitions);
  const own = await until('a point of the restored cluster', () => backups.create(), {
    everyMs: 500,
  });
  say(
    `${point.id} into ${cluster.brokers.length} broker(s): ${ledger.transfers.length} transfers, ` +
      `${ledger.debits.length} debits, ${delivered.size - added.length} open jobs`,
  );
  return [
    checkLedger(ledger, acknowledged),
    checkLedger(await readLedger(relevo, 'end of the work'), [...acknowledged, ...all]),
    checkJobs({ all, delivered, ...history.jobsAt(point.timeMs, next?.timeMs ?? Infinity) }),
    { stuck, damaged: [...problems, ...(await backups.verify(own.id, within)).problems] },
  ];
}

/** Runs the group and the queue until each has passed `total` records. */
async function finishWork(context: Context, total: number) {
  const { relevo } = context;
  const delivered = new Set<number>();
  const stuck: string[] = [];
  await using processor = bookkeeper(relevo);
  await using queue = relevo.queue({ group: QUEUE, topics: ['transfers'] });
  const runs = [
    processor.run({ handler: book }),
    queue.run({ handler: ({ value }) => void delivered.add(idOf(value)) }),
  ];
  for (const run of runs) run.catch((error: unknown) => stuck.push(String(error)));
  for (const progress of [booked, audited]) {
    const left = await drain(context, total, () => progress(relevo));
    if (left > 0) stuck.push(`${left} transfers are not ${progress.name}`);
  }
  delivered.delete(NaN);
  return { delivered, stuck };
}

async function readLedger(relevo: Relevo, end: string): Promise<Ledger> {
  const [transfers, debits, credits, last] = await Promise.all(
    Object.entries(TOPICS).map(async ([topic, { partitions }]) => {
      await writeEnds(relevo, { topic, partitions, end });
      const records = await new TopicReader(
        relevo,
        { topic, partitions, end },
        'read_committed',
      ).all();
      return records.filter(({ value }) => !value.startsWith('end of'));
    }),
  );
  const { partitions } = await relevo.admin.describeGroup(GROUP);
  const offsets = new Map(partitions.map(({ partition, offset }) => [partition, offset]));
  return { transfers, debits, credits, last, offsets };
}

async function booked({ admin }: Relevo): Promise<number> {
  const { partitions } = await admin.describeGroup(GROUP);
  return partitions.reduce((sum, { offset }) => sum + (offset ?? 0), 0);
}

async function audited({ admin }: Relevo): Promise<number> {
  const { partitions } = await admin.queues.describe(QUEUE);
  return partitions.reduce((sum, { startOffset }) => sum + Math.max(0, startOffset), 0);
}
