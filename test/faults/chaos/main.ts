/**
 * `npm run chaos -- [--kills N] [--only NAME] [--rate R] [--partitions P] [--losses-only] [--json
 * FILE] [--keep] [--groups | --transactions | --queues] [--client NAME] [--records N] [--jobs N]
 * [--faults N]`
 *
 * Starts three broker processes on this machine, keeps a steady acks=all load on them, and kills,
 * freezes and restarts them. Prints how long each failover took and whether records were lost.
 * `--groups` does the same with the instances of a consumer group. test/README.md describes
 * `--transactions` and `--queues`.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import Table from 'cli-table3';
import { HistoryFile } from '../history/history-file.ts';
import { TestCluster, type ClusterOptions } from '../../lib/cluster.ts';
import { freeze } from './freeze.ts';
import { leaderKills } from './leader-kills.ts';
import { rollingRestart } from './rolling-restart.ts';
import { wholeClusterKill } from './whole-cluster-kill.ts';
import { bars, isAboutSpeed, judge, type Context, type Figures } from './figures.ts';

const { values } = parseArgs({
  options: {
    kills: { type: 'string', default: '20' },
    only: { type: 'string' },
    rate: { type: 'string', default: '2400' },
    partitions: { type: 'string', default: '6' },
    freezes: { type: 'string', default: '1' },
    json: { type: 'string' },
    keep: { type: 'boolean', default: false },
    groups: { type: 'boolean', default: false },
    transactions: { type: 'boolean', default: false },
    queues: { type: 'boolean', default: false },
    client: { type: 'string', default: 'sdk' },
    records: { type: 'string', default: '100000' },
    jobs: { type: 'string', default: '100000' },
    faults: { type: 'string', default: '30' },
    /** Missed bars only count as failures if they are about lost records, not about speed. */
    'losses-only': { type: 'boolean', default: false },
  },
});

interface Suite {
  readonly scenarios: Readonly<Record<string, (context: Context) => Promise<Figures>>>;
  readonly settings?: ClusterOptions['settings'];
}

const kills = Number(values.kills);
const SCENARIOS: Suite['scenarios'] = {
  leader: (context) => leaderKills(context, { kills, controllerToo: false }),
  controller: (context) => leaderKills(context, { kills, controllerToo: true }),
  freeze: (context) => freeze(context, { freezes: Number(values.freezes), frozenMs: 20_000 }),
  rolling: (context) => rollingRestart(context),
  whole: (context) => wholeClusterKill(context),
};

const { scenarios, settings = {} } = await chosenSuite();
const names = values.only?.split(',') ?? Object.keys(scenarios);
const all: Record<string, number> = {};
let missed = 0;
for (const name of names) {
  const scenario = scenarios[name] ?? unknown('scenario', name, Object.keys(scenarios));
  console.log(`\n${name} …`);
  const cluster = await TestCluster.start({ settings });
  let failed = false;
  let relevo: Relevo | undefined;
  try {
    relevo = await Relevo.connect({ brokers: cluster.bootstrap });
    const figures = await scenario({
      cluster,
      relevo,
      topic: `chaos-${name}`,
      partitions: Number(values.partitions),
      ratePerSecond: Number(values.rate),
      history: new HistoryFile(join(cluster.directory, 'history.jsonl')),
      say: (line) => console.log(`  ${line}`),
    });
    missed += print(name, figures);
    failed = Object.entries(figures).some(
      ([figure, value]) => !isAboutSpeed(figure) && judge(figure, value) === 'missed',
    );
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
  if ([values.groups, values.transactions, values.queues].filter(Boolean).length > 1) {
    refuse('use only one of --groups, --transactions and --queues');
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
    const client = clientAmong(['sdk', 'java', 'librdkafka', 'copier']);
    const options = { client, records: count('records'), faults: count('faults') };
    return {
      scenarios: { transactions: (context) => transactions(context, options) },
      settings: TRANSACTION_SETTINGS,
    };
  }
  if (values.queues) {
    const { queues, queueScaling } = await import('./queues.ts');
    const client = clientAmong(['sdk', 'java']);
    const options = { client, jobs: count('jobs'), faults: count('faults') };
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
  return known.find((name) => name === values.client) ?? unknown('client', values.client, known);
}

function count(option: 'records' | 'jobs' | 'faults'): number {
  const text = values[option];
  if (/^[1-9]\d{0,6}$/.test(text)) return Number(text);
  return refuse(`--${option} must be a number from 1 to 9999999, but is "${text}"`);
}

function unknown(what: string, name: string, known: readonly string[]): never {
  return refuse(`unknown ${what} "${name}"; use one of: ${known.join(', ')}`);
}

function refuse(message: string): never {
  console.error(message);
  process.exit(2);
}

function print(name: string, figures: Figures): number {
  const table = new Table({ head: [name, 'seen', 'bar', ''] });
  let misses = 0;
  for (const [figure, value] of Object.entries(figures)) {
    const verdict = judge(figure, value);
    const counts = !values['losses-only'] || !isAboutSpeed(figure);
    if (verdict === 'missed' && counts) misses++;
    table.push([figure, Math.round(value * 10) / 10, bars[figure]?.text ?? '', verdict]);
  }
  console.log(table.toString());
  return misses;
}

if (values.json !== undefined) writeFileSync(values.json, `${JSON.stringify(all, null, 2)}\n`);
console.log(missed === 0 ? '\nall bars were met' : `\n${missed} bar(s) were missed`);
process.exit(missed === 0 ? 0 : 1);
