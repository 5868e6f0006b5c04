/** A check that never runs protects nobody, so each one must be in a job of `test/ci/jobs.ts`. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { PROFILES_BY_SCENARIO, SCENARIOS } from '@relevo/simulation/scenarios';
import { expect, test } from 'vitest';
import { BENCHMARKS } from '../bench/benchmarks.ts';
import { minutesOf, runsFile } from '../ci/job.ts';
import type { Job } from '../ci/job.ts';
import { JOBS } from '../ci/jobs.ts';
import { NEEDS } from '../ci/needs.ts';
import { seededTests } from '../ci/seeded-tests.ts';
import { Sources, listTestFiles } from '../ci/sources.ts';
import { CLIENTS_OF, MODES, SUBJECTS } from '../faults/chaos/modes.ts';
import { FAULTS } from '../faults/containers/lib/faults.ts';
import { SCENARIO_NAMES } from '../kubernetes/options.ts';
import { ROOT } from '../lib/paths.ts';
import { allMutations } from '../simulate/mutation-list.ts';
import { chosenMutations, readOptions } from '../simulate/options.ts';
import { VARIANTS, nameOf } from '../simulate/variants.ts';

const JOB_SECONDS_MAX = 300;
const TABLE_COLUMNS_MAX = 120;
/** `test/cluster/testing/testing.test.ts` runs it with node:test. */
const OF_ANOTHER_RUNNER = 'packages/testing/examples/node.test.ts';
/** The runner itself, and the tools that record data directories, Kafka's answers and screenshots. */
const NO_CHECKS = ['ci', 'upgrade', 'interop/differential', 'interop/recordings', 'console'].map(
  (folder) => `test/${folder}/main.ts`,
);

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
const scripts: Record<string, string> = JSON.parse(read('package.json')).scripts;
const testFiles = listTestFiles(ROOT);
const sources = new Sources(ROOT, testFiles);
const files = sources.files().filter((path) => existsSync(join(ROOT, path)));
const suites = JSON.parse(read('scripts/suites.json'));
const mutations = allMutations();

const ALL_CHECKS = [
  ...files.filter(
    (path) => /\.test\.tsx?$|\/test_\w+\.py$/.test(path) && path !== OF_ANOTHER_RUNNER,
  ),
  ...files.filter((path) => /^test\/.*\/main\.ts$/.test(path) && !NO_CHECKS.includes(path)),
  ...seededTests().map((path) => `fresh seeds for ${path}`),
  ...Object.keys(SCENARIOS).map((scenario) => `scenario ${scenario}`),
  ...Object.entries(PROFILES_BY_SCENARIO).flatMap(([scenario, profiles]) =>
    profiles.map((profile) => `profile ${scenario}/${profile}`),
  ),
  ...mutations.map(({ name }) => `mutation ${name}`),
  ...['brokers', ...MODES].map((mode) => `chaos ${mode}`),
  ...MODES.flatMap((mode) => CLIENTS_OF[mode].map((client) => `chaos ${mode} with ${client}`)),
  ...SUBJECTS.map((subject) => `connector ${subject}`),
  ...FAULTS.map(({ name }) => `container fault ${name}`),
  ...SCENARIO_NAMES.map((name) => `on Kubernetes: ${name}`),
  ...[...BENCHMARKS.keys()].map((name) => `benchmark ${name}`),
];

/** What a job runs, in the words of `ALL_CHECKS`. */
function checksOf(job: Job): string[] {
  const calls = [...job.command.matchAll(/npm run (\S+)(?: -- ([^&]*))?/g)];
  const paths = testFiles.filter((file) => runsFile(job, file)).map(({ path }) => path);
  const hasFreshSeeds = job.command.includes('RELEVO_FIRST_HISTORY=');
  return [
    ...paths,
    ...(hasFreshSeeds ? paths.map((path) => `fresh seeds for ${path}`) : []),
    ...job.command.split(' '),
    ...calls.flatMap(([, script, rest = '']) => {
      const args = rest.trim().replace('$FRESH_SEED', '1').split(' ');
      if (script === 'simulate') return ['test/simulate/main.ts', ...simulated(args)];
      const suite = script === 'suite' ? args[0] : undefined;
      const program = suite === undefined ? scripts[script].split(' ') : suites[suite];
      if (script === 'chaos') return [...program, ...chaosChecks(args)];
      if (script === 'bench') return [...program, `benchmark ${args[0]}`];
      if (suite === 'kubernetes') {
        const scenarios = args.includes('--only') ? listAfter('--only', args) : SCENARIO_NAMES;
        return [...program, ...scenarios.map((name) => `on Kubernetes: ${name}`)];
      }
      if (suite !== 'container-chaos') return program;
      return [...program, ...listAfter('--only', args).map((name) => `container fault ${name}`)];
    }),
  ];
}

function simulated(args: string[]): string[] {
  const options = readOptions(args);
  if (options.since !== undefined) return [];
  if (options.mutations)
    return chosenMutations(mutations, options).map(({ name }) => `mutation ${name}`);
  if (!options.all) return [];
  return VARIANTS.flatMap((one) => [`scenario ${one.scenario}`, `profile ${nameOf(one)}`]);
}

function chaosChecks(args: string[]): string[] {
  const mode = MODES.find((name) => args.includes(`--${name}`)) ?? 'brokers';
  const [only, given] = [listAfter('--only', args), listAfter('--client', args)];
  if (mode === 'connectors')
    return ['chaos connectors', ...only.map((name) => `connector ${name}`)];
  const usual = mode === 'scale' ? CLIENTS_OF.scale : ['sdk'];
  return [
    ...(only.length === 0 ? [`chaos ${mode}`] : []),
    ...(given.length > 0 ? given : usual).map((client) => `chaos ${mode} with ${client}`),
  ];
}

const listAfter = (option: string, args: string[]): string[] =>
  args.includes(option) ? args[args.indexOf(option) + 1].split(',') : [];

function inNoJob(jobs: readonly Job[]): string[] {
  const run = new Set(jobs.flatMap(checksOf));
  return ALL_CHECKS.filter((check) => !run.has(check));
}

test('each test file, program, profile, mutation, fault and benchmark is in a job', () => {
  expect(inNoJob(JOBS), 'add these to a job in test/ci/jobs.ts').toEqual([]);
});

test.each([
  ['long-mongodb', 'test/cluster/connect/mongodb.long.test.ts'],
  ['fresh-properties', 'fresh seeds for packages/log/test/crash.test.ts'],
  ['fresh-seeds', 'profile swarm/zones'],
  ['mutations-2', simulated(['--mutations', '--part', '2/6'])[0]],
  ['chaos-groups', 'chaos groups'],
  ['chaos-transactions-java', 'chaos transactions with java'],
  ['chaos-mongodb-cassandra', 'connector cassandra-out'],
  ['containers-network', 'container fault slow-leader'],
  ['kubernetes', 'on Kubernetes: dead-node'],
  ['injuries', 'test/faults/injuries/main.ts'],
])('the rule fails without the job %s', (name, check) => {
  expect(inNoJob(JOBS.filter((job) => job.name !== name))).toContain(check);
});

test('the rows name only what exists', () => {
  const names = JOBS.map(({ name }) => name);
  expect(new Set(names).size).toBe(names.length);
  const wrong = JOBS.flatMap(({ name, covers, about = [], needs = [], tests }) =>
    [
      ...about.filter((prefix) => !files.some((path) => path.startsWith(prefix))),
      ...covers.filter((path) => !existsSync(join(ROOT, path))),
      ...needs.filter((need) => !NEEDS.includes(need)),
      ...(tests?.prefixes ?? []).filter(
        (prefix) =>
          !testFiles.some(
            ({ path, project }) => path.startsWith(prefix) && tests?.projects.includes(project),
          ),
      ),
    ].map((what) => `${name}: ${what}`),
  );
  expect(wrong).toEqual([]);
});

test('the table has no long lines, and is formatted like all other code', () => {
  const lines = files
    .filter((path) => path.startsWith('test/ci/jobs'))
    .flatMap((path) => read(path).split('\n'));
  const isHard = (line: string): boolean =>
    line.length > TABLE_COLUMNS_MAX || line.includes('prettier-ignore');
  expect(lines.filter(isHard)).toEqual([]);
});

test('by the figures of the table, the gate takes 15 minutes and the hour 60', () => {
  expect(minutesOf(JOBS.filter(({ inGate }) => inGate))).toBeLessThanOrEqual(15);
  expect(minutesOf(JOBS.filter(({ inHour }) => inHour))).toBeLessThanOrEqual(60);
});

const BEYOND_THE_HOUR = JOBS.filter(({ inHour }) => !inHour);
const selectedBy = (paths: string[]): Job[] =>
  BEYOND_THE_HOUR.filter((job) => sources.aboutWhich(job, paths).length > 0);
const filesIn = (folder: string): string[] => files.filter((path) => path.startsWith(`${folder}/`));

test('each job beyond the hour names the paths that it is about', () => {
  expect(BEYOND_THE_HOUR.filter(({ about }) => !about?.length).map(({ name }) => name)).toEqual([]);
});

test.each([
  ['packages/connect/src/connectors/cassandra', 15, 'long-cassandra chaos-mongodb-cassandra'],
  ['packages/connect/src/connectors/files', 15, 'long-files chaos-files-http'],
  ['packages/connect/src/connectors/http', 15, 'chaos-files-http'],
  ['packages/connect/src/connectors/mongodb', 15, 'long-mongodb chaos-mongodb-cassandra'],
  ['packages/connect/src/connectors/objects', 15, 'long-files chaos-s3-hdfs'],
  ['packages/connect/src/connectors/postgres', 15, 'long-postgres chaos-postgres'],
  ['deploy/kubernetes/relevo', 30, 'kubernetes long-kafka-chart'],
  ['packages/log', 60, 'long-stored-data long-survival'],
])('--since selects for all of %s at most %i minutes, with %s', (folder, minutesMax, some) => {
  const selected = selectedBy(filesIn(folder));
  expect(selected.map(({ name }) => name)).toEqual(expect.arrayContaining(some.split(' ')));
  expect(minutesOf(selected)).toBeLessThanOrEqual(minutesMax);
});

test.each(['log', 'replicas', 'raft', 'controller'])(
  'each source file of %s selects the jobs that guard data',
  (name) => {
    const guards = {
      'stored formats': 'long-stored-data',
      survival: 'long-survival',
      'the archive': 'chaos-archive',
      mirrors: 'chaos-mirror',
      scaling: 'chaos-scale',
      'network faults': 'containers-network',
    };
    const code = filesIn(`packages/${name}/src`).filter((path) => path.endsWith('.ts'));
    for (const guard of Object.values(guards)) {
      const [job] = JOBS.filter((each) => each.name === guard && each.guardsData);
      expect(sources.aboutWhich(job, code), guard).toEqual(code);
    }
  },
);

test('a job of over five minutes says why', () => {
  const long = JOBS.filter(({ seconds, whyLong }) => seconds > JOB_SECONDS_MAX && !whyLong);
  expect(long.map(({ name }) => name)).toEqual([]);
});

test('the job of npm test knows its files, and needs nothing but npm', () => {
  const job = JOBS.find(({ command }) => command.startsWith('npm test'));
  expect(job?.tests?.projects).toEqual(scripts['test'].match(/(?<=--project )\S+/g));
  expect([job?.inGate, job?.needs]).toEqual([true, undefined]);
});

test.each([
  ['packages/log/src/partition/partition-log.ts', 'chaos-brokers', true],
  ['packages/log/src/partition/partition-log.ts', 'mutations-1', true],
  ['packages/streams/src/index.ts', 'chaos-streams', true],
  ['test/faults/history/check.py', 'chaos-brokers', true],
  ['test/interop/programs/pom.xml', 'long-logins', true],
  ['docs/operating/operations.md', 'long-operations', true],
  ['docs/start/tour.md', 'tour', true],
  ['docs/programming/mqtt.md', 'long-protocol-guides', true],
  ['test/upgrade/previous-commit', 'long-last-release', true],
  ['docs/start/tour.md', 'chaos-brokers', false],
  ['packages/console/src/main.tsx', 'mutations-1', false],
  ['test/cluster/outages/outage.long.test.ts', 'long-operations', false],
])('a change of %s makes %s due: %s', (path, name, isDue) => {
  const [job] = JOBS.filter((each) => each.name === name);
  expect([existsSync(join(ROOT, path)), sources.coveredBy(job).has(path)]).toEqual([true, isDue]);
});
