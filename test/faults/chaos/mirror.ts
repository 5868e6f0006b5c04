/**
 * A shop moves from three brokers of Apache Kafka to Relevo with `relevo mirror`. Brokers on both sides are killed under load,
 * and during the promotion. Kafka's Java consumer compares the sides, the applications go on, and `verify` must find a forgery.
 */
import assert from 'node:assert/strict';
import { readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { LOG_OVERHEAD, writeCrc } from '@relevo/record/batch-header';
import { crc32c } from '@relevo/record/crc32c';
import type { MirrorStatus, VerifiedPartition } from '@relevo/rpc/gen/client/mirrors';
import { KafkaCluster } from '../../bench/kafka.ts';
import type { Bars, Figures } from '../../lib/figures.ts';
import { until } from '../../lib/wait.ts';
import { checkCopy } from './copy-checker.ts';
import { anomalyFigures, type Context } from './figures.ts';
import { checkCounts, compareLogs, recordsOf, type Logs } from './mirror-checker.ts';
import { APPLICATIONS, SESSION_MS, Shop } from './mirror-shop.ts';
import { relevoCommand } from './relevo-command.ts';

const MIRROR = 'old';
const WAIT = { deadlineMs: 180_000, everyMs: 1000 };
const SOME = { least: 1 };
const RECORDS_PER_STEP = 3000;

/** Both clusters compact often. */
export const MIRROR_SETTINGS = {
  'log.cleaner.backoff.ms': 1000,
  'log.cleaner.dedupe.buffer.size': 2 ** 21,
};
const KAFKA_SETTINGS = Object.entries({
  ...MIRROR_SETTINGS,
  'offsets.topic.num.partitions': 3,
  'transaction.state.log.num.partitions': 3,
  'transaction.abort.timed.out.transaction.cleanup.interval.ms': 1000,
  'group.consumer.min.session.timeout.ms': SESSION_MS,
  'group.consumer.session.timeout.ms': SESSION_MS,
  // A broker that has returned leads again when it is killed next.
  'leader.imbalance.check.interval.seconds': 5,
}).map((pair) => pair.join('='));

export const MIRROR_BARS: Bars = {
  committedDifferences: 0,
  uncommittedDifferences: 0,
  lostAfterPromotion: 0,
  abortedOrders: SOME,
  tombstones: SOME,
  logStart: SOME,
  ...Object.fromEntries(
    APPLICATIONS.flatMap((name) => [
      ...['Lost', 'Duplicated', 'Reordered', 'Foreign'].map((kind) => [name + kind, 0] as const),
      ...['DoneAtKafka', 'LeftAtKafka'].map((kind) => [name + kind, SOME] as const),
    ]),
  ),
};

interface Move extends Context {
  readonly kafka: KafkaCluster;
  readonly shop: Shop;
}

export async function mirror(context: Context, faults: number): Promise<Figures> {
  // Kafka's brokers live for about a minute, so the optimizing compiler only slows their starts.
  process.env['JAVA_TOOL_OPTIONS'] ??= '-XX:TieredStopAtLevel=1';
  const kafka = new KafkaCluster(KAFKA_SETTINGS);
  const move = { ...context, kafka, shop: new Shop(context.cluster.directory) };
  try {
    await kafka.start(3);
    const figures = await copyUnderFaults(move, faults);
    await promoteUnderFaults(move);
    Object.assign(figures, await compareSides(move), await continueAtRelevo(move));
    await findForgery(move);
    return figures;
  } finally {
    await move.shop.end();
    await kafka.stop();
  }
}

async function copyUnderFaults(move: Move, faults: number): Promise<Figures> {
  const { kafka, shop, say } = move;
  say('filling Kafka');
  await shop.createTopics(kafka.bootstrap);
  await shop.run('write', kafka.bootstrap);
  await untilWritten(move);
  const gapsBeforeCopy = await untilCompacted(move, 0);
  await shop.run('age', kafka.bootstrap);
  const selection = ['--topics', 'shop.*', '--follow-log-start', '.*-repartition'];
  await command(move, ['create', '--from', kafka.bootstrap, ...selection]);
  // The mirror must notice the topics that Kafka Streams creates.
  await shop.startApplications(kafka.bootstrap);
  await untilProcessed(move, kafka.bootstrap, 1);
  await untilStatus(move, 'a copy of the repartition topic', ({ topics }) =>
    topics.some(
      ({ name, partitions }) => name.endsWith('-repartition') && partitions[0].endOffset > 0,
    ),
  );

  say('pausing until Kafka has compacted and deleted unread records');
  await command(move, ['pause']);
  await untilWritten(move);
  const gapsDuringCopy = await untilCompacted(move, shop.receipts().length);
  await command(move, ['resume']);
  const skippedOf = ({ topics }: MirrorStatus): number =>
    topics.flatMap(({ partitions }) => partitions).reduce((sum, at) => sum + at.skipped, 0);
  const skipped = skippedOf(await untilStatus(move, 'a gap', (status) => skippedOf(status) > 0));

  for (let round = 0; round < faults; round++) {
    await Promise.all([crashKafka(move, 1 + (round % 3)), crashRelevo(move, 3 - (round % 3))]);
    await untilWritten(move);
  }
  await command(move, ['verify']);
  assert.match(await command(move, ['promote', '--execute'], 1), /still grows/);
  return { gapsBeforeCopy, gapsDuringCopy, skippedInRepartition: skipped };
}

/** A low rate limit keeps the topics in `promoting` until the brokers are dead. */
async function promoteUnderFaults(move: Move): Promise<void> {
  const { shop, relevo, cluster, say } = move;
  say('stopping the applications midway');
  await command(move, ['alter', '--rate', '1KiB']);
  await untilWritten(move);
  await shop.stopApplications();
  await untilWritten(move);
  await shop.run('stop-writing');
  await until(
    'a promotion without blockers',
    async () => {
      // A killed application's transaction gets a marker when it expires, even if it has no record yet.
      assert.equal(await shop.run('transactions', move.kafka.bootstrap), '[]');
      assert.deepEqual((await relevo.admin.mirrors.promote(MIRROR)).blockers, []);
      return true;
    },
    WAIT,
  );

  const kills = async (): Promise<void> => {
    await untilStatus(move, 'the promotion to begin', ({ state }) => state === 'promoting');
    say('killing the coordinator during the promotion');
    await Promise.all([cluster.broker(1).kill(), move.kafka.broker(2).kill()]);
    const after = await untilStatus(move, 'a status', () => true);
    assert.equal(after.state, 'promoting');
    cluster.broker(1).start();
    await Promise.all([cluster.ready(), move.kafka.broker(2).start()]);
    await command(move, ['alter', '--rate', '100MiB']);
    // The last steps cannot be held up, so this kill hits another one in each run.
    const { state } = await untilStatus(move, 'the last records', ({ lag }) => lag === 0, 20);
    say(`all records are copied, and the mirror is ${state}`);
    await crashRelevo(move, 1);
  };
  await Promise.all([command(move, ['promote', '--execute']), kills()]);
  assert.match(await command(move, ['status']), /promoted/);
}

async function compareSides(move: Move): Promise<Figures> {
  const { kafka, cluster, shop, say } = move;
  const sides = [kafka.bootstrap, cluster.kafka];
  const committed = await Promise.all(sides.map((brokers) => shop.read(brokers, 'committed')));
  const [source, copy] = await Promise.all(sides.map((at) => shop.read(at, 'uncommitted')));
  const differences = {
    committedDifferences: compareLogs(committed[0], committed[1]),
    uncommittedDifferences: compareLogs(source, copy, committed),
  };
  const orders = recordsOf(committed[0], 'shop-orders').length;
  const figures: Figures = {
    ...anomalyFigures('', differences, say),
    comparedRecords: Object.values(copy).flatMap(({ records }) => records).length,
    abortedOrders: recordsOf(source, 'shop-orders').length - orders,
    tombstones: recordsOf(committed[1], 'shop-stock').filter(({ value }) => value === null).length,
    logStart: copy['shop-trimmed/0'].start,
  };
  for (const name of APPLICATIONS) {
    const done = recordsOf(committed[0], `shop-by-${name}`).length;
    figures[`${name}DoneAtKafka`] = done;
    figures[`${name}LeftAtKafka`] = orders - done;
  }
  await command(move, ['verify']);
  return figures;
}

async function continueAtRelevo(move: Move): Promise<Figures> {
  const { cluster, shop, say } = move;
  say('going on at Relevo');
  const earlier = shop.receipts().length;
  await shop.startApplications(cluster.kafka);
  await shop.run('write', cluster.kafka);
  await untilWritten(move);
  await shop.run('stop-writing');
  const receipts = shop.receipts().slice(earlier);
  const plain = await shop.read(cluster.kafka, 'uncommitted', '(?!prices|stock).*');
  const figures = anomalyFigures('', { lostAfterPromotion: missingIn(plain, receipts) }, say);
  const orders = recordsOf(await shop.read(cluster.kafka, 'committed', 'orders'), 'shop-orders');
  // If an application has skipped records, the checks below name them.
  await untilProcessed(move, cluster.kafka, orders.length).catch((error) => say(String(error)));
  await shop.stopApplications();
  const outputs = await shop.read(cluster.kafka, 'committed', 'by-.*');
  for (const name of APPLICATIONS) {
    const check = name === 'streams' ? checkCounts : checkCopy;
    const anomalies = check(orders, recordsOf(outputs, `shop-by-${name}`));
    Object.assign(figures, anomalyFigures(name, anomalies, say));
  }
  return figures;
}

/** One byte of a copied value changes in all replicas. The batch gets a valid CRC, so only a comparison can notice. */
async function findForgery(move: Move): Promise<void> {
  const { cluster, shop, say } = move;
  await command(move, ['verify']);
  const before = await shop.read(cluster.kafka, 'committed', 'none');
  const { offset, value } = before['shop-none/1'].records.filter((at) => at.value !== null)[50];
  say(`changing offset ${offset} of shop-none/1 on disk`);
  await Promise.all(cluster.brokers.map((broker) => broker.stop(WAIT.deadlineMs)));
  for (const broker of cluster.brokers) {
    forge(broker.directory, String(value));
    broker.start();
  }
  await cluster.ready();
  assert.equal(compareLogs(before, await shop.read(cluster.kafka, 'committed', 'none')).length, 1);
  const verified: { partitions: VerifiedPartition[] } = JSON.parse(
    await command(move, ['verify', '--json'], 1),
  );
  const found = verified.partitions
    .filter(({ difference }) => difference !== '')
    .map(({ topic, partition, difference }) => `${topic}/${partition}: ${difference}`)
    .join('\n');
  say(`verify has found ${found}`);
  assert.match(found, new RegExp(`^shop-none/1: .*\\b${offset}\\b.*$`));
}

function forge(directory: string, value: string): void {
  const file = readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .map((name) => join(directory, name))
    .find((path) => /shop-none.*\.log$/.test(path) && readFileSync(path).includes(value));
  assert(file !== undefined, `no segment in ${directory} has ${value}`);
  const bytes = readFileSync(file);
  const position = bytes.indexOf(value);
  const sizeAt = (at: number): number => LOG_OVERHEAD + bytes.readUInt32BE(at + 8);
  let batch = 0;
  while (batch + sizeAt(batch) <= position) batch += sizeAt(batch);
  bytes.write('X', position);
  writeCrc(bytes, batch, sizeAt(batch), crc32c);
  writeFileSync(file, bytes);
}

function command({ cluster }: Move, [verb, ...flags]: string[], exitCode = 0): Promise<string> {
  return relevoCommand(cluster, ['mirror', verb, MIRROR, ...flags], exitCode);
}

function crashKafka({ kafka, say }: Move, id: number): Promise<void> {
  say(`killing Kafka's broker ${id}`);
  return kafka.broker(id).crash();
}

async function crashRelevo({ cluster, say }: Move, id: number): Promise<void> {
  say(`killing Relevo's broker ${id}`);
  await cluster.broker(id).kill();
  cluster.broker(id).start();
  await cluster.ready();
}

function untilStatus(
  { relevo }: Move,
  what: string,
  holds: (status: MirrorStatus) => boolean,
  everyMs = 500,
): Promise<MirrorStatus> {
  let status: MirrorStatus | undefined;
  const ask = async () => {
    status = await relevo.admin.mirrors.status(MIRROR);
    return holds(status) && status;
  };
  return until(what, ask, { ...WAIT, everyMs, state: () => status });
}

async function untilWritten({ shop }: Move): Promise<void> {
  const goal = shop.receipts().length + RECORDS_PER_STEP;
  await until('the producers to go on', () => shop.receipts().length >= goal, WAIT);
}

async function untilProcessed({ shop }: Move, brokers: string, orders: number): Promise<void> {
  let counts: number[] = [];
  const ask = async () => {
    const logs = await shop.read(brokers, 'committed', 'by-.*');
    counts = APPLICATIONS.map((name) => recordsOf(logs, `shop-by-${name}`).length);
    return Math.min(...counts) >= orders;
  };
  await until(`the applications to reach ${orders}`, ask, { ...WAIT, state: () => counts });
}

/** Waits until each compacted partition at Kafka has lost records from receipt `first` on. Returns their number. */
function untilCompacted({ shop, kafka }: Move, first: number): Promise<number> {
  const ask = async () => {
    const receipts = shop.receipts().slice(first);
    const logs = await shop.read(kafka.bootstrap, 'uncommitted', 'prices|stock');
    const gaps = missingIn(logs, receipts);
    return Object.keys(logs).every((name) => gaps.some((at) => at.startsWith(name))) && gaps.length;
  };
  return until('Kafka to compact', ask, WAIT);
}

/** Returns the receipts for these logs that have no record. */
function missingIn(logs: Logs, receipts: readonly string[]): string[] {
  const present = new Set(
    Object.entries(logs).flatMap(([name, { records }]) =>
      records.map(({ offset, value }) => `${name} ${offset} ${value}`),
    ),
  );
  return receipts.filter((receipt) => receipt.split(' ')[0] in logs && !present.has(receipt));
}
