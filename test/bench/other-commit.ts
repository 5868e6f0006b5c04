import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { ROOT } from '../lib/paths.ts';
import { atExit } from '../lib/at-exit.ts';
import { output } from './programs.ts';

const built = new Map<string, string>();

/** The folder for `--before COMMIT|DIR`. A folder must be built already, and a commit is built once. */
export async function workspaceOf(before: string | undefined): Promise<string | undefined> {
  if (before === undefined) return undefined;
  if (existsSync(resolve(before, 'packages/cli'))) return resolve(before);
  if (!built.has(before)) {
    console.log(`building ${before} …`);
    built.set(before, await buildCommit(before));
  }
  return built.get(before);
}

/**
 * Builds a commit in a git worktree that is removed when this process ends. Returns its folder. It
 * gets the `test` folder of this workspace, so that both versions are measured by the same code.
 */
export async function buildCommit(commit: string): Promise<string> {
  const root = mkdtempSync(join(tmpdir(), 'other-commit-'));
  // The second --force is for one that was not complete.
  const remove = ['worktree', 'remove', '--force', '--force', root];
  atExit(() => spawnSync('git', remove, { cwd: ROOT }));
  await output('git', ['worktree', 'add', '--detach', root, commit], { cwd: ROOT });
  await copyInto(root, join(ROOT, 'node_modules'));
  // It has the stamps of this workspace's build.
  rmSync(join(root, 'node_modules', '.cache'), { recursive: true, force: true });
  // The other commit may have packages that this one lacks.
  for (const name of readdirSync(join(root, 'packages'))) {
    const link = join(root, 'node_modules', '@relevo', name);
    if (!existsSync(link)) symlinkSync(join(root, 'packages', name), link);
    const own = join(ROOT, 'packages', name, 'node_modules');
    // Not a symbolic link: the build may run `npm ci`, which would empty this workspace's folder through it.
    if (existsSync(own)) await copyInto(join(root, 'packages', name), own);
  }
  await output('npm', ['run', 'build'], { cwd: root });
  rmSync(join(root, 'test'), { recursive: true });
  cpSync(join(ROOT, 'test'), join(root, 'test'), { recursive: true });
  // Those tests may import packages that the other commit lacks.
  for (const name of readdirSync(join(ROOT, 'packages'))) {
    const folder = join(root, 'packages', name);
    if (!existsSync(folder)) symlinkSync(join(ROOT, 'packages', name), folder);
  }
  return root;
}

/** Hard links are quick, but not possible from another file system. */
async function copyInto(folder: string, source: string): Promise<void> {
  await output('cp', ['-al', source, folder]).catch(() => output('cp', ['-a', source, folder]));
}
