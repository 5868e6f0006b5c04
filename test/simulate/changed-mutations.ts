/** `--since` and `--at-most`: the mutations that a change of the source may have made useless. */
import { execFileSync } from 'node:child_process';
import type { Mutation } from './mutation-list.ts';

const OUTPUT_BYTES_MAX = 64 * 2 ** 20;

/** What differs from a commit. */
export interface Change {
  /** From the root folder. */
  readonly paths: ReadonlySet<string>;
  /** The names of the mutations that the commit has. */
  readonly earlierNames: ReadonlySet<string>;
}

/** Uncommitted changes count. Throws if git does not know the commit. */
export function changeSince(commit: string): Change {
  const git = (...args: string[]): string[] =>
    execFileSync('git', args, { encoding: 'utf8', maxBuffer: OUTPUT_BYTES_MAX }).split('\n');
  const [base = ''] = git('merge-base', `${commit}^{commit}`, 'HEAD');
  const entries = git('grep', '-h', '^- name: ', base, '--', 'packages/simulation/mutations');
  return {
    paths: new Set(git('diff', '--name-only', '--no-renames', base, '--')),
    earlierNames: new Set(entries.map((line) => line.replace('- name: ', ''))),
  };
}

/**
 * The new mutations, and then those that edit a changed file. Of the latter, each file gets a turn
 * before any gets a second, so that a limit cuts off as few files as possible.
 */
export function changedMutations(all: readonly Mutation[], change: Change): Mutation[] {
  const turnsOf = new Map<string, number>();
  const ranked = all.flatMap((mutation) => {
    if (!change.earlierNames.has(mutation.name)) return [{ mutation, turn: 0 }];
    const file = mutation.edits.find((edit) => change.paths.has(`packages/${edit.file}`))?.file;
    if (file === undefined) return [];
    const turn = (turnsOf.get(file) ?? 0) + 1;
    turnsOf.set(file, turn);
    return [{ mutation, turn }];
  });
  return ranked.toSorted((a, b) => a.turn - b.turn).map(({ mutation }) => mutation);
}
