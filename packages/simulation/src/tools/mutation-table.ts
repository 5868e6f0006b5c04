/** Reads and updates the table in `MUTATIONS.md`, and finds the seeds for it. */
import { MUTATIONS } from '@relevo/base/mutations';
import type { Mutation } from '@relevo/base/mutations';
import { SCENARIOS } from '../scenarios.ts';
import type { ScenarioName } from '../scenarios.ts';
import type { RunJob } from './job.ts';

/** A mutation that survives this many seeds shows a gap in the simulator. */
export const SEEDS_MAX = 1_000;

export interface MutationRow {
  readonly mutation: Mutation;
  /** Numbers in the list of known mistakes. */
  readonly mistakes: readonly number[];
  readonly scenario: ScenarioName;
  readonly profile: string | undefined;
  readonly seed: number;
  /** Matches the failure message. Shows that the run failed because of this bug. */
  readonly says: RegExp;
}

export const isMutation = (name: string): name is Mutation => Object.hasOwn(MUTATIONS, name);
export const isScenario = (name: string): name is ScenarioName => Object.hasOwn(SCENARIOS, name);

const ROW = /^\| `(.+?)` \|([\d, ]+)\| ([\w-]+)(?:\/([\w-]+))? \| (\d+) \| `(.+)` \|$/;

/** Throws if a row is malformed. */
export function mutationRows(page: string): MutationRow[] {
  const lines = page.split('\n').filter((line) => line.startsWith('| `'));
  return lines.map((line) => {
    const [, mutation = '', numbers = '', scenario = '', profile, seed, says = ''] =
      ROW.exec(line) ?? [];
    if (!isMutation(mutation) || !isScenario(scenario)) {
      throw new Error(`MUTATIONS.md: this row is malformed, or has an unknown name: ${line}`);
    }
    return {
      mutation,
      scenario,
      profile,
      seed: Number(seed),
      mistakes: (numbers.match(/\d+/g) ?? []).map(Number),
      says: new RegExp(says.replaceAll('\\|', '|')),
    };
  });
}

/** The page with another seed for the mutation. */
export const withSeed = (page: string, mutation: Mutation, seed: number): string =>
  page.replace(
    new RegExp(`^(\\| \`${mutation}\` \\|[^|]*\\|[^|]*\\| )\\d+`, 'm'),
    (_, start: string) => `${start}${seed}`,
  );

/**
 * A seed that fails with the mutation as the row says, and passes without it: that of the row, or else the lowest one
 * up to `seedsMax`.
 * Rejects if there is none, or if the seed also fails without the mutation.
 */
export async function catchingSeed(
  row: MutationRow,
  run: RunJob,
  seedsMax: number,
): Promise<number> {
  const { mutation, scenario, profile, says } = row;
  let other = '';
  for (const seed of new Set([row.seed, ...Array.from({ length: seedsMax }, (_, at) => at + 1)])) {
    const { failure } = await run({ scenario, profile, seed, mutation });
    if (failure === undefined) continue;
    other ||= `; another failure was: ${failure.message}`;
    if (!says.test(failure.message)) continue;
    const plain = await run({ scenario, profile, seed });
    if (plain.failure === undefined) return seed;
    throw new Error(`${scenario} fails without the mutation too: ${plain.failure.message}`);
  }
  const tried = seedsMax === 0 ? `seed ${row.seed}` : `seeds 1 to ${seedsMax}`;
  throw new Error(`${scenario}, ${tried}: no failure matches ${String(says)}${other}`);
}
