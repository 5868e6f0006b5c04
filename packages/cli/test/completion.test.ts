import { spawnSync } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { relevo } from './host.ts';
import { PROGRAM } from './started-cluster.ts';

/** The suggestions for a line; its last word is incomplete. */
async function suggested(line: string): Promise<readonly string[]> {
  const { stdout, stderr, exitCode } = await relevo(['__complete', ...line.split(' ')]);
  expect({ stderr, exitCode }).toEqual({ stderr: '', exitCode: 0 });
  return stdout
    .split('\n')
    .slice(0, -1)
    .map((found) => found.split('\t')[0] ?? '');
}

test.each<[string, readonly string[]]>([
  ['cons', ['consume']],
  ['topic de', ['describe', 'delete-records', 'delete']],
  ['topic describe --js', ['--json']],
  ['consume t --la', ['--last']],
  ['produce t --acks ', ['all', 'leader', 'none']],
  ['produce t --acks=l', ['--acks=leader']],
  ['produce t --acks all --compression z', ['zstd']],
  ['produce --bootstrap localhost:1 --format j', ['json']],
  ['group de', ['describe', 'delete']],
  ['group reset-offsets g --to ', ['earliest', 'latest']],
  ['completion ', ['bash', 'zsh', 'fish']],
  ['log dump ', [':files']],
  ['produce t --file ', [':files']],
  ['topic create ', []],
  ['nonsense ', []],
])('relevo %s', async (line, expected) => {
  expect(await suggested(line)).toEqual(expected);
});

test('without a cluster there are no topics, and no error', async () => {
  expect(await suggested('consume --bootstrap 127.0.0.1:1 ')).toEqual([]);
});

test('an unknown shell is an error that lists the shells', async () => {
  const { exitCode, stderr } = await relevo(['completion', 'tcsh']);
  expect(exitCode).toBe(2);
  expect(stderr).toContain('Allowed choices are bash, zsh, fish.');
});

describe('in bash', () => {
  let directory: string;
  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), 'relevo-completion-'));
    const program = join(directory, 'relevo');
    writeFileSync(program, `#!/bin/sh\nexec "${process.execPath}" "${PROGRAM}" "$@"\n`);
    chmodSync(program, 0o755);
    writeFileSync(join(directory, 'script'), (await relevo(['completion', 'bash'])).stdout);
  });
  afterAll(() => rmSync(directory, { recursive: true, force: true }));

  /** What bash would offer, with its own way to split the words. */
  const offered = (...words: readonly string[]): string => {
    const script = `source "$0/script"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _relevo; echo "\${COMPREPLY[*]}"`;
    const { stdout, stderr } = spawnSync(
      'bash',
      ['--norc', '-c', script, directory, 'relevo', ...words],
      { encoding: 'utf8', env: { PATH: `${directory}:${process.env['PATH']}`, HOME: directory } },
    );
    expect(stderr).toBe('');
    return stdout.trim();
  };

  test('words are completed', () => {
    expect(offered('clu')).toBe('cluster');
    expect(offered('topic', '')).toContain('offsets');
  });

  test('words that bash splits at "=" and ":" count as one', () => {
    expect(offered('produce', 't', '--acks', '=', 'l')).toBe('leader');
    expect(offered('produce', '--bootstrap', 'localhost', ':', '9093', '--form')).toBe('--format');
  });

  test('a name is quoted, so that it is not executed later', () => {
    mkdirSync(join(directory, '.config/relevo'), { recursive: true });
    writeFileSync(join(directory, '.config/relevo/profiles.json'), '{"profiles":{"a;b c":{}}}');
    expect(offered('profile', 'use', 'a')).toBe('a\\;b\\ c');
  });

  test('what is typed is not executed', () => {
    expect(offered('consume', '$(touch "$0/executed")', '--la')).toBe('--last');
    expect(spawnSync('ls', [directory], { encoding: 'utf8' }).stdout).toBe('relevo\nscript\n');
  });
});
