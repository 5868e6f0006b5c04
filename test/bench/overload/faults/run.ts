/**
 * Each row starts a cluster with a canary of the SDK and one of librdkafka, and then gives one broker its fault.
 * A lost, doubled or unanswered record fails the row. With --strict, so does each of these:
 *
 * - From 10 to 12 s into the fault, a median is above twice its baseline.
 * - A write waits longer than three session timeouts.
 * - Pauses, which go on for --seconds, disturb a canary more than three times.
 *
 * After pauses, the broker must return by itself. `--json FILE` puts these rows in `FILE.faults`.
 */
import { nowMs } from '../../../lib/cluster.ts';
import { writeJson } from '../../../lib/command.ts';
import { median } from '../../../lib/figures.ts';
import { ROOT } from '../../../lib/paths.ts';
import { pause } from '../../../lib/wait.ts';
import { workspaceOf } from '../../other-commit.ts';
import { startCanary, type Sent } from '../canary.ts';
import { startFaultySite, type FaultySite } from './faulty-site.ts';
import type { FaultRow } from './rows.ts';

const CLIENTS = [
  ['SDK', 'grpc'],
  ['librdkafka', 'kafka'],
] as const;
const BASELINE_MS = 3000;
const RECOVERY_MS = 10_000;
const RECOVERED_MS = 2000;
const SLOWDOWN_MAX = 2;
const WAIT_MS_MAX = 3 * 1500;
/** A write that takes longer is disturbed. Those whose waits overlap count once. */
const DISTURBED_MS = 500;
const DISTURBANCES_MAX = 3;

interface Options {
  readonly seconds: number;
  readonly strict: boolean;
  readonly set: readonly string[];
  readonly before?: string;
  readonly systems?: string;
  readonly json?: string;
}

type Figures = ReturnType<typeof figuresOf>;
type Outcome = Awaited<ReturnType<typeof measure>>;

const COLUMNS: Record<string, (figures: Figures, outcome: Outcome) => string | number> = {
  client: ({ client }) => client,
  'median before → after 10 s, ms': (one) =>
    `${one.baselineMs.toFixed(1)} → ${one.medianMs.toFixed(1)}`,
  'longest write, ms': ({ longestMs }) => Math.round(longestMs),
  'longest until read, ms': ({ longestReadMs }) => Math.round(longestReadMs),
  disturbances: ({ disturbances }) => disturbances,
  'lost, doubled': ({ lost, doubled }) => `${lost}, ${doubled}`,
  'fencings, degradations': (_, { fencings, degradations }) => `${fencings}, ${degradations}`,
  'blocking calls': (_, { blocked }) => blocked.length,
};

const print = (cells: readonly unknown[]): void => console.log(`| ${cells.join(' | ')} |`);

export async function runFaults(rows: readonly FaultRow[], options: Options): Promise<boolean> {
  if (rows.length === 0) return true;
  const roots = { Relevo: ROOT, before: await workspaceOf(options.before) };
  const settings = Object.fromEntries(options.set.map((pair) => pair.split(/=(.*)/)));
  const titles = ['fault', 'on the', 'system', ...Object.keys(COLUMNS)];
  console.log();
  for (const cells of [titles, titles.map(() => '---')]) print(cells);
  const results = [];
  for (const row of rows) {
    for (const [system, root] of Object.entries(roots)) {
      if (root === undefined || options.systems?.includes(system.toLowerCase()) === false) continue;
      const site = await startFaultySite(root, row, system === 'Relevo' ? settings : {});
      const outcome = await measure(site, row, options.seconds).catch(String);
      const passes = report(system, row, outcome, options.strict) || system !== 'Relevo';
      await site.end({ keepsLogs: !passes });
      results.push({ system, row, outcome, passes });
      writeJson(options.json && `${options.json}.faults`, results);
    }
  }
  return results.every(({ passes }) => passes);
}

async function measure(site: FaultySite, { pauses }: FaultRow, seconds: number) {
  const canaries = await Promise.all(
    CLIENTS.map(([, protocol]) => startCanary(site, protocol, site.createTopic)),
  );
  await pause(BASELINE_MS);
  const beganMs = nowMs();
  let records: Sent[][], returnedS: number | undefined;
  try {
    await site.suffer(Math.max(RECOVERY_MS + RECOVERED_MS, pauses ? 1000 * seconds : 0));
    if (pauses !== undefined) {
      const endedMs = nowMs();
      await site.untilReturned();
      returnedS = Math.round((nowMs() - endedMs) / 1000);
    }
  } finally {
    records = await Promise.all(canaries.map((canary) => canary.end()));
  }
  const clients = CLIENTS.map(([client], at) => figuresOf(client, records[at], beganMs));
  return { clients, returnedS, blocked: site.mendDisk(), ...(await site.incidents()) };
}

function figuresOf(client: string, records: readonly Sent[], beganMs: number) {
  const between = (fromMs: number, toMs = Infinity): Sent[] =>
    records.filter(({ sentMs }) => sentMs >= beganMs + fromMs && sentMs < beganMs + toMs);
  const waitOf = ({ sentMs, ackedMs = Infinity }: Sent): number => ackedMs - sentMs;
  const measured = between(-BASELINE_MS);
  const disturbedAtS: number[] = [];
  let disturbedToMs = 0;
  for (const { sentMs, ackedMs = Infinity } of measured.filter(
    (one) => waitOf(one) > DISTURBED_MS,
  )) {
    if (sentMs > disturbedToMs) disturbedAtS.push(Math.round((sentMs - beganMs) / 100) / 10);
    disturbedToMs = Math.max(disturbedToMs, ackedMs);
  }
  const acked = records.filter(({ ackedMs }) => ackedMs !== undefined);
  return {
    client,
    baselineMs: median(between(-BASELINE_MS, 0).map(waitOf)),
    medianMs: median(between(RECOVERY_MS).map(waitOf)),
    longestMs: Math.max(...measured.map(waitOf)),
    longestReadMs: Math.max(...measured.map(({ sentMs, readMs = Infinity }) => readMs - sentMs)),
    disturbances: disturbedAtS.length,
    disturbedAtS,
    lost: acked.filter(({ offsets }) => offsets.size === 0).length,
    doubled: records.filter(({ offsets }) => offsets.size > 1).length,
    unanswered: records.length - acked.length,
  };
}

/** Prints a row, with remarks on stderr, and returns whether it has passed. */
function report(
  system: string,
  row: FaultRow,
  outcome: Outcome | string,
  isStrict: boolean,
): boolean {
  if (typeof outcome === 'string') {
    console.error(`  FAILED: ${row.name} on the ${row.role}: ${outcome}`);
    return false;
  }
  let passes = true;
  for (const one of outcome.clients) {
    print([
      row.name,
      row.role,
      system,
      ...Object.values(COLUMNS).map((cell) => cell(one, outcome)),
    ]);
    const faults = (['lost', 'doubled', 'unanswered'] as const).filter((name) => one[name] > 0);
    const misses = [
      one.medianMs > SLOWDOWN_MAX * one.baselineMs && 'the median',
      one.longestMs > WAIT_MS_MAX && 'the longest write',
      row.pauses && one.disturbances > DISTURBANCES_MAX && 'the number of disturbances',
    ].filter(Boolean);
    for (const name of faults) console.error(`  FAILED: ${name} is ${one[name]}`);
    if (row.pauses) console.error(`  disturbed at ${one.disturbedAtS.join(', ')} s`);
    if (misses.length > 0) console.error(`  missed: ${misses.join(', ')}`);
    passes &&= faults.length === 0 && !(isStrict && misses.length > 0);
  }
  const { blocked, returnedS } = outcome;
  const calls = new Set(blocked.map((call) => call.replace(/canary-[^/]*/, 'canary')));
  if (calls.size > 0) console.error(`  on the event loop: ${[...calls].join(', ')}`);
  if (returnedS !== undefined) console.error(`  the broker was back ${returnedS} s later`);
  return passes;
}
