/** Finds the commit that this program was built from. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';

/**
 * Returns the git commit of this program, if known, with `-dirty` appended for uncommitted changes.
 * Release builds read it from `commit.txt`; a source checkout asks git.
 */
export function findGitCommit(): string | undefined {
  const file = new URL('commit.txt', import.meta.url);
  if (existsSync(file)) return readFileSync(file, 'utf8').trim() || undefined;
  // --git-dir keeps git from searching parent directories, where it could find an unrelated
  // repository.
  const { status, stdout } = spawnSync(
    'git',
    ['--git-dir=.git', 'describe', '--always', '--dirty', '--abbrev=40', '--exclude=*'],
    { cwd: new URL('../../..', import.meta.url), encoding: 'utf8' },
  );
  return status === 0 ? stdout.trim() : undefined;
}
