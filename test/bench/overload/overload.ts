/**
 * `npm run bench -- overload [--only LOAD,…] [--protocols kafka,grpc,http,mqtt] [--seconds 60] [--no-kafka]
 * [--before COMMIT|DIR] [--systems relevo,before,kafka] [--set NAME=VALUE] [--profile DIR] [--quick] [--strict] [--json FILE]`
 *
 * Puts each load of `rows.ts` on three brokers with their default timeouts, beside a canary. The loads run at a lower
 * priority than the brokers. A warm Apache Kafka gets those of its protocol. Only one cluster runs at a time.
 *
 * A row fails on an election, a fencing, a lost lease, a degradation, a dead broker, a lost or doubled record, or a load that got too
 * little done. A slow canary or a low rate fails only with --strict. Kafka and --before are shown, but not judged.
 * --set gives this version's brokers a setting, and --profile keeps their CPU profiles.
 *
 * The rows of `faults/rows.ts` follow, in which one broker is slow. `--only faults` selects them all.
 */
import { parseArgs } from 'node:util';
import { chosen, countOf, refuse, writeJson } from '../../lib/command.ts';
import { ROOT } from '../../lib/paths.ts';
import { workspaceOf } from '../other-commit.ts';
import { FAULT_ROWS, faultRowsOf } from './faults/rows.ts';
import { runFaults } from './faults/run.ts';
import { startKafkaSite } from './kafka-site.ts';
import { measure, warmUp } from './measure.ts';
import { startRelevoSite } from './relevo-site.ts';
import { HEAD, faultsOf, lineOf, missesOf, type Result } from './report.ts';
import { PROTOCOLS, rowsOf } from './rows.ts';
import { createTopics, type Site } from './site.ts';

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    protocols: { type: 'string' },
    seconds: { type: 'string' },
    'no-kafka': { type: 'boolean', default: false },
    before: { type: 'string' },
    systems: { type: 'string' },
    set: { type: 'string', multiple: true, default: [] },
    profile: { type: 'string' },
    quick: { type: 'boolean', default: false },
    strict: { type: 'boolean', default: false },
    json: { type: 'string' },
  },
});

const seconds = countOf('seconds', values.seconds ?? (values.quick ? '3' : '60'), 3600);
const asked = chosen('protocol', values.protocols, PROTOCOLS).map(([name]) => name);
const rows = chosen('load', values.only, { ...rowsOf(values.quick ? 0.1 : 1), ...FAULT_ROWS })
  .flatMap(([, row]) => (Array.isArray(row) ? [] : [row]))
  .map((row) => ({ ...row, protocols: row.protocols.filter((one) => asked.includes(one)) }))
  .filter(({ protocols }) => protocols.length > 0);
const results: Result[] = [];

export async function run(): Promise<boolean> {
  const faults = faultRowsOf(values);
  const loadsPass = (rows.length === 0 && faults.length > 0) || (await runLoads());
  return (await runFaults(faults, { ...values, seconds })) && loadsPass;
}

async function runLoads(): Promise<boolean> {
  if (rows.length === 0) refuse('none of these loads exists for these protocols');
  const before = await workspaceOf(values.before);
  const systems = chosen('system', values.systems ?? (values.quick ? 'relevo' : undefined), {
    relevo: () => runRelevo('Relevo', ROOT),
    ...(before !== undefined && { before: () => runRelevo('before', before) }),
    ...(!values['no-kafka'] && { kafka: runKafka }),
  });
  console.log(HEAD);
  for (const [, runSystem] of systems) await runSystem();
  if (systems.length > 1) {
    const sorted = rows.flatMap((row) =>
      row.protocols.flatMap((protocol) =>
        results.filter((one) => one.row === row && one.protocol === protocol),
      ),
    );
    console.log(['', HEAD, ...sorted.map(lineOf)].join('\n'));
  }
  return results
    .filter(({ system }) => system === 'Relevo')
    .every(
      (result) => faultsOf(result).length + (values.strict ? missesOf(result).length : 0) === 0,
    );
}

/** The protocols of a row share a cluster, unless one of them leaves it in a state that would count against the next. */
async function runRelevo(system: string, root: string): Promise<void> {
  const settings = Object.fromEntries(values.set.map((pair) => pair.split(/=(.*)/)));
  const options = system === 'Relevo' ? { settings, profiles: values.profile } : {};
  for (const row of rows) {
    let site: Site | undefined;
    for (const protocol of row.protocols) {
      const result = await runRow({ system, row, protocol }, async () => {
        if (site !== undefined) return site;
        site = await startRelevoSite(root, row, options);
        await createTopics(site, row.topics);
        return site;
      });
      const hasFailed = faultsOf(result).length > 0;
      if (!hasFailed && row.heapMb === undefined) continue;
      await site?.end({ keepsLogs: hasFailed });
      site = undefined;
    }
    await site?.end();
  }
}

/** All rows share one cluster, because it needs a minute to get warm. */
async function runKafka(): Promise<void> {
  const own = rows.filter(({ protocols }) => protocols.includes('kafka'));
  const site = own.length > 0 ? await startKafkaSite() : undefined;
  if (site === undefined) return;
  await warmUp(site, Math.min(seconds, 60));
  for (const row of own) {
    await runRow({ system: 'Kafka', row, protocol: 'kafka' }, () =>
      createTopics(site, row.topics).then(() => site),
    );
  }
  await site.end();
}

/** A failure ends only its row, also in `setUp`. */
async function runRow(
  { system, row, protocol }: Omit<Result, 'outcome'>,
  setUp: () => Promise<Site>,
): Promise<Result> {
  const outcome = await setUp()
    .then((site) => measure(site, row, protocol, seconds))
    .catch(String);
  const result = { system, row, protocol, outcome };
  results.push(result);
  console.log(lineOf(result));
  // Remarks go to stderr, so that stdout is the table.
  for (const fault of faultsOf(result)) console.error(`  FAILED: ${fault}`);
  for (const miss of missesOf(result)) console.error(`  missed: ${miss}`);
  if (typeof outcome !== 'string' && Object.keys(outcome.errors).length > 0)
    console.error(`  errors of the load: ${JSON.stringify(outcome.errors)}`);
  writeJson(values.json, results);
  return result;
}
