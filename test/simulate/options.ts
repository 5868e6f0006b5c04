/** The options of `npm run simulate`. */
import { randomInt } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import { PROFILES_BY_SCENARIO, SCENARIOS, isScenarioName } from '@relevo/simulation/scenarios';
import type { SimulationJob } from '@relevo/simulation/tools/job';
import { scenarioPlannerOf } from '@relevo/simulation/tools/planners';
import { SEEDS_MAX, allMutations } from './mutation-list.ts';
import type { Mutation } from './mutation-list.ts';

export const USAGE = `npm run simulate -- [options]

  --scenario NAME  what to run; default: failover, or the scenario that has the profile
  --profile NAME   a variant of the scenario
  --all            runs every scenario and every profile: --seeds of each, or a share of
                   --minutes, but at least one seed
  --mutation NAME  brings a known bug back
  --seed S         runs one seed and prints its transcript
  --seeds N        runs N seeds; default: 100, or no limit with --minutes
  --from S         the first of them, a number or "random"; default: 1
  --minutes M      starts no more seeds after M minutes
  --jobs J         worker processes; default: one for each core
  --bail           stops at the first failure
  --shrink         stops there too, and looks for a short plan with the same failure
  --plan FILE      with --seed: runs a plan that --shrink has written
  --coverage       prints what was reached, and what never was
  --verbose        prints every log line of --seed, or a line for each of --seeds
  --json FILE      writes the figures
  --compare NODE   runs each seed with this Node.js binary too, and compares the trace hashes;
                   default: one seed of every scenario
  --mutations      runs each mutation with its seed; also --kept
  --repin          does the same, and replaces the seeds that no longer catch their mutation;
                   --mutation, --scenario and --seeds limit the search
  --every N        with these two: only every Nth mutation
  --part I/N       with these two: only part I of N, counted from 1
  --since COMMIT   with these two: only the new mutations, and those of files that have changed
  --at-most N      with these two: only the first N, and names the rest`;

export interface Options {
  readonly job: Omit<SimulationJob, 'seed'>;
  readonly isScenarioGiven: boolean;
  readonly all: boolean;
  readonly seed: string | undefined;
  readonly from: number;
  readonly seeds: number;
  readonly minutes: number;
  readonly jobs: number;
  readonly bail: boolean;
  readonly shrink: boolean;
  readonly verbose: boolean;
  readonly every: number;
  readonly part: { readonly index: number; readonly of: number };
  readonly since: string | undefined;
  readonly atMost: number;
  readonly mutations: boolean;
  readonly repin: boolean;
  readonly compare: string | undefined;
  readonly json: string | undefined;
  readonly planFile: string | undefined;
}

const TEXT = { type: 'string' } as const;
const FLAG = { type: 'boolean', default: false } as const;
const JOBS_MAX = 1024;
const COUNT_MAX = 2 ** 32;
const ONLY_FOR_MUTATIONS = ['part', 'since', 'at-most'] as const;
const NOT_WITH_ALL = [
  'scenario',
  'profile',
  'seed',
  'shrink',
  'compare',
  'mutations',
  'kept',
  'repin',
] as const;

/** Throws an error that says which option is wrong. */
export function readOptions(args: string[]): Options {
  const { values } = parseArgs({
    args,
    options: {
      scenario: TEXT,
      profile: TEXT,
      mutation: TEXT,
      plan: TEXT,
      json: TEXT,
      compare: TEXT,
      seed: TEXT,
      seeds: TEXT,
      from: TEXT,
      minutes: TEXT,
      jobs: TEXT,
      bail: FLAG,
      shrink: FLAG,
      coverage: FLAG,
      verbose: FLAG,
      kept: FLAG,
      mutations: FLAG,
      repin: FLAG,
      every: TEXT,
      part: TEXT,
      since: TEXT,
      'at-most': TEXT,
      all: FLAG,
    },
  });
  const { all, seed, profile, mutation, shrink, verbose, repin, compare, json } = values;
  const mutations = values.mutations || values.kept;
  const other = NOT_WITH_ALL.find((name) => (values[name] ?? false) !== false);
  if (all && other !== undefined) throw new Error(`--all cannot be combined with --${other}`);
  const choice = ONLY_FOR_MUTATIONS.find((name) => values[name] !== undefined);
  if (choice !== undefined && !mutations && !repin)
    throw new Error(`--${choice} needs --mutations or --repin`);
  const scenario = scenarioOf(values.scenario, profile);
  if (!isScenarioName(scenario)) throw unknown('scenario', scenario, Object.keys(SCENARIOS));
  if (mutation !== undefined) {
    const names = allMutations().map(({ name }) => name);
    if (!names.includes(mutation)) throw unknown('mutation', mutation, names);
  }
  if (shrink || values.plan !== undefined) scenarioPlannerOf(scenario);
  if (values.plan !== undefined && seed === undefined) throw new Error('--plan needs --seed');
  if (seed !== undefined && (values.seeds ?? values.from ?? values.minutes) !== undefined) {
    throw new Error('--seed runs one seed; for several, use --from with --seeds or --minutes');
  }
  const minutes = Number(values.minutes ?? Infinity);
  if (!(minutes > 0)) throw new Error(`--minutes must be a number above 0, not ${values.minutes}`);
  let seeds = minutes === Infinity ? 100 : COUNT_MAX;
  if (seed !== undefined || compare !== undefined) seeds = 1;
  if (repin) seeds = SEEDS_MAX;
  const plan: unknown =
    values.plan === undefined ? undefined : JSON.parse(readFileSync(values.plan, 'utf8'));
  const transcript = seed === undefined ? undefined : verbose ? 'full' : 'short';
  return {
    job: { scenario, profile, mutation, plan, transcript, hasCoverage: values.coverage },
    all,
    seed,
    mutations,
    minutes,
    shrink,
    verbose,
    repin,
    compare,
    json,
    isScenarioGiven: (values.scenario ?? profile) !== undefined,
    from: values.from === 'random' ? randomInt(1, 2 ** 31) : count('from', values.from ?? 1),
    seeds: count('seeds', values.seeds ?? seeds),
    jobs: count('jobs', values.jobs ?? availableParallelism(), JOBS_MAX),
    every: count('every', values.every ?? 1),
    part: partOf(values.part ?? '1/1'),
    since: values.since,
    atMost: count('at-most', values['at-most'] ?? COUNT_MAX),
    bail: values.bail || shrink,
    planFile: values.plan,
  };
}

/** The seeds to run, in order. */
export function* seedsOf({ seed, from, seeds }: Options): Generator<number | string> {
  for (let at = 0; at < seeds; at++) yield seed ?? from + at;
}

/** The mutations that `--every` and `--part` leave. Those with the same seed stay together, because they share its run without a mutation. */
export function chosenMutations(all: readonly Mutation[], { every, part }: Options): Mutation[] {
  const chosen = all.filter((_, at) => at % every === 0);
  const keyOf = ({ caughtBy }: Mutation): string => JSON.stringify(caughtBy);
  const keys = [...new Set(chosen.map(keyOf))];
  return chosen.filter((one) => keys.indexOf(keyOf(one)) % part.of === part.index - 1);
}

function partOf(given: string): Options['part'] {
  const [index = 0, of = 0] = /^\d+\/\d+$/.test(given) ? given.split('/').map(Number) : [];
  if (index >= 1 && index <= of) return { index, of };
  throw new Error(`--part must be I/N with I from 1 to N, such as 2/4, not ${given}`);
}

function scenarioOf(given: string | undefined, profile: string | undefined): string {
  if (profile === undefined) return given ?? 'failover';
  const possible = Object.entries(PROFILES_BY_SCENARIO).filter(
    ([name]) => name === (given ?? name),
  );
  if (possible.length === 0)
    throw new Error(`the scenario ${given} has no profiles; leave out --profile`);
  const found = possible.find(([, profiles]) => profiles.includes(profile));
  if (found !== undefined) return found[0];
  const known = possible.flatMap(([, profiles]) => profiles);
  throw unknown('profile', profile, known);
}

const unknown = (option: string, given: string, known: readonly string[]): Error =>
  new Error(`unknown --${option} ${given}; use one of: ${known.join(', ')}`);

function count(option: string, given: string | number, max = COUNT_MAX): number {
  const value = Number(given);
  if (Number.isInteger(value) && value >= 1 && value <= max) return value;
  throw new Error(`--${option} must be a whole number from 1 to ${max}, not ${given}`);
}
