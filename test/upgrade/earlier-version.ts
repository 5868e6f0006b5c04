/** The packages of an earlier commit, which run on the libraries of this workspace. */
import { execFileSync, spawnSync } from 'node:child_process';
import {
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { buildSync } from 'esbuild';
import { ROOT } from '../lib/paths.ts';

/** The version that a rolling upgrade starts from. */
export const PREVIOUS_COMMIT: string = readFileSync(
  join(import.meta.dirname, 'previous-commit'),
  'utf8',
).trim();

/** The commit of each release, by its `metadata.version`. */
export const RELEASES = {
  0: 'ba7d2a1',
  5: '8348b10d',
  11: '245b8e30',
  15: 'cb5b4500',
  18: 'c851b99b',
  20: 'c9d8120b9',
  22: 'a69868fe0',
} as const;

const NOT_NEEDED: ReadonlySet<string> = new Set(['README.md', 'console', 'examples', 'simulation']);
const RELATIVE_IMPORT = /((?:from |import[ (])"\.[^"]*)\.ts"/g;

/** A shallow clone may lack it. */
export const hasCommit = (commit: string): boolean =>
  spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: ROOT }).status === 0;

export interface EarlierVersion {
  /** Programs in this folder import the packages of the commit. */
  readonly folder: string;
  readonly cli: string;
  remove(): void;
}

/** `paths`: further files of the commit. */
export function earlierVersion(commit: string, paths: readonly string[] = []): EarlierVersion {
  const outer = mkdtempSync(join(tmpdir(), 'relevo-earlier-'));
  symlinkSync(join(ROOT, 'node_modules'), join(outer, 'node_modules'));
  const folder = join(outer, 'sources');
  const scope = join(folder, 'node_modules', '@relevo');
  mkdirSync(scope, { recursive: true });
  const archive = join(outer, 'sources.tar');
  execFileSync(
    'git',
    [
      'archive',
      '--output',
      archive,
      commit,
      'packages',
      'proto',
      'package.json',
      'tsconfig.base.json',
      ...paths,
    ],
    { cwd: ROOT },
  );
  execFileSync('tar', ['-xf', archive, '-C', folder]);
  for (const name of readdirSync(join(folder, 'packages'))) {
    symlinkSync(join(folder, 'packages', name), join(scope, name));
    if (!NOT_NEEDED.has(name)) stripTypes(join(folder, 'packages', name));
  }
  return {
    folder,
    cli: join(folder, 'packages/cli/dist/main.js'),
    remove: () => rmSync(outer, { recursive: true }),
  };
}

/** Like `earlierVersion`, for a program that is to store its state. It hides its version, which brokers would refuse. */
export function earlierWriter(commit: string): EarlierVersion {
  const version = earlierVersion(commit);
  for (const path of globSync(join(version.folder, 'packages/client/dist/**/*.js')))
    writeFileSync(path, readFileSync(path, 'utf8').replace(' relevo/${VERSION}', ''));
  return version;
}

/** Writes `dist/` as tsc would, in a tenth of its time. With tsx, each start of a broker would take seconds. */
function stripTypes(folder: string): void {
  const sources = readdirSync(join(folder, 'src'), { recursive: true, encoding: 'utf8' });
  const { outputFiles } = buildSync({
    absWorkingDir: folder,
    entryPoints: sources.filter((path) => path.endsWith('.ts')).map((path) => join('src', path)),
    outbase: 'src',
    outdir: 'dist',
    target: 'node26',
    write: false,
  });
  for (const { path, text } of outputFiles) {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text.replaceAll(RELATIVE_IMPORT, '$1.js"'));
  }
}
