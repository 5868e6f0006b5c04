/** Reads the mutations, and applies them to the source. `packages/simulation/MUTATIONS.md` explains their fields. */
import { readFileSync, readdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { isScenarioName } from '@relevo/simulation/scenarios';
import type { ScenarioName } from '@relevo/simulation/scenarios';
import * as v from 'valibot';
import { parse } from 'yaml';

const FOLDER = 'packages/simulation/mutations';

/** A mutation that survives this many seeds shows a gap in the simulator. */
export const SEEDS_MAX = 1_000;

const ENTRY = v.strictObject({
  name: v.string(),
  why: v.string(),
  mistakes: v.optional(v.array(v.number()), []),
  edits: v.pipe(
    v.array(v.strictObject({ file: v.string(), right: v.string(), wrong: v.string() })),
    v.nonEmpty(),
  ),
  caughtBy: v.strictObject({
    scenario: v.custom<ScenarioName>((name) => isScenarioName(String(name)), 'unknown scenario'),
    profile: v.optional(v.string()),
    seed: v.pipe(v.number(), v.maxValue(SEEDS_MAX)),
  }),
  says: v.string(),
});

export type Mutation = v.InferOutput<typeof ENTRY> & { readonly listedIn: string };

let all: readonly Mutation[] | undefined;

/** Throws if an entry is malformed. */
export const allMutations = (): readonly Mutation[] =>
  (all ??= readdirSync(FOLDER)
    .toSorted()
    .flatMap((name) => mutationsIn(join(FOLDER, name))));

function mutationsIn(listedIn: string): Mutation[] {
  const result = v.safeParse(v.array(ENTRY), parse(readFileSync(listedIn, 'utf8')));
  if (!result.success) throw new Error(`${listedIn}: ${v.summarize(result.issues)}`);
  return result.output.map((entry) => ({ ...entry, listedIn }));
}

/**
 * The texts of the files that the mutation changes, by their absolute paths. Throws unless each
 * edit fits exactly once. Indentation and line breaks may differ.
 */
export function mutatedSources({ name, edits, listedIn }: Mutation): Map<string, string> {
  const sources = new Map<string, string>();
  for (const { file, right, wrong } of edits) {
    const path = resolve('packages', file);
    const pattern = right.replaceAll(/[$()*+.?[\\\]^{|}]/g, '\\$&').replaceAll(/\s+/g, '\\s+');
    const parts = (sources.get(path) ?? readFileSync(path, 'utf8')).split(new RegExp(pattern));
    if (parts.length !== 2) {
      throw new Error(
        `mutation ${name} fits ${file} ${parts.length - 1} times, not once. Update this text in ${listedIn}:\n${right}`,
      );
    }
    sources.set(path, parts.join(wrong));
  }
  return sources;
}

/** The text of a list of mutations, with another seed for one of them. */
export const withSeed = (list: string, name: string, seed: number): string =>
  list.replace(
    new RegExp(`^(- name: ${name}$.*?caughtBy:.*?seed: )\\d+`, 'ms'),
    (_, start: string) => `${start}${seed}`,
  );
