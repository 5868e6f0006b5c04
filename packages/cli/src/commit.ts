/** Finds the commit that this program was built from. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';

/**
 * The commit's hash, with `-dirty` after it if tracked files were changed, or undefined if it is not known.
 * Packages and images have it in a file beside the bundle. A clone asks git, so that a commit needs no new build.
 */
export function findCommit(): string | undefined {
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
