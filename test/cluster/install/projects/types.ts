/** Whether TypeScript finds every entry point, however a project resolves modules. */
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../../../lib/paths.ts';
import { run } from '../steps.ts';
import { emptyProject, tool } from './project.ts';

const LIBRARIES = ['client', 'streams', 'connect', 'testing'];

export function checkManifests(tarballs: readonly string[]): void {
  for (const tarball of tarballs) {
    run(ROOT, [tool('.bin/publint'), 'run', tarball, '--strict']);
    const isLibrary = LIBRARIES.some((name) => tarball.includes(`relevo-${name}-`));
    if (isLibrary) run(ROOT, [tool('.bin/attw'), tarball, '--no-definitely-typed']);
  }
}

/** With the settings of a NestJS project, for which TypeScript 5 ignores `exports`. */
export function compileAsCommonJs(project: string): void {
  const installed = join(project, 'node_modules');
  compile(
    project,
    project,
    LIBRARIES.flatMap((name) => entriesOf(join(installed, '@relevo', name))),
  );

  // The package from git has the same declarations under the root's package.json, and takes minutes to install.
  const fromGit = emptyProject('from-git');
  const relevo = join(fromGit, 'node_modules', 'relevo');
  mkdirSync(relevo, { recursive: true });
  cpSync(join(ROOT, 'package.json'), join(relevo, 'package.json'));
  cpSync(join(installed, '@relevo'), join(relevo, 'dist', 'packages'), { recursive: true });
  for (const scope of ['@relevo', '@types', '@bufbuild'])
    symlinkSync(join(installed, scope), join(fromGit, 'node_modules', scope));
  compile(project, fromGit, entriesOf(relevo));
}

function entriesOf(folder: string): string[] {
  const { name, exports } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
  return Object.keys(exports)
    .filter((path) => !/\*|\.json$/.test(path))
    .map((path) => `${name}${path.slice(1)}`);
}

function compile(withCompiler: string, project: string, entries: readonly string[]): void {
  const lines = entries.map((entry, at) => `export * as entry${at} from '${entry}';\n`);
  writeFileSync(join(project, 'entries.ts'), lines.join(''));
  const tsc = join(withCompiler, 'node_modules/typescript/bin/tsc');
  const settings = '--module commonjs --target es2021 --types node --strict --noEmit'.split(' ');
  run(project, [process.execPath, tsc, ...settings, 'entries.ts']);
}
