/**
 * `npm run suite -- disks [--only NAME,…] [--cuts N] [--faults N] [--seed S] [--keep]`
 *
 * Runs real brokers on disks that lose power, fail or become full. See README.md. Each scenario runs
 * in a process with a private mount namespace, so its mounts vanish however it ends.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { inspect, parseArgs } from 'node:util';
import { Prng } from '@relevo/simulation/prng';
import { refuse, chosen, countOf } from '../../lib/command.ts';
import { atExit } from '../../lib/at-exit.ts';
import type { ClusterOptions } from '../../lib/cluster.ts';
import { FAILING_SETTINGS, failingDisks } from './failing-disks.ts';
import { FaultyDisks } from './faulty-disks.ts';
import { FULL_SETTINGS, fullDisks } from './full-disks.ts';
import { ignoredSyncs, powerCuts } from './power-cuts.ts';
import { Stage } from './stage.ts';
import { TIERED_SETTINGS, tieredDisks } from './tiered-disks.ts';

const PROBLEMS_SHOWN = 20;

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    cuts: { type: 'string', default: '100' },
    faults: { type: 'string', default: '12' },
    seed: { type: 'string', default: '1' },
    keep: { type: 'boolean', default: false },
    /** Set for the process in the namespace. */
    'mount-at': { type: 'string' },
  },
});
const cuts = countOf('cuts', values.cuts, 999);
const faults = countOf('faults', values.faults, 999);

interface Scenario {
  readonly run: (stage: Stage, directory: string) => Promise<void>;
  readonly settings?: ClusterOptions['settings'];
}

const SCENARIOS: Readonly<Record<string, Scenario>> = {
  'ignored-syncs': { run: onFuse(ignoredSyncs) },
  'power-cuts': {
    run: onFuse((stage, disks) => powerCuts(stage, disks, { cuts, prng: new Prng(values.seed) })),
    settings: { 'replica.quiet.ms': 1000 },
  },
  'degraded-power-cuts': {
    run: onFuse((stage, disks) =>
      powerCuts(stage, disks, { cuts, prng: new Prng(values.seed), degraded: 2 }),
    ),
    settings: { 'replica.quiet.ms': 1000 },
  },
  failing: {
    run: onFuse((stage, disks) => failingDisks(stage, disks, faults)),
    settings: FAILING_SETTINGS,
  },
  full: { run: fullDisks, settings: FULL_SETTINGS },
  tiered: { run: tieredDisks, settings: TIERED_SETTINGS },
};

if (process.platform !== 'linux') refuse('these tests need Linux, for FUSE and mount namespaces');
let hasFailed = false;
for (const [name, scenario] of chosen('scenario', values.only, SCENARIOS)) {
  const directory = values['mount-at'];
  const passed = await (directory === undefined ? runInNamespace(name) : run(scenario, directory));
  hasFailed ||= !passed;
}
process.exit(hasFailed ? 1 : 0);

async function runInNamespace(name: string): Promise<boolean> {
  console.log(`${name} …`);
  const directory = mkdtempSync(join(tmpdir(), 'relevo-disks-'));
  atExit(() => rmSync(directory, { recursive: true }));
  const namespaces = process.getuid?.() === 0 ? ['--mount'] : ['--mount', '--map-root-user'];
  const command = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  const child = spawn(
    'unshare',
    [...namespaces, ...command, '--only', name, '--mount-at', directory],
    { stdio: 'inherit' },
  );
  atExit(() => child.kill());
  await once(child, 'exit');
  console.log(`${name} ${child.exitCode === 0 ? 'passed' : 'FAILED'}`);
  return child.exitCode === 0;
}

async function run(scenario: Scenario, directory: string): Promise<boolean> {
  const stage = await Stage.create(directory, scenario.settings);
  const { cluster, problems } = stage;
  await scenario.run(stage, directory).catch((error: unknown) => problems.push(inspect(error)));
  console.table(stage.figures);
  for (const problem of problems.slice(0, PROBLEMS_SHOWN)) console.error(`PROBLEM ${problem}`);
  const keep = problems.length > 0 || values.keep;
  await cluster.destroy({ keep });
  if (keep) {
    console.error(`the data, logs and histories are kept in ${cluster.directory}`);
    stage.keepData();
  }
  return problems.length === 0;
}

function onFuse(play: (stage: Stage, disks: FaultyDisks) => Promise<void>): Scenario['run'] {
  return async (stage, directory) => {
    const disks = await FaultyDisks.mount(directory, values.seed);
    try {
      await play(stage, disks);
    } finally {
      // A broker cannot be killed while its disk hangs. This ends all faults, and keeps all writes.
      await disks.cutPower(stage.cluster.brokers, () => 1);
    }
  };
}
