/**
 * `npm run suite -- observability [--required] [--keep]`
 *
 * Runs a real Prometheus with the rules of deploy/observability against three real brokers under
 * load. Every dashboard query and every rule expression must return data. Then the active
 * controller's broker is killed: alerts must fire, and clear when the broker is back. faster.ts
 * shortens the durations.
 *
 * Skipped without `prometheus` and `promtool`; with --required or CI=true this is a failure.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Relevo } from '@relevo/client';
import { activeController } from '../../lib/active-controller.ts';
import { nowMs, LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { ROOT } from '../../lib/paths.ts';
import { freePorts } from '../../lib/ports.ts';
import { printedIn } from '../../lib/printed.ts';
import { storeDirectory } from '../../lib/store-directory.ts';
import { until } from '../../lib/wait.ts';
import { untilHandedBack, Workload } from '../../lib/workload.ts';
import { RATE_INTERVAL, fasterConfig, fasterRules } from './faster.ts';
import { KafkaClients } from './kafka-clients.ts';
import { findProgram, Prometheus, promtool } from './prometheus.ts';
import { BusyGroups, SOON, STALLED } from './busy-groups.ts';
import { keepQueueBusy } from './busy-queue.ts';
import { withCertificate } from './certificate.ts';
import { dashboards, filledIn, FOLDER, metricsIn, queriesOf, read } from './sources.ts';
import { stallTransaction } from './stalled-transaction.ts';
import { startMirror } from './start-mirror.ts';

const TEST_RULES = printedIn('deploy/observability/README.md', 'promtool test').trim();
const JOB = 'relevo';
/** The alerts that must fire when a broker is lost, and clear when it is back. */
const RAISED = ['RelevoBrokerDown', 'RelevoUnderReplicated', 'RelevoOfflinePartitions'];
/** These depend on the machine, which may be busy with other work. */
const OF_THE_MACHINE = /Disk|Fsync|Produce|EventLoop|Memory/;
const TOPIC = 'observed';
/** RelevoMirrorLagGrowing has data only when Prometheus has run for 40 s. */
const DATA_DEADLINE_MS = 60_000;
const FIRE_DEADLINE_MS = 30_000;
const CLEAR_DEADLINE_MS = 40_000;

const { values } = parseArgs({
  options: {
    required: { type: 'boolean', default: false },
    /** Keeps the directory with logs and data. */
    keep: { type: 'boolean', default: false },
  },
});

process.exit(await main());

async function main(): Promise<number> {
  const program = findProgram('prometheus');
  const tool = findProgram('promtool');
  if (program === undefined || tool === undefined) {
    const required = values.required || process.env['CI'] === 'true';
    console.log(
      `${required ? 'FAILED' : 'SKIPPED'}: no prometheus and promtool on the PATH, so no alerts or ` +
        'dashboards were tested. Install them (Debian: apt-get install prometheus) and run this again.',
    );
    return required ? 1 : 0;
  }
  const startedMs = nowMs();
  const problems = [
    ...promtool(tool, FOLDER, ['check', 'config', 'prometheus.yml']),
    ...promtool(tool, FOLDER, ['check', 'rules', 'alerts.yml']),
    ...promtool(tool, ROOT, TEST_RULES.split(' ').slice(1)),
  ];
  if (problems.length === 0) {
    console.log('promtool: configuration, rules and rule tests passed');
  }
  problems.push(...(await watched(program)));
  for (const problem of problems) console.log(`FAILED: ${problem}`);
  const seconds = ((nowMs() - startedMs) / 1000).toFixed(0);
  console.log(problems.length === 0 ? `no problems, ${seconds} s` : `${problems.length} problems`);
  return problems.length === 0 ? 0 : 1;
}

/** Starts everything, and always stops it. Returns the problems found. */
async function watched(program: string): Promise<string[]> {
  const directory = mkdtempSync(join(tmpdir(), 'relevo-observability-'));
  const cluster = await TestCluster.create({
    settings: {
      ...LONG_TIMEOUTS,
      ...SOON,
      ...(await withCertificate()),
      'archive.store': storeDirectory(),
    },
  });
  const source = await TestCluster.create({ brokers: 1, settings: LONG_TIMEOUTS });
  let prometheus: Prometheus | undefined;
  let relevo: Relevo | undefined;
  try {
    for (const broker of [...cluster.brokers, ...source.brokers]) broker.start();
    await cluster.ready();
    relevo = await Relevo.connect({ brokers: cluster.bootstrap });
    await relevo.admin.createTopic({ topic: TOPIC, partitions: 6, replicationFactor: 3 });
    await relevo.admin.createTopic({ topic: 'single', partitions: 3, replicationFactor: 1 });
    await startMirror(relevo, source);
    await untilHandedBack(relevo, 20_000);
    const workload = new Workload(relevo, { topic: TOPIC, partitions: 6, ratePerSecond: 200 });
    workload.start();
    const stopQueue = await keepQueueBusy(relevo, TOPIC);
    prometheus = await startPrometheus(program, directory, cluster);
    const groups = new BusyGroups(relevo, 'single');
    await groups.stall();
    await groups.report();
    const commit = await stallTransaction(relevo);
    await groups.keepMoving();
    const kafkaClients = new KafkaClients(cluster);
    const problems = await withoutData(prometheus);
    await kafkaClients.stop();
    await stopQueue();
    await commit();
    await groups.stop();
    await untilNothingIsStalled(prometheus);
    problems.push(...(await alertsFireAndClear(prometheus, cluster, relevo)));
    await workload.stop();
    const { acked, lost } = await workload.verify(relevo);
    if (acked === 0 || lost > 0)
      problems.push(`${lost} of ${acked} acknowledged records were lost`);
    return problems;
  } finally {
    await prometheus?.stop();
    await relevo?.close();
    await cluster.destroy({ keep: values.keep });
    await source.destroy();
    if (values.keep) console.log(`kept: ${directory} ${cluster.directory}`);
    else rmSync(directory, { recursive: true, force: true });
  }
}

/** Otherwise the alerts about groups and transactions fire. */
async function untilNothingIsStalled(prometheus: Prometheus): Promise<void> {
  await until('the end of the stall', async () => {
    const stalled = await prometheus.query(
      'relevo_group_stalled_seconds or relevo_transaction_stalled_seconds or relevo_share_stalled_seconds or relevo_group_problem_seconds',
    );
    const firing = await prometheus.firing();
    return (
      stalled.length === 0 &&
      !['Group', 'Reader', 'Queue', 'Transaction'].some((what) =>
        firing.has(`Relevo${what}Stalled`),
      )
    );
  });
}

async function startPrometheus(
  program: string,
  directory: string,
  cluster: TestCluster,
): Promise<Prometheus> {
  const [port] = await freePorts(1);
  const address = `127.0.0.1:${port}`;
  const addresses = new Map([['localhost:9090', address]]);
  for (const { id, httpAddress } of cluster.brokers)
    addresses.set(`broker-${id}:9094`, httpAddress);
  const configFile = join(directory, 'prometheus.yml');
  writeFileSync(configFile, fasterConfig(read('prometheus.yml'), addresses));
  writeFileSync(join(directory, 'alerts.yml'), fasterRules(read('alerts.yml')));
  const data = join(directory, 'data');
  mkdirSync(data);
  return Prometheus.start({ program, configFile, directory: data, address });
}

// ------------------------------------------------------------------------------- queries return data

/**
 * Tries every dashboard query, every variable and every rule expression. Returns those without
 * data.
 */
async function withoutData(prometheus: Prometheus): Promise<string[]> {
  const brokers = await until(
    'rates of all brokers',
    async () => {
      const found = await prometheus.query(
        `rate(relevo_fsync_seconds_count[${RATE_INTERVAL}]) > 0`,
      );
      return found.length === 3 && found.map(({ metric }) => metric['instance'] ?? '');
    },
    { deadlineMs: 20_000 },
  );
  await until(
    'the stalled transaction',
    async () => (await prometheus.query('relevo_transaction_stalled_seconds')).length > 0,
    { deadlineMs: 20_000 },
  );
  const one = (brokers[0] ?? '').replaceAll('.', String.raw`\\.`);
  const problems: string[] = [];
  // A few missed scrapes leave a rate without data for a moment. A run that has failed waits no more.
  const needsData = async (where: string, expr: string): Promise<void> => {
    try {
      await until(
        `data from ${expr}`,
        async () => (await prometheus.query(expr)).some(({ value }) => !Number.isNaN(value)),
        { deadlineMs: problems.length === 0 ? DATA_DEADLINE_MS : 0, everyMs: 200 },
      );
    } catch (error) {
      problems.push(`${where}: ${error instanceof Error ? error.message : String(error)}`);
    }
  };
  let asked = 0;
  for (const dashboard of dashboards()) {
    for (const { where, expr } of queriesOf(dashboard)) {
      for (const broker of ['.+', one]) {
        asked++;
        const filled = filledIn(expr, {
          job: JOB,
          broker,
          group: STALLED,
          rateInterval: RATE_INTERVAL,
        });
        await needsData(where, filled);
      }
    }
    for (const { name, query } of dashboard.templating.list) {
      if (typeof query === 'string') continue;
      const [, metric = '', label = ''] = /^label_values\((.+), (\w+)\)$/.exec(query.query) ?? [];
      const found = await prometheus.labelValues(metric.replaceAll('$job', JOB), label);
      if (found.length === 0) problems.push(`${dashboard.title}, variable ${name}: no values`);
    }
  }
  const rules = await prometheus.rules();
  for (const { name, query } of rules) {
    await needsData(name, answering(query));
    for (const metric of metricsIn(query)) {
      const histogram = metric.endsWith('_seconds') && query.includes(`${metric}_bucket`);
      await needsData(`${name} uses ${metric}`, histogram ? `${metric}_count` : metric);
    }
  }
  console.log(`${asked} dashboard queries, ${rules.length} rules: ${problems.length} without data`);
  return problems;
}

/** A false condition returns nothing. With `bool` it returns 0 if there is data. */
function answering(query: string): string {
  return query.replaceAll(/ (==|!=|>=|<=|>|<) /g, ' $1 bool ').replaceAll(/\babsent\(/g, '(');
}

// ------------------------------------------------------------------------------ alerts fire and clear

async function alertsFireAndClear(
  prometheus: Prometheus,
  cluster: TestCluster,
  relevo: Relevo,
): Promise<string[]> {
  const ours = async (): Promise<string[]> =>
    [...(await prometheus.firing())].filter((name) => !OF_THE_MACHINE.test(name)).toSorted();
  const atRest = await ours();
  const problems = atRest.map((name) => `${name} fires although the cluster is healthy`);

  const controllerId = await activeController(relevo);
  const victim = cluster.broker(controllerId);
  const killedMs = nowMs();
  await victim.kill();
  const fired = await untilEach('to fire', FIRE_DEADLINE_MS, killedMs, async () => {
    const firing = await prometheus.firing();
    return RAISED.filter((name) => firing.has(name));
  });
  const during = await ours();

  const returnedMs = nowMs();
  victim.start();
  const cleared = await untilEach('to clear', CLEAR_DEADLINE_MS, returnedMs, async () => {
    const firing = await prometheus.firing();
    return RAISED.filter((name) => !firing.has(name));
  });
  await until('no alert to fire', async () => (await ours()).length === 0, {
    deadlineMs: CLEAR_DEADLINE_MS,
  }).catch(async () => problems.push(`still firing at the end: ${(await ours()).join(', ')}`));

  console.log(`broker ${controllerId}, the active controller, was killed and restarted:`);
  for (const name of RAISED) {
    const [after, back] = [fired.get(name), cleared.get(name)];
    console.log(
      `  ${name}: fired after ${after ?? '-'} s, cleared ${back ?? '-'} s after the restart`,
    );
    if (after === undefined) problems.push(`${name} did not fire`);
    else if (back === undefined) problems.push(`${name} did not clear`);
  }
  console.log(`  firing before the restart: ${during.join(', ')}`);
  for (const { name, health, lastError } of await prometheus.rules()) {
    if (health !== 'ok') problems.push(`${name} could not be evaluated: ${lastError ?? health}`);
  }
  return problems;
}

/** The time until each of RAISED first appeared in the result of `reached`, in seconds. */
async function untilEach(
  what: string,
  deadlineMs: number,
  sinceMs: number,
  reached: () => Promise<string[]>,
): Promise<Map<string, string>> {
  const seen = new Map<string, string>();
  await until(
    `the alerts ${what}`,
    async () => {
      for (const name of await reached()) {
        if (!seen.has(name)) seen.set(name, ((nowMs() - sinceMs) / 1000).toFixed(1));
      }
      return seen.size === RAISED.length;
    },
    { deadlineMs, everyMs: 200 },
  ).catch(() => undefined);
  return seen;
}
