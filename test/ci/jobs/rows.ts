/** The kinds of rows, and what they cover. In `about` and in the files of `tests`, braces work as in bash. */
import type { Job } from '../job.ts';

/** What all jobs depend on. */
const BUILD = [
  'package.json',
  'package-lock.json',
  'tsconfig.json',
  'tsconfig.base.json',
  'scripts/bootstrap.mjs',
];
/** For jobs that start brokers or the command line as processes. */
export const BROKERS = [
  'packages/cli/src',
  'packages/cli/bin',
  'packages/cli/package.json',
  'scripts/bundle.mjs',
  'proto',
];
export const WITH_CONSOLE = [...BROKERS, 'packages/console'];
export const WITH_EXAMPLES = [...BROKERS, 'packages/examples'];
export const IMAGE = [
  ...WITH_CONSOLE,
  'packages/examples',
  'scripts',
  'deploy/Dockerfile',
  '.dockerignore',
];
export const RECORDINGS = ['test/upgrade'];
const SIMULATOR = ['test/simulate', ...RECORDINGS, 'packages/simulation/mutations'];
export const ALL = ['.'];

/** Every job that guards data is about these. */
const DATA_PATH = ['packages/{record,log,replication,replicas,raft,quorum,controller}/src/'];

/** The needs of the jobs that run every client of `test/interop`. */
export const CLIENTS = ['java', 'python', 'go', 'apt'];
export const IN_CONTAINERS = ['engine', 'image', 'python'];
export const ENGINE_AND_PORTS = 'the engine and fixed ports';
export const TARBALLS = 'the tarballs';
/** The options of `chaos` for transactions, but for the client's name. */
export const TRANSACTIONS = '--transactions --records 3000 --faults 5 --client';

type Extras = Partial<Job>;
type Cost = readonly [seconds: number, cores: Job['cores']];

export function job(name: string, [seconds, cores]: Cost, command: string, extras: Extras): Job {
  const about = [...(extras.about ?? []), ...(extras.guardsData ? DATA_PATH : [])];
  return {
    name,
    seconds,
    cores,
    command,
    ...extras,
    covers: [...BUILD, ...(extras.covers ?? [])],
    about: about.flatMap(expanded),
  };
}

/** `files`: projects of vitest.config.ts with commas between them, then the prefixes of paths. */
export function tests(
  name: string,
  cost: Cost,
  files: string | readonly string[],
  extras: Extras = {},
): Job {
  const [first = '', ...rest] = [files].flat().join(' ').split(/\s+/);
  const projects = first.split(',');
  const prefixes = rest.flatMap(expanded);
  const args = [...prefixes, ...projects.map((project) => `--project ${project}`)].join(' ');
  return job(name, cost, `node scripts/bootstrap.mjs test ${args}`, {
    ...extras,
    tests: { projects, prefixes },
    covers: ['vitest.config.ts', ...(extras.covers ?? BROKERS)],
  });
}

/** Like `tests`, but its properties and models get other seeds in each run. */
export function freshTests(...row: Parameters<typeof tests>): Job {
  const fixed = tests(...row);
  return { ...fixed, command: `RELEVO_FIRST_HISTORY=$FRESH_SEED ${fixed.command}` };
}

export const simulate = (name: string, cost: Cost, options: string, extras: Extras = {}): Job =>
  job(name, cost, `npm run simulate -- ${options} --jobs 1`, { covers: SIMULATOR, ...extras });

/** Speed is not judged, because other jobs run at the same time. */
export const chaos = (name: string, cost: Cost, options: string, extras: Extras = {}): Job =>
  job(`chaos-${name}`, cost, `npm run chaos -- ${options} --losses-only`, {
    ...extras,
    covers: [...BROKERS, 'test/faults/chaos/main.ts', 'test/faults/chaos/connectors'],
    needs: ['python', ...(extras.needs ?? [])],
  });

/** `call`: a name from scripts/suites.json, and its arguments. `covers` must have the suite's folder. */
export const suite = (name: string, cost: Cost, call: string, extras: Extras): Job =>
  job(name, cost, `npm run suite -- ${call}`, {
    ...extras,
    covers: [...BROKERS, ...(extras.covers ?? [])],
  });

export const disks = (name: string, cost: Cost, options: string, extras: Extras): Job =>
  suite(name, cost, `disks ${options}`, {
    ...extras,
    covers: ['test/faults/disks'],
    needs: ['python', 'fuse', ...(extras.needs ?? [])],
  });

export const containers = (
  name: string,
  cost: Cost,
  faults: readonly string[],
  { options = '', ...extras }: Extras & { readonly options?: string },
): Job =>
  suite(`containers-${name}`, cost, `container-chaos --only ${faults.join()} ${options}`.trim(), {
    ...extras,
    needs: [...IN_CONTAINERS, ...(extras.needs ?? [])],
    occupies: ENGINE_AND_PORTS,
    covers: [...IMAGE, 'test/faults/containers/main.ts'],
    about: ['test/faults/containers/{main.ts,lib/}', ...(extras.about ?? [])],
  });

/** `a/{b,c}/d` gives `a/b/d` and `a/c/d`. */
function expanded(word: string): string[] {
  const [, start = word, choices = '', end = ''] = /^(.*)\{(.*)\}(.*)$/.exec(word) ?? [];
  return choices.split(',').map((choice) => start + choice + end);
}
