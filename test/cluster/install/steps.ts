/** What the checks of the published packages have in common. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { environmentForDownloads } from '../../lib/extra-authorities.ts';
import { ROOT } from '../../lib/paths.ts';

export const COMMAND_TIMEOUT_MS = 300_000;
/** For a package from git, npm installs all tools and builds the workspace. */
export const GIT_INSTALL_TIMEOUT_MS = 600_000;

/** In the package from git, the libraries have other names. */
export const renamed = (source: string): string => source.replaceAll("'@relevo/", "'relevo/");

/** Makes a repository in `home` with the files of this folder, whether they are committed or not. Returns its address for npm. */
export function gitAddress(home: string): string {
  const repository = join(home, 'relevo.git');
  run(home, ['git', 'init', '--bare', repository]);
  const git = ['git', '--git-dir', repository, '--work-tree', ROOT];
  const author = ['-c', 'user.name=test', '-c', 'user.email=test@example.com'];
  run(ROOT, [...git, 'add', '--all']);
  run(ROOT, [...git, ...author, 'commit', '--no-gpg-sign', '--message', 'test']);
  return `git+${pathToFileURL(repository).href}`;
}

/** Packs what npm has built for `project` from git into `dist/from-git`, so that the bundlers need no second build. */
export function keepPackageFromGit(project: string): void {
  const folder = join(ROOT, 'dist', 'from-git');
  mkdirSync(folder, { recursive: true });
  const tar = ['tar', '-czf', join(folder, 'relevo.tgz'), '--exclude=relevo/node_modules'];
  run(join(project, 'node_modules'), [...tar, 'relevo']);
}

/** Runs a command to its end and returns all that it prints. Throws if it fails. */
export function run(
  cwd: string,
  command: string | string[],
  more: NodeJS.ProcessEnv = {},
  timeoutMs = COMMAND_TIMEOUT_MS,
): string {
  const [program = '', ...args] = typeof command === 'string' ? command.split(' ') : command;
  const { status, stdout, stderr, error } = spawnSync(program, args, {
    cwd,
    encoding: 'utf8',
    env: { ...environmentForDownloads(), ...more },
    timeout: timeoutMs,
  });
  const output = `${stdout}${stderr}`;
  const why = error?.message ?? `exit code ${status}`;
  must(status === 0, `${program} ${args.join(' ')} failed in ${cwd}: ${why}\n${output}`);
  return output;
}

export function bytesIn(folder: string): number {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .reduce((sum, entry) => sum + statSync(join(entry.parentPath, entry.name)).size, 0);
}

export function must(holds: boolean, otherwise: string): asserts holds {
  if (!holds) throw new Error(otherwise);
}

export function report(line: string): void {
  console.log(line);
}
