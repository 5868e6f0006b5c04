/** The tables of the simulator match the code and the list of known mistakes, and its options are checked. */
import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { PROFILES_BY_SCENARIO, SCENARIOS } from '@relevo/simulation/scenarios';
import { COVERAGE_TRACKED_LOG_MESSAGES } from '@relevo/simulation/tools/coverage';
import { transform } from 'esbuild';
import { describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { changedMutations } from './changed-mutations.ts';
import { allMutations, mutatedSources, withSeed } from './mutation-list.ts';
import { chosenMutations, readOptions, seedsOf } from './options.ts';
import { VARIANTS, nameOf, nextShare } from './variants.ts';
import type { Share } from './variants.ts';
import { readWorkspace } from '../rules/tidy-rules.ts';

const root = resolve(import.meta.dirname, '../..');
const product = [...readWorkspace(root)]
  .filter(([path]) => /^packages\/(?!simulation)[^/]+\/src\/.*\.ts$/.test(path))
  .map(([, text]) => text)
  .join('\n');

/** The number of known mistakes, so that no row is dropped unnoticed. */
const MISTAKES = 46;

const numbersIn = (text: string): number[] =>
  [...text.matchAll(/^\| (?:mistake )?(\d+) /gm)].map(([, number]) => Number(number));

describe('the list of mutations', () => {
  const page = readFileSync(join(root, 'packages/simulation/MUTATIONS.md'), 'utf8');
  const rows = allMutations();
  const listed = numbersIn(page);

  test('has each name once', () => {
    expect(new Set(rows.map(({ name }) => name)).size).toBe(rows.length);
  });

  test.each(rows)('$name fits the source exactly once, and compiles', async (mutation) => {
    for (const [path, text] of mutatedSources(mutation)) {
      expect(text).not.toBe(readFileSync(path, 'utf8'));
      await transform(text, { loader: 'ts' });
    }
  });

  test.each([
    ['no such code', /fits .* 0 times/],
    ['core', /fits .* \d\d+ times/],
  ])('refuses an edit of "%s"', (right, message) => {
    const edits = [{ file: 'raft/src/leader.ts', right, wrong: '' }];
    expect(() => mutatedSources({ ...rows[0], edits })).toThrow(message);
  });

  test('lists all known mistakes', () => {
    expect(listed).toEqual(Array.from({ length: MISTAKES }, (_, at) => at + 1));
  });

  test('has either a mutation or a reason for each of them', () => {
    const caught = new Set(rows.flatMap(({ mistakes }) => mistakes));
    const excused = page
      .split('\n')
      .filter((line) => line.includes('| No mutation: '))
      .flatMap(numbersIn);
    expect([...caught, ...excused].sort((a, b) => a - b)).toEqual(listed);
  });

  test('keeps everything else when a seed is replaced', () => {
    const list = readFileSync(join(root, 'packages/simulation/mutations/raft.yaml'), 'utf8');
    const expected = parse(list);
    expected[1].caughtBy.seed = 77;
    expect(parse(withSeed(list, expected[1].name, 77))).toEqual(expected);
  });
});

test('the product logs each transition that coverage counts', () => {
  expect(COVERAGE_TRACKED_LOG_MESSAGES.filter((event) => !product.includes(`'${event}'`))).toEqual(
    [],
  );
});

describe('--all', () => {
  /** The seeds of each variant, if each seed takes a second. */
  function seedsWithin(seconds: number, seeds = Infinity): Map<string, number> {
    const shares = VARIANTS.map((variant): Share => ({ variant, seeds: 0, usedMs: 0 }));
    for (let now = 0; ; now++) {
      const share = nextShare(shares, { seeds, isTimeOver: now >= seconds });
      if (share === undefined) break;
      share.seeds++;
      share.usedMs += 1000;
    }
    return new Map(shares.map((share) => [nameOf(share.variant), share.seeds]));
  }

  test('has every scenario and every profile', () => {
    expect([...new Set(VARIANTS.map(({ scenario }) => scenario))]).toEqual(Object.keys(SCENARIOS));
    const profiles = Object.entries(PROFILES_BY_SCENARIO).flatMap(([scenario, names]) =>
      names.map((name) => `${scenario}/${name}`),
    );
    expect(VARIANTS.map(nameOf)).toEqual(expect.arrayContaining([...profiles, 'log-injuries']));
  });

  test('runs one seed of each even if the time is over', () => {
    expect(new Set(seedsWithin(0).values())).toEqual(new Set([1]));
  });

  test('runs a given number of seeds of each', () => {
    expect(new Set(seedsWithin(Infinity, 3).values())).toEqual(new Set([3]));
  });

  test('gives a swarm profile four times the time of a script', () => {
    const seeds = seedsWithin(5000);
    expect((seeds.get('swarm/zones') ?? 0) / (seeds.get('names') ?? 0)).toBeCloseTo(4, 0);
  });
});

describe('the options', () => {
  test('divide the mutations into parts that have each row once, and each seed in one part', () => {
    const rows = [1, 2, 2, 3, 4, 1].map((seed) => ({ caughtBy: { scenario: 'swarm', seed } }));
    const part = (index: number): number[] =>
      chosenMutations(rows, readOptions(['--mutations', '--part', `${index}/3`])).map(
        ({ caughtBy }) => caughtBy.seed,
      );
    expect([1, 2, 3].map(part)).toEqual([[1, 4, 1], [2, 2], [3]]);
  });

  test('take the new mutations first, and then those of changed files, each file in turn', () => {
    const files = { a1: 'a', a2: 'a', same: 'c', b1: 'b', added: 'c' };
    const rows = Object.entries(files).map(([name, file]) => ({ name, edits: [{ file }] }));
    const chosen = changedMutations(rows, {
      paths: new Set(['packages/a', 'packages/b']),
      earlierNames: new Set(['a1', 'a2', 'same', 'b1']),
    });
    expect(chosen.map(({ name }) => name)).toEqual(['added', 'a1', 'b1', 'a2']);
  });

  test('choose the scenario of a profile, and count seeds from the first', () => {
    const options = readOptions('--profile hung-disk --from 7 --seeds 2'.split(' '));
    expect([options.job.scenario, ...seedsOf(options)]).toEqual(['drills', 7, 8]);
  });

  test.each([
    ['--seeds many', 'must be a whole number'],
    ['--jobs 0', 'must be a whole number'],
    ['--minutes soon', 'above 0'],
    ['--seed 1 --seeds 2', 'runs one seed'],
    ['--mutation toString', 'unknown --mutation'],
    ['--all --profile zones', 'cannot be combined with --profile'],
    ['--part 1/2', 'needs --mutations'],
    ['--since main', 'needs --mutations'],
    ['--mutations --at-most 0', 'must be a whole number'],
    ['--mutations --part 0/2', 'must be I/N'],
    ['--mutations --part 3/2', 'must be I/N'],
    ['--profile calm', 'unknown --profile'],
    ['--scenario names --profile hung-disk', 'has no profiles'],
    ['--scenario names --shrink', 'has no plan'],
  ])('refuse %s', (args, message) => {
    expect(() => readOptions(args.split(' '))).toThrow(message);
  });
});
