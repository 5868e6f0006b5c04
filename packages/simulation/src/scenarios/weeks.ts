/**
 * Weeks pass under the default settings, while groups, processors and queues are stopped, paused,
 * failing or late. `workloads/weeks/ledger.ts` says what must become of each record.
 *
 * All wall clocks skip most of a day at a time, which is too little for a pause of expiry. Timers
 * do not see a skip, so the periodic checks are set to run often. No limit or policy is set.
 */
import { failOnAnomalies } from '../cluster/run.ts';
import type { Scenario } from '../cluster/run.ts';
import { LIVENESS_TIMEOUT_MS } from '../cluster/simulated-cluster.ts';
import { runRandomOutage } from '../faults/outages.ts';
import { DAY_MS, WallClockFaults } from '../faults/wall-clocks.ts';
import { scriptedScenario } from '../workloads/rig.ts';
import type { SimulatedClusterFixture } from '../workloads/rig.ts';
import { RETENTION_MS, WorkLedger } from '../workloads/weeks/ledger.ts';
import { POISON, Reader } from '../workloads/weeks/reader.ts';
import type { ReaderKind } from '../workloads/weeks/reader.ts';
import type { Prng } from '../world/prng.ts';

const TOPICS = ['orders', 'emails'];
const PARTITIONS = 2;
const KINDS: readonly ReaderKind[] = ['group', 'processor', 'queue'];
const CHECK_MS = 1_000;
const SETTINGS = {
  'log.retention.check.interval.ms': `${CHECK_MS}`,
  'offsets.retention.check.interval.ms': `${CHECK_MS}`,
  // Few partitions and slow heartbeats make a long run cheap.
  'offsets.topic.num.partitions': '2',
  'share.coordinator.state.topic.num.partitions': '1',
  'transaction.state.log.num.partitions': '1',
  'controller.quorum.heartbeat.interval.ms': '400',
  'controller.quorum.election.timeout.ms': '1200',
  'broker.heartbeat.interval.ms': '500',
  'broker.session.timeout.ms': '2500',
};

/** What a reader does for some days. A processor cannot pause, and is stopped instead. */
type Spell = 'running' | 'stopped' | 'paused';
const SPELLS: readonly Spell[] = ['running', 'stopped', 'stopped', 'paused'];
const SPELL_DAYS_MAX = 20;
const DATABASE_OUTAGE_MS = 10_000;

interface Stage extends SimulatedClusterFixture {
  readonly prng: Prng;
  readonly clocks: WallClockFaults;
  readonly ledger: WorkLedger;
  readonly readers: readonly Reader[];
  readonly pausedQueues: Set<Reader>;
}

export const weeksScenario: Scenario = scriptedScenario('weeks', async ({ world, prng, start }) => {
  const rig = await start({ settings: () => SETTINGS });
  for (const topic of TOPICS) await rig.client.admin.createTopic({ topic, partitions: PARTITIONS });
  const readers: Reader[] = [];
  for (const kind of [...KINDS, prng.pick(KINDS)])
    readers.push(await createReader(rig, prng, kind, `${kind}-${readers.length}`));
  const hosts = readers.map(({ plan }) => plan.name);
  const clocks = new WallClockFaults(world, rig.cluster.ids, hosts);
  const ledger = new WorkLedger(rig, () => clocks.trueMs);
  const stage: Stage = { ...rig, prng, clocks, ledger, readers, pausedQueues: new Set() };

  const inDays = (least: number, most: number): number =>
    clocks.trueMs + prng.integer(least, most) * DAY_MS;
  // The first spell of a late reader begins after some days.
  const changesMs = new Map(readers.map((each) => [each, prng.chance(0.25) ? inDays(1, 18) : 0]));
  const begun = new Set<Reader>();
  for (const endMs = inDays(21, 35); clocks.trueMs < endMs; await passDay(stage)) {
    for (const [reader, dueMs] of changesMs) {
      if (clocks.trueMs < dueMs) continue;
      const spell = begun.has(reader) ? prng.pick(SPELLS) : 'running';
      begun.add(reader);
      await beginSpell(stage, reader, spell);
      changesMs.set(reader, spell === 'running' ? inDays(0, 4) : inDays(1, SPELL_DAYS_MAX));
    }
    await liveThroughDay(stage);
  }

  for (const reader of readers) await beginSpell(stage, reader, 'running');
  await untilEmpty(stage, async () => {
    for (const reader of readers) await reader.passGap();
    return ledger.unsettled();
  });
  // Nothing is unfinished now, so retention must go on. Dead letters stay all the same.
  for (const reader of readers) await reader.stop('close');
  for (const endMs = clocks.trueMs + RETENTION_MS; clocks.trueMs < endMs;) await passDay(stage);
  await untilEmpty(stage, () => ledger.remaining());
  failOnAnomalies(await ledger.unsettled());
});

async function createReader(
  rig: SimulatedClusterFixture,
  prng: Prng,
  kind: ReaderKind,
  name: string,
): Promise<Reader> {
  // Without dead letters, a poisoned record would stop a group for good.
  const deadLetterTopic = kind !== 'queue' || prng.chance(0.5) ? `${name}-failed` : undefined;
  const outputTopic = `${name}-output`;
  for (const topic of [deadLetterTopic, kind === 'processor' ? outputTopic : undefined])
    if (topic !== undefined) await rig.client.admin.createTopic({ topic, partitions: 1 });
  return new Reader(rig, { name, kind, topic: prng.pick(TOPICS), deadLetterTopic, outputTopic });
}

async function beginSpell(stage: Stage, reader: Reader, spell: Spell): Promise<void> {
  const { world, client, prng, ledger, pausedQueues } = stage;
  const { name, kind } = reader.plan;
  world.note('plan', name, spell);
  world.count(`weeks: a ${kind} is ${spell}`);
  if (spell === 'paused' && kind === 'queue') {
    await client.admin.queues.pause(name);
    pausedQueues.add(reader);
  } else if (spell === 'paused' && kind === 'group') {
    reader.pause();
  } else {
    await reader.stop(prng.chance(0.7) ? 'close' : 'kill');
    if (spell !== 'running') return;
    if (pausedQueues.delete(reader)) await client.admin.queues.resume(name);
    await reader.start();
    await ledger.open(reader);
  }
}

async function liveThroughDay(stage: Stage): Promise<void> {
  const { world, cluster, prng, readers } = stage;
  const failing = prng.chance(0.04) ? readers.filter(() => prng.chance(0.6)) : [];
  for (const reader of failing) reader.isDatabaseAway = true;
  for (const topic of TOPICS)
    if (failing.length > 0 || prng.chance(0.25)) await write(stage, topic);
  if (failing.length > 0) {
    world.count('weeks: a database is away');
    await world.sleep(DATABASE_OUTAGE_MS);
    for (const reader of failing) reader.isDatabaseAway = false;
  }
  if (prng.chance(0.04)) await deleteRecords(stage);
  if (prng.chance(0.06)) await runRandomOutage(cluster, prng, 3_000);
  for (const reader of readers) await reader.passGap();
}

/** Writes a few records. Sometimes they are an import of events that are a month old. */
async function write({ client, prng, clocks, ledger }: Stage, topic: string): Promise<void> {
  const sentMs = clocks.trueMs;
  const dated = prng.chance(0.2) ? { timestamp: sentMs - 30 * DAY_MS } : {};
  const records = Array.from({ length: prng.integer(1, 4) }, () => ({
    topic,
    partition: prng.integer(0, PARTITIONS - 1),
    value: prng.chance(0.15) ? POISON : 'work',
    ...dated,
  }));
  const producer = client.producer();
  for (const record of records)
    ledger.acknowledged(await producer.send(record), record.value, sentMs);
  await producer.close();
}

/** An operator deletes a partition's records, whether they are finished or not. */
async function deleteRecords({ client, prng, ledger }: Stage): Promise<void> {
  const topic = prng.pick(TOPICS);
  const { partition, offset } = prng.pick(await client.admin.listOffsets({ topic }));
  ledger.removing({ topic, partition, offset });
  await client.admin.deleteRecords({ topic, partitions: [partition], before: offset });
}

async function passDay({ world, prng, clocks, ledger }: Stage): Promise<void> {
  clocks.skipTime(prng.between(0.8, 0.98) * DAY_MS);
  await world.sleep(1.2 * CHECK_MS);
  await ledger.checkLogs();
  await ledger.checkReaders();
}

/** Waits until `find` returns no more anomalies. */
async function untilEmpty({ world }: Stage, find: () => Promise<string[]>): Promise<void> {
  for (const endMs = world.nowMs + 2 * LIVENESS_TIMEOUT_MS; ; await world.sleep(CHECK_MS)) {
    const anomalies = await find();
    if (anomalies.length === 0) return;
    if (world.nowMs > endMs) failOnAnomalies(anomalies);
  }
}
