/** The sources of an earlier commit, which run without a build, on the libraries of this workspace. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ROOT } from '../lib/paths.ts';

/** The version that a rolling upgrade starts from. */
export const PREVIOUS_COMMIT: string = readFileSync(
  join(import.meta.dirname, 'previous-commit'),
  'utf8',
).trim();

/** Arguments with which node runs the sources. */
export const FROM_SOURCE: readonly string[] = [
  `--import=${import.meta.resolve('tsx')}`,
  '--conditions=@relevo/source',
];

/** A shallow clone may lack it. */
export const hasCommit = (commit: string): boolean =>
  spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: ROOT }).status === 0;

export interface EarlierVersion {
  /** Programs in this folder import the packages of the commit. */
  readonly folder: string;
  readonly cli: string;
  remove(): void;
}

export function earlierVersion(commit: string): EarlierVersion {
  const outer = mkdtempSync(join(tmpdir(), 'relevo-earlier-'));
  symlinkSync(join(ROOT, 'node_modules'), join(outer, 'node_modules'));
  const folder = join(outer, 'sources');
  const scope = join(folder, 'node_modules', '@relevo');
  mkdirSync(scope, { recursive: true });
  const archive = join(outer, 'sources.tar');
  execFileSync('git', ['archive', '--output', archive, commit], { cwd: ROOT });
  execFileSync('tar', ['-xf', archive, '-C', folder]);
  for (const name of readdirSync(join(folder, 'packages')))
    symlinkSync(join(folder, 'packages', name), join(scope, name));
  return {
    folder,
    cli: join(folder, 'packages/cli/src/main.ts'),
    remove: () => rmSync(outer, { recursive: true }),
  };
}
