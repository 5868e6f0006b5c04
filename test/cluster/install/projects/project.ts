/** Users' projects outside the repository, and the tools that work on them. */
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fromNpm, required } from '../../../interop/install.ts';
import { run } from '../steps.ts';

export const HOME = mkdtempSync(join(tmpdir(), 'relevo-projects-'));

const TOOLS = [
  '@arethetypeswrong/cli@0.18.6',
  'publint@0.3.25',
  'yarn@1.22.22',
  // Its command has the same name as that of Yarn 1.
  'yarn-4@npm:@yarnpkg/cli-dist@4.19.0',
];
const DEVELOPMENT = ['typescript@5.9', 'jest@30', 'vitest@5', '@bufbuild/protobuf@2'];

/** `path`: of a file below the tools' node_modules. */
export const tool = (path: string): string =>
  join(required('project-tools', fromNpm('', ...TOOLS))[2], 'node_modules', path);

export function emptyProject(name: string): string {
  const project = join(HOME, name);
  mkdirSync(project);
  writeFileSync(join(project, 'package.json'), JSON.stringify({ name, private: true }));
  return project;
}

export function npmProject(tarballs: readonly string[]): string {
  const project = emptyProject('npm');
  run(project, ['npm', 'install', '--no-audit', '--no-fund', ...DEVELOPMENT, ...tarballs]);
  return project;
}
