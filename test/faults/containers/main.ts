/**
 * `npm run suite -- container-chaos [--minutes M] [--seed S] [--brokers N] [--only a,b] [--previous
 * IMAGE] [--logs] [--json FILE]`
 *
 * Runs brokers in containers, each like a separate host, under a recorded load of several producers
 * and consumers. Without --minutes, each fault happens once. With it, faults drawn from the seed
 * happen for that long. After each fault the cluster must be healthy within its time limit. At the
 * end the record is checked.
 *
 * The image is `relevo:local` or RELEVO_IMAGE. --previous is the image that a rolling upgrade
 * starts from. --logs keeps the brokers' logs even if there are no problems.
 */
import { parseArgs } from 'node:util';
import { errorMessageOf } from '@relevo/base/errors';
import Table from 'cli-table3';
import { refuse, writeJson } from '../../lib/command.ts';
import { chaos, type ChaosResult, type FaultOutcome, type Totals } from './lib/chaos.ts';
import { assertEngine } from './lib/engine.ts';
import type { FaultKind, Setting } from './lib/faults.ts';
import { faultsNamed, fixedPlan, randomPlan } from './lib/plan.ts';
import { toxiproxy } from './lib/tools.ts';

const { values } = parseArgs({
  options: {
    minutes: { type: 'string' },
    seed: { type: 'string', default: '1' },
    brokers: { type: 'string', default: '3' },
    only: { type: 'string' },
    previous: { type: 'string' },
    logs: { type: 'boolean', default: false },
    json: { type: 'string' },
  },
});

await assertEngine().catch((error: unknown) => {
  console.error(errorMessageOf(error));
  process.exit(1);
});
const minutes = values.minutes === undefined ? undefined : positive('minutes', values.minutes);
const brokers = positive('brokers', values.brokers);
const chosen = chosenFaults();
console.log(
  `${brokers} brokers, ` +
    (minutes === undefined ? 'each fault once' : `seed ${values.seed}, ${minutes} min`),
);
// An installation in the middle of a run would stall its clients.
if (chosen.some(({ name }) => name === 'slow-leader')) toxiproxy();
const skipped: string[] = [];
const results: ChaosResult[] = [];
for (const setting of ['plain', 'laboratory', 'previous'] satisfies Setting[]) {
  const kinds = chosen.filter((kind) => kind.setting === setting);
  if (kinds.length > 0) await runFaults(setting, kinds);
}
report();

/** Runs the faults of one setting on a separate cluster. */
async function runFaults(setting: Setting, kinds: readonly FaultKind[]): Promise<void> {
  if (setting === 'previous') {
    if (minutes !== undefined) {
      skipped.push('rolling-upgrade: it runs only without --minutes');
      return;
    }
    if (values.previous === undefined) {
      skipped.push('rolling-upgrade: set --previous to the image to upgrade from');
      return;
    }
  }
  const drawn = chosen.filter((kind) => kind.setting !== 'previous');
  const seconds = minutes === undefined ? Infinity : (minutes * 60 * kinds.length) / drawn.length;
  const result = await chaos({
    brokers,
    seconds,
    setting,
    previousImage: values.previous,
    keepLogs: values.logs,
    plan: minutes === undefined ? fixedPlan(kinds) : randomPlan(values.seed, kinds),
    say: (line) => console.log(`  ${line}`),
  });
  results.push(result);
}

function report(): never {
  const figures: Record<string, number> = {};
  const table = new Table({
    head: ['fault (maximum)', 'times', 'first new ack ms', 'healthy again ms', 'memory MB'],
  });
  for (const [name, outcomes] of grouped(results.flatMap(({ faults }) => faults))) {
    const most = (of: (outcome: FaultOutcome) => number): number =>
      Math.round(Math.max(...outcomes.map(of)));
    const row = [
      most(({ firstNewAckMs }) => firstNewAckMs),
      most(({ wholeMs }) => wholeMs),
      most(({ memoryMb }) => memoryMb),
    ];
    table.push([name, outcomes.length, ...row]);
    for (const [index, what] of ['FirstNewAckMsMax', 'WholeMsMax', 'MemoryMbMax'].entries()) {
      figures[`${camelCase(name)}${what}`] = row[index] ?? NaN;
    }
  }
  console.log(table.toString());
  const totals = new Table();
  for (const [name, value] of Object.entries(totalsOf(results.map((result) => result.totals)))) {
    totals.push([name, value]);
    figures[name] = value;
  }
  console.log(totals.toString());
  const anomalies = results.flatMap((result) => result.anomalies);
  const problems = results.flatMap((result) => result.problems);
  for (const anomaly of anomalies.slice(0, 20)) console.log(anomaly);
  for (const problem of problems) console.log(problem);
  for (const what of skipped) console.log(`SKIPPED ${what}`);
  if (results.length === 0) {
    console.log('no faults were run');
    process.exit(2);
  }
  writeJson(values.json, figures);
  const failed = anomalies.length + problems.length;
  console.log(
    failed === 0 ? 'no anomalies, and all limits met' : `${failed} anomalies and problems`,
  );
  process.exit(failed === 0 ? 0 : 1);
}

/** Sums up counts. For names that end in Max, takes the maximum. */
function totalsOf(all: readonly Totals[]): Record<string, number> {
  const sum: Record<string, number> = {};
  for (const [name, value] of all.flatMap((totals) => Object.entries(totals))) {
    const before = sum[name] ?? 0;
    sum[name] = name.endsWith('Max') ? Math.max(before, value) : before + value;
  }
  return sum;
}

function chosenFaults(): readonly FaultKind[] {
  try {
    return faultsNamed(values.only?.split(','));
  } catch (error) {
    return refuse(errorMessageOf(error));
  }
}

function positive(name: string, text: string): number {
  const value = Number(text);
  return value > 0 ? value : refuse(`--${name} must be a number above 0, got "${text}"`);
}

function grouped(faults: readonly FaultOutcome[]): Map<string, FaultOutcome[]> {
  const groups = new Map<string, FaultOutcome[]>();
  for (const fault of faults) groups.set(fault.name, [...(groups.get(fault.name) ?? []), fault]);
  return groups;
}

function camelCase(name: string): string {
  return name.replace(/-(.)/g, (_, letter: string) => letter.toUpperCase());
}
