/**
 * `npm run bench -- failover [--only rate,switch,loss] [--rounds N] [--quick] [--strict] [--json FILE]`
 *
 * Sites of three brokers mirror a topic of 100 partitions, with the mirror's defaults.
 *
 * - `rate`: one source takes turns with two mirrors. The site of one runs 0.5 at metadata.version 16, and so asks for no moments.
 * - `switch`: the time from the last acknowledgement at the old site until a new client has one in every partition at the new site.
 * - `loss`: the source is killed when the next moment is due, so that it loses much. The figure is the age of the oldest lost acknowledgement.
 *
 * A rate is judged by the median of its rounds, and a time by its worst round. A missed bar is only a failure with --strict.
 */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { parseArgs } from 'node:util';
import { Relevo, type Producer } from '@relevo/client';
import { LONG_TIMEOUTS, TestCluster, nowMs } from '../lib/cluster.ts';
import { chosen, countOf, writeJson } from '../lib/command.ts';
import { median, printFigures, rounded } from '../lib/figures.ts';
import { pause, until } from '../lib/wait.ts';
import { PREVIOUS_COMMIT, earlierVersion } from '../upgrade/earlier-version.ts';

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    rounds: { type: 'string' },
    quick: { type: 'boolean', default: false },
    strict: { type: 'boolean', default: false },
    json: { type: 'string' },
  },
});

const ROUNDS = countOf('rounds', values.rounds ?? (values.quick ? '1' : '3'), 100);
const PARTITIONS = 100;
const GROUPS = ['billing', 'shipping', 'search'];
const TOPIC = 'orders';
const MIRROR = 'other';
const VALUE = randomBytes(100);
/** A run spans three moments. */
const RUN_MS = values.quick ? 500 : 6000;
const WRITE_EVERY_MS = 100;
const MOMENT_EVERY_MS = 2000;
const WAIT = { everyMs: 100 };
const BARS = { switchPauseMsMax: 5000, failoverLossMsMax: 5000, worstRateRatio: { least: 0.9 } };

type Site = Awaited<ReturnType<typeof startSite>>;
/** The site that has the applications comes first. A move reverses the order. */
type Sites = [Site, Site];
type Note = (figure: string, value: number) => void;

interface Load {
  readonly producers: number;
  readonly callers: number;
  readonly call: (
    producer: Producer,
    next: () => { topic: string; value: Buffer },
  ) => Promise<unknown>;
}

/** Transactions also fill an internal topic, which a mirror with moments must read. */
const LOADS: Record<string, Load> = {
  sends: { producers: 1, callers: 2000, call: (producer, next) => producer.send(next()) },
  transactions: {
    producers: 16,
    callers: 16,
    call: (producer, next) => producer.transaction((tx) => tx.send([next(), next()])),
  },
};

export async function run(): Promise<boolean> {
  const rows = chosen('row', values.only, {
    rate,
    switch: moves(switchOver),
    loss: moves(failOver),
  });
  const sites = await Promise.all([startSite('east'), startSite('west')]);
  const seen: Record<string, number[]> = {};
  try {
    for (const [, measure] of rows)
      await measure(sites, (figure, value) => {
        console.log(`round ${(seen[figure] ??= []).push(value)}: ${figure} ${rounded(value)}`);
      });
  } finally {
    await Promise.all(sites.map((site) => site.end()));
  }
  const medians = Object.fromEntries(
    Object.entries(seen).map(([name, all]) => [name, median(all)]),
  );
  const worst: Record<string, number> = {};
  for (const [name, all] of Object.entries(seen)) {
    if (name.endsWith('Ms')) worst[`${name}Max`] = Math.max(...all);
    if (name.endsWith('Ratio'))
      worst['worstRateRatio'] = Math.min(worst['worstRateRatio'] ?? Infinity, medians[name]);
  }
  printFigures('rounds', medians, {}, seen);
  writeJson(values.json, { ...seen, ...worst });
  return printFigures('worst', worst, BARS).length === 0 || !values.strict;
}

async function rate([source, target]: Sites, note: Note): Promise<void> {
  const release = earlierVersion(PREVIOUS_COMMIT);
  const older = await startSite('older', { 'metadata.version.max': 16 }, release.cli);
  const sides = Object.entries({ with: target, without: older });
  try {
    for (const [topic, site] of sides) {
      await source.createTopic(topic);
      await site.mirrors.create(topic, source.definitionFor(topic));
      await site.mirrors.pause(topic);
    }
    // Round 0 warms both sides up.
    for (let round = values.quick ? 1 : 0; round <= ROUNDS; round++) {
      for (const [name, load] of Object.entries(LOADS)) {
        const rates: Record<string, number> = {};
        for (const [topic, site] of round % 2 === 0 ? sides.toReversed() : sides) {
          await site.mirrors.resume(topic);
          if (site === target) await untilMoment(site, topic);
          const startMs = Date.now();
          rates[topic] = await callsPerS(source, topic, load);
          await until('the copy', async () => (await site.mirrors.status(topic)).lag === 0, WAIT);
          if (site === target) await untilMoment(site, topic, startMs);
          else assert.equal((await site.mirrors.status(topic)).moment, undefined);
          await site.mirrors.pause(topic);
        }
        if (round === 0) continue;
        note(`${name}PerS`, rates['with']);
        note(`${name}WithoutMomentsPerS`, rates['without']);
        note(`${name}Ratio`, rates['with'] / rates['without']);
      }
    }
    await target.mirrors.delete('with', { deleteTopics: true });
    for (const [topic] of sides) await source.relevo.admin.deleteTopic(topic);
  } finally {
    await older.end();
    release.remove();
  }
}

async function callsPerS({ relevo }: Site, topic: string, load: Load): Promise<number> {
  const producers = Array.from({ length: load.producers }, () => relevo.producer());
  let [records, calls] = [0, 0];
  const next = () => ({ topic, partition: records++ % PARTITIONS, value: VALUE });
  await Promise.all(producers.map((producer) => load.call(producer, next)));
  const startMs = nowMs();
  await Promise.all(
    Array.from({ length: load.callers }, async (_, at) => {
      for (; nowMs() < startMs + RUN_MS; calls++)
        await load.call(producers[at % producers.length], next);
    }),
  );
  const perS = (1000 * calls) / (nowMs() - startMs);
  await Promise.all(producers.map((producer) => producer.close()));
  return perS;
}

interface Ack {
  readonly partition: number;
  readonly offset: number;
  readonly atMs: number;
}

/** Each round moves the applications to the other site, and lets the old one follow. */
function moves(move: (sites: Sites, acks: readonly Ack[], note: Note) => Promise<void>) {
  return async (sites: Sites, note: Note): Promise<void> => {
    for (let round = 0; round < ROUNDS; round++, sites.reverse()) {
      const [from, to] = sites;
      if ((await from.mirrors.list()).length === 0) {
        await from.createTopic(TOPIC);
        await to.mirrors.create(MIRROR, from.definitionFor(TOPIC));
      } else await to.mirrors.rejoin(MIRROR, from.definitionFor(TOPIC), { execute: true });
      const { acks, stop } = await startApplications(from);
      await untilMoment(to, MIRROR);
      try {
        await move(sites, acks, note);
      } finally {
        await stop();
      }
    }
  };
}

async function switchOver([, to]: Sites, acks: readonly Ack[], note: Note): Promise<void> {
  const { groups } = await to.mirrors.switch(MIRROR, { execute: true });
  const client = await to.connect();
  const firsts = await client.producer().send(oneForEachPartition());
  note('switchPauseMs', nowMs() - acks[acks.length - 1].atMs);
  await client.close();
  assert.deepEqual(groups.toSorted(), GROUPS.toSorted());
  assert(
    acks.every(({ partition, offset }) => offset < firsts[partition].offset),
    'a record is stranded',
  );
}

async function failOver([from, to]: Sites, acks: readonly Ack[], note: Note): Promise<void> {
  const { moment } = await to.mirrors.status(MIRROR);
  assert(moment !== undefined);
  await pause(Math.max(moment.timeMs + MOMENT_EVERY_MS - Date.now(), 0));
  const killedMs = nowMs();
  await Promise.all(from.cluster.brokers.map((broker) => broker.kill()));
  const [{ handover }] = await to.mirrors.failover(MIRROR);
  note('failoverCommandMs', nowMs() - killedMs);
  assert.equal(handover?.moment?.isExact, true);
  const ends = await to.relevo.admin.listOffsets({ topic: TOPIC });
  const lost = acks.find(({ partition, offset }) => offset >= ends[partition].offset);
  note('failoverLossMs', killedMs - (lost?.atMs ?? killedMs));
  for (const broker of from.cluster.brokers) broker.start();
  await from.cluster.ready();
}

const oneForEachPartition = () =>
  Array.from({ length: PARTITIONS }, (_, partition) => ({ topic: TOPIC, partition, value: VALUE }));

/** Resolves when every group has committed a new record. The applications fail once their site is frozen or dead. */
async function startApplications(site: Site) {
  const relevo = await site.connect();
  const producer = relevo.producer();
  const acks: Ack[] = [];
  let failure = '';
  const failed = (error: unknown): void => void (failure = String(error));
  const timer = setInterval(() => {
    for (const record of oneForEachPartition())
      producer
        .send(record)
        .then(({ partition, offset }) => acks.push({ partition, offset, atMs: nowMs() }), failed);
  }, WRITE_EVERY_MS);
  for (const group of GROUPS)
    relevo
      .consumer({ group, topics: [TOPIC], from: 'earliest' })
      .run({ handler: () => undefined })
      .catch(failed);
  const wait = { ...WAIT, state: () => failure };
  const first = await until('an acknowledgement', () => acks.at(0), wait);
  for (const group of GROUPS) {
    const hasCommitted = async () =>
      (await relevo.admin.describeGroup(group)).partitions.some(
        ({ partition, offset = 0 }) => partition === first.partition && offset > first.offset,
      );
    await until(`a commit of ${group}`, hasCommitted, wait);
  }
  const stop = (): Promise<void> => {
    clearInterval(timer);
    return relevo.close().catch(failed);
  };
  return { acks, stop };
}

async function untilMoment({ mirrors }: Site, name: string, sinceMs = Date.now()): Promise<void> {
  const isReached = async () => {
    const { moment } = await mirrors.status(name);
    return moment?.isExact === true && moment.timeMs >= sinceMs;
  };
  await until('a new moment', isReached, WAIT);
}

async function startSite(name: string, more = {}, cli?: string) {
  const settings = {
    ...LONG_TIMEOUTS,
    'cluster.id': name,
    'deleted.topic.retention.ms': 0,
    ...more,
  };
  const cluster = await TestCluster.start({ ownSessions: true, settings, cli });
  const connect = () => Relevo.connect({ brokers: cluster.bootstrap, logLevel: 'silent' });
  const relevo = await connect();
  return {
    cluster,
    relevo,
    connect,
    mirrors: relevo.admin.mirrors,
    createTopic: async (topic: string) => {
      await relevo.admin.createTopic({ topic, partitions: PARTITIONS, replicationFactor: 3 });
      // This waits for the leaders, which a new mirror asks only once.
      await relevo.admin.listOffsets({ topic });
    },
    definitionFor: (topic: string) => ({
      source: { bootstrap: cluster.kafka.split(',') },
      options: { topics: [topic] },
    }),
    end: () => relevo.close().then(() => cluster.destroy()),
  };
}
