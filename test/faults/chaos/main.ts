/**
 * `npm run chaos -- [--kills N] [--only NAME] [--rate R] [--partitions P] [--losses-only] [--json
 * FILE] [--keep] [--groups | --transactions | --queues | --streams | --connectors | --mqtt | --archive | --scale | --busy | --zones | --mirror | --failover] [--client NAME]
 * [--records N] [--jobs N] [--devices N] [--faults N] [--seed N] [--mib N] [--points N]
 * [--loops N] [--seconds N] [--one-session] [--peers] [--store minio|azurite]`
 *
 * Starts three broker processes on this machine, keeps a steady acks=all load on them, and kills,
 * freezes and restarts them. Prints how long each failover took and whether records were lost.
 * `--groups` does the same with the instances of a consumer group. test/README.md describes
 * `--transactions`, `--queues`, `--streams`, `--connectors`, `--mqtt`, `--archive`, `--scale`, `--busy`, `--zones`, `--mirror` and `--failover`.
 */
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { printFigures, type Bars, type Figures } from '../../lib/figures.ts';
import { refuse, refuseUnknown, chosen, countOf, writeJson } from '../../lib/command.ts';
import { HistoryFile } from '../history/history-file.ts';
import { LONG_TIMEOUTS, TestCluster, type ClusterOptions } from '../../lib/cluster.ts';
import { freeze } from './freeze.ts';
import { leaderKills } from './leader-kills.ts';
import { CLIENTS_OF, MODES, SUBJECTS } from './modes.ts';
import { rollingRestart } from './rolling-restart.ts';
import { wholeClusterKill } from './whole-cluster-kill.ts';
import { bars, isAboutSpeed, type Context } from './figures.ts';

const modeOptions = Object.fromEntries(
  MODES.map((mode) => [mode, { type: 'boolean', default: false }]),
) as Record<(typeof MODES)[number], { type: 'boolean'; default: false }>;
const { values } = parseArgs({
  options: {
    ...modeOptions,
    kills: { type: 'string', default: '20' },
    only: { type: 'string' },
    rate: { type: 'string' },
    partitions: { type: 'string' },
    freezes: { type: 'string', default: '1' },
    json: { type: 'string' },
    keep: { type: 'boolean', default: false },
    points: { type: 'string', default: '10' },
    store: { type: 'string', default: 'minio' },
    devices: { type: 'string', default: '200' },
    seed: { type: 'string', default: '1' },
    mib: { type: 'string', default: '2048' },
    loops: { type: 'string', default: '40' },
    seconds: { type: 'string', default: '120' },
    'one-session': { type: 'boolean', default: false },
    peers: { type: 'boolean', default: false },
    client: { type: 'string' },
    records: { type: 'string' },
    jobs: { type: 'string', default: '100000' },
    faults: { type: 'string' },
    /** Missed bars only count as failures if they are about lost records, not about speed. */
    'losses-only': { type: 'boolean', default: false },
  },
});

interface Suite {
  readonly scenarios: Readonly<Record<string, (context: Context) => Promise<Figures>>>;
  readonly settings?: ClusterOptions['settings'];
  readonly cluster?: ClusterOptions;
  readonly ratePerSecond?: number;
  readonly bars?: Bars;
}

const COUNT_MAX = 9_999_999;
const partitions = Number(values.partitions ?? (values.scale ? 100 : 6));
const faults = countOf('faults', values.faults ?? (values.connectors ? '8' : '30'), COUNT_MAX);
const kills = Number(values.kills);
const SCENARIOS: Suite['scenarios'] = {
  leader: (context) => leaderKills(context, { kills, controllerToo: false }),
  controller: (context) => leaderKills(context, { kills, controllerToo: true }),
  freeze: (context) => freeze(context, { freezes: Number(values.freezes), frozenMs: 20_000 }),
  rolling: (context) => rollingRestart(context),
  whole: (context) => wholeClusterKill(context),
};

const suite = await chosenSuite();
const { scenarios, settings = {} } = suite;
const all: Record<string, number> = {};
let missed = 0;
for (const [name, scenario] of chosen('scenario', values.only, scenarios)) {
  console.log(`\n${name} …`);
  const cluster = await TestCluster.start({ ...suite.cluster, settings });
  let failed = false;
  let relevo: Relevo | undefined;
  try {
    relevo = await Relevo.connect({ brokers: cluster.bootstrap });
    const figures = await scenario({
      cluster,
      relevo,
      topic: `chaos-${name}`,
      partitions,
      ratePerSecond: Number(values.rate ?? suite.ratePerSecond ?? 2400),
      history: new HistoryFile(join(cluster.directory, 'history.jsonl')),
      say: (line) => console.log(`  ${line}`),
    });
    const misses = printFigures(name, figures, suite.bars ?? bars);
    const losses = misses.filter((figure) => !isAboutSpeed(figure));
    missed += (values['losses-only'] ? losses : misses).length;
    failed = losses.length > 0;
    Object.assign(all, figures);
  } catch (error) {
    failed = true;
    missed++;
    console.error(`${name} failed:`, error);
  } finally {
    await relevo?.close().catch(console.error);
    const keep = failed || values.keep;
    if (keep) console.error(`the data and logs are kept in ${cluster.directory}`);
    await cluster.destroy({ keep });
  }
}

/** Suites are loaded on demand, because `bench:peers` also runs this program with earlier versions of Relevo. */
async function chosenSuite(): Promise<Suite> {
  if (MODES.filter((name) => values[name]).length > 1)
    refuse(`use only one of --${MODES.join(', --')}`);
  if (values.connectors) {
    const { connector } = await import('./connectors/connectors.ts');
    const { TRANSACTION_SETTINGS } = await import('./transactions.ts');
    const records = countOf('records', values.records ?? '100000', COUNT_MAX);
    const scenarioOf = (name: string) => (context: Context) =>
      connector(context, { name, records, faults });
    return {
      scenarios: Object.fromEntries(SUBJECTS.map((name) => [name, scenarioOf(name)])),
      settings: TRANSACTION_SETTINGS,
    };
  }
  if (values.mqtt) {
    const { mqtt } = await import('./mqtt.ts');
    const { WITH_MQTT } = await import('../../lib/mqtt-ports.ts');
    const options = {
      devices: countOf('devices', values.devices, 5000),
      records: countOf('records', values.records ?? '100000', COUNT_MAX),
      faults,
    };
    return { scenarios: { mqtt: (context) => mqtt(context, options) }, cluster: WITH_MQTT };
  }
  if (values.archive) {
    const { archive, startStore } = await import('./archive.ts');
    const options = {
      records: countOf('records', values.records ?? '30000', COUNT_MAX),
      faults,
      points: countOf('points', values.points, 1000),
      store: await startStore(values.store),
    };
    return {
      scenarios: { archive: (context) => archive(context, options) },
      settings: options.store.settings,
    };
  }
  if (values.scale) {
    const { scale, SCALE_BARS, scaleSettings } = await import('./scale.ts');
    const options = {
      mebibytes: countOf('mib', values.mib, COUNT_MAX),
      clients: values.client === undefined ? CLIENTS_OF.scale : [clientAmong(CLIENTS_OF.scale)],
    };
    return {
      scenarios: {
        calm: (context) => scale(context, { ...options, kills: false }),
        kills: (context) => scale(context, { ...options, kills: true }),
      },
      settings: scaleSettings(partitions),
      ratePerSecond: 400,
      bars: SCALE_BARS,
    };
  }
  if (values.busy) {
    const { busy, busyBesideKafka } = await import('./busy.ts');
    const options = {
      loops: countOf('loops', values.loops, 1000),
      seconds: countOf('seconds', values.seconds, 3600),
      ownSessions: !values['one-session'],
    };
    const kafka = (context: Context): Promise<Figures> => busyBesideKafka(context, options);
    return {
      scenarios: { busy: (context) => busy(context, options), ...(values.peers && { kafka }) },
      // This process is starved too. At a high rate, its own pauses would be measured.
      ratePerSecond: 100,
      cluster: { ownSessions: options.ownSessions },
    };
  }
  if (values.zones) {
    const { zones, readerCommands, ZONE_BARS } = await import('./zones.ts');
    const { ZoneNetwork } = await import('./zone-network.ts');
    const commands = readerCommands();
    const network = await ZoneNetwork.start();
    return {
      scenarios: { zones: (context) => zones(context, network, commands) },
      cluster: network.cluster,
      ratePerSecond: 300,
      bars: ZONE_BARS,
    };
  }
  if (values.mirror) {
    const { mirror, MIRROR_BARS, MIRROR_SETTINGS } = await import('./mirror.ts');
    const rounds = values.faults === undefined ? 3 : faults;
    return {
      scenarios: { mirror: (context) => mirror(context, rounds) },
      settings: { ...LONG_TIMEOUTS, ...MIRROR_SETTINGS },
      cluster: { ownSessions: true },
      bars: MIRROR_BARS,
    };
  }
  if (values.failover) {
    const { failover, FAILOVER_BARS } = await import('./failover.ts');
    return {
      scenarios: { failover },
      settings: LONG_TIMEOUTS,
      cluster: { ownSessions: true },
      bars: FAILOVER_BARS,
    };
  }
  if (values.groups) {
    const { groups, GROUP_SESSION_MS } = await import('./groups.ts');
    return {
      scenarios: { groups },
      settings: { 'group.consumer.session.timeout.ms': GROUP_SESSION_MS },
    };
  }
  if (values.transactions) {
    const { transactions, TRANSACTION_SETTINGS } = await import('./transactions.ts');
    const client = clientAmong(CLIENTS_OF.transactions);
    const options = {
      client,
      records: countOf('records', values.records ?? '100000', COUNT_MAX),
      faults,
    };
    return {
      scenarios: { transactions: (context) => transactions(context, options) },
      settings: TRANSACTION_SETTINGS,
    };
  }
  if (values.streams) {
    const { streams } = await import('./streams.ts');
    const { TRANSACTION_SETTINGS } = await import('./transactions.ts');
    const options = {
      records: countOf('records', values.records ?? '200000', COUNT_MAX),
      faults,
      seed: countOf('seed', values.seed, COUNT_MAX),
    };
    return {
      scenarios: { streams: (context) => streams(context, options) },
      // Results have the timestamps of the input, which are years old.
      settings: { ...TRANSACTION_SETTINGS, 'log.retention.ms': -1 },
    };
  }
  if (values.queues) {
    const { queues, queueScaling } = await import('./queues.ts');
    const client = clientAmong(CLIENTS_OF.queues);
    const options = {
      client,
      jobs: countOf('jobs', values.jobs, COUNT_MAX),
      faults,
    };
    return {
      scenarios: {
        unordered: (context) => queues(context, { ...options, ordering: 'none' }),
        ordered: (context) => queues(context, { ...options, ordering: 'key' }),
        scaling: (context) => queueScaling(context, client),
      },
    };
  }
  return { scenarios: SCENARIOS };
}

function clientAmong<const Name extends string>(known: readonly Name[]): Name {
  const { client = 'sdk' } = values;
  return known.find((name) => name === client) ?? refuseUnknown('client', client, known);
}

writeJson(values.json, all);
console.log(missed === 0 ? '\nall bars were met' : `\n${missed} bar(s) were missed`);
process.exit(missed === 0 ? 0 : 1);
