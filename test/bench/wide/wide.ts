/**
 * `npm run bench -- wide [options]`
 *
 * Measures what many partitions cost three brokers on this machine: creation, idleness, a kill of one
 * broker and of all, and SIGTERM. Topics have 10 partitions of 3 replicas, and the client is librdkafka.
 * It fails if a wait runs out, or if a group cannot read every acknowledged record at the end.
 *
 *     --partitions N      a multiple of 10; default: 10000
 *     --busy N            how many of them get records; default: all
 *     --only STEP,…       of idle, scrape, kill-one, kill-all, sigterm; create, write and read always run
 *     --before COMMIT     compares with a commit, or with the folder of a built workspace
 *     --few               compares with 100 partitions
 *     --rounds N          default: 1
 *     --idle-seconds N    the pause before idleness is measured, and the measurement; default: 30
 *     --limit-seconds N   the longest wait; default: 150. A figure of --before may be cut off there.
 *     --profiles DIR      keeps a CPU profile of each broker in each step, which slows them
 *     --logs DIR          keeps the brokers' logs
 *     --strict            also fails if a bar is missed
 *     --quick, --json FILE
 */
import { cpSync, existsSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { CONFLUENT_KAFKA, CONFLUENT_KAFKA_PACKAGE } from '../../interop/clients.ts';
import { fromPypi, required } from '../../interop/install.ts';
import { TestCluster } from '../../lib/cluster.ts';
import { chosen, countOf, refuse } from '../../lib/command.ts';
import { rounded, type Figures } from '../../lib/figures.ts';
import { LineProcess } from '../../lib/line-process.ts';
import { ROOT } from '../../lib/paths.ts';
import { until } from '../../lib/wait.ts';
import { atMost, compared, shown, type Bar, type Run } from '../comparison.ts';
import { buildCommit } from '../other-commit.ts';
import { cpuS } from '../peers/cost.ts';
import { STEPS, pidsOf, type Scene } from './steps.ts';

const { values } = parseArgs({
  options: {
    partitions: { type: 'string' },
    busy: { type: 'string' },
    only: { type: 'string' },
    before: { type: 'string' },
    few: { type: 'boolean', default: false },
    rounds: { type: 'string', default: '1' },
    'idle-seconds': { type: 'string' },
    'limit-seconds': { type: 'string', default: '150' },
    profiles: { type: 'string' },
    logs: { type: 'string' },
    strict: { type: 'boolean', default: false },
    quick: { type: 'boolean', default: false },
    json: { type: 'string' },
  },
});

const partitions = countOf('partitions', values.partitions ?? (values.quick ? '30' : '10000'), 1e6);
if (partitions % 10 !== 0) refuse('--partitions must be a multiple of 10');
const busy = countOf('busy', values.busy ?? String(partitions), partitions);
const rounds = countOf('rounds', values.rounds, 100);
const limitS = countOf('limit-seconds', values['limit-seconds'], 3600);
const idleS = countOf('idle-seconds', values['idle-seconds'] ?? (values.quick ? '1' : '30'), 3600);
const steps = new Set(['create', 'write', 'read']);
for (const [name] of chosen('step', values.only, STEPS)) steps.add(name);
if (steps.has('idle')) steps.add('settle');

const FEW = 100;
/** The other systems run only the steps that their bars need. */
const LEFT_OUT: Readonly<Record<string, readonly string[]>> = {
  before: ['sigterm'],
  few: ['kill-one', 'sigterm', 'read'],
};
const BARS = [
  atMost(0.5, 'restartAllWritesS', 'before'),
  atMost(0.5, 'readAllS', 'before'),
  atMost(2, 'idleCores', 'few'),
  atMost(3, 'restartFirstWriteS', 'few'),
  shown('openFilesMax', 'few'),
];

export function run(): Promise<boolean> {
  return compared(values, async (comparison) => {
    const runs: Record<string, Run> = {};
    const names = new Set<string>();
    let hasPassed = true;
    const add = (system: string, root: string, count: number): void => {
      runs[system] = async () => {
        const figures = await measure(system, root, count);
        for (const name of Object.keys(figures)) names.add(name);
        hasPassed &&= system === 'before' || figures['failures'] === 0;
        return figures;
      };
    };
    const { before, few } = values;
    add('Relevo', ROOT, partitions);
    if (few) add('few', ROOT, FEW);
    if (before !== undefined)
      add('before', existsSync(before) ? resolve(before) : await buildCommit(before), partitions);
    // The chosen steps decide which figures there are, so the bars are added afterwards.
    const bars: Bar[] = [];
    await comparison.measure([{ name: `${partitions} partitions`, runs, bars }], {
      rounds,
      warmUps: 0,
    });
    for (const name of names) {
      const own = BARS.filter(({ figure, against }) => figure === name && against in runs);
      bars.push(...(own.length > 0 ? own : [shown(name, 'before')]));
    }
    return hasPassed;
  });
}

async function measure(system: string, root: string, count: number): Promise<Figures> {
  const { profiles, logs } = values;
  const installation = fromPypi(join(import.meta.dirname, 'client.py'), CONFLUENT_KAFKA_PACKAGE);
  const [python, ...program] = required(CONFLUENT_KAFKA.name, installation);
  const cluster = await TestCluster.start({
    cli: join(root, 'packages/cli/bin/launch.cjs'),
    listeners: ['kafka'],
    settingsOf: (id, addressOf) => ({ 'listener.kafka': addressOf(id, 'kafka') }),
    nodeArguments: () => (profiles ? ['--require', join(import.meta.dirname, 'profiler.cjs')] : []),
  });
  const servers = cluster.brokers.map(({ id }) => cluster.addressOf(id, 'kafka')).join();
  const sizes = [count, Math.min(busy, count), limitS].map(String);
  const client = new LineProcess(python, [...program, servers, ...sizes]);
  const clientCpuS = (): number => cpuS(client.pid === undefined ? [] : [client.pid]);
  let failures = 0;
  const scene: Scene = {
    cluster,
    limitMs: limitS * 1000,
    idleMs: idleS * 1000,
    async ask(action) {
      // The client limits each of its waits. This timer ends one that hangs nevertheless.
      const timer = setTimeout(() => client.signal('SIGKILL'), 3 * scene.limitMs);
      const left = Number(await client.ask(action).finally(() => clearTimeout(timer)));
      if (left !== 0) scene.fail(`${action}: ${left} records are missing`);
    },
    fail(what) {
      failures++;
      console.error(`${system}: ${what}`);
    },
  };
  try {
    const figures: Figures = {};
    for (const [name, step] of Object.entries(STEPS).filter(([each]) => steps.has(each))) {
      if (LEFT_OUT[system]?.includes(name)) continue;
      const clientStartS = clientCpuS();
      const startS = new Map(pidsOf(cluster).map((pid) => [pid, cpuS([pid])]));
      const own = await step(scene);
      own[`${name}CpuS`] = pidsOf(cluster).reduce(
        (sum, pid) => sum + cpuS([pid]) - (startS.get(pid) ?? 0),
        0,
      );
      own[`${name}ClientCpuS`] = clientCpuS() - clientStartS;
      const list = Object.entries(own).map(([figure, value]) => `${figure} ${rounded(value)}`);
      console.log(`${system}: ${list.join(', ')}`);
      Object.assign(figures, own);
      if (profiles) await saveProfiles(cluster, join(profiles, `${system}-${name}`));
    }
    const lines = cluster.brokers.flatMap((broker) => broker.logLines());
    const fencings = lines.filter(({ event }) => event === 'broker fenced').length;
    return { ...figures, logLines: lines.length, fencings, failures };
  } finally {
    client.signal('SIGKILL');
    if (logs)
      for (const { id, logFile } of cluster.brokers)
        cpSync(logFile, join(logs, `${system}-${id}.log`));
    await cluster.destroy();
  }
}

async function saveProfiles({ brokers }: TestCluster, prefix: string): Promise<void> {
  for (const broker of brokers) {
    const file = `${broker.configFile}.cpuprofile`;
    broker.signal('SIGUSR2');
    await until(`the profile of broker ${broker.id}`, () => existsSync(file));
    cpSync(file, `${prefix}-${broker.id}.cpuprofile`);
    rmSync(file);
  }
}
