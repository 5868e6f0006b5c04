/**
 * `npm run suite -- projects [--tarballs FOLDER] [--only PATTERN] [--keep]`
 *
 * Uses the tarballs with the tools that a Node.js project already has: its compiler, its package
 * manager and its test runner. They are fresh, or those in a folder. --keep keeps the projects.
 */
import { readdirSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { errorMessageOf } from '@relevo/base/errors';
import { atExit } from '../../../lib/at-exit.ts';
import { ROOT } from '../../../lib/paths.ts';
import { report, run } from '../steps.ts';
import { checkNotices } from './notices.ts';
import { HOME, npmProject } from './project.ts';
import { runnerChecks } from './runners.ts';
import { checkManifests, compileAsCommonJs } from './types.ts';
import { withYarn1, withYarn4 } from './yarn.ts';

const { values } = parseArgs({
  options: {
    tarballs: { type: 'string' },
    only: { type: 'string', default: '' },
    keep: { type: 'boolean', default: false },
  },
});
if (!values.keep) atExit(() => rmSync(HOME, { recursive: true, force: true }));

if (values.tarballs === undefined) run(ROOT, 'npm run pack');
const folder = resolve(ROOT, values.tarballs ?? 'dist');
const tarballs = readdirSync(folder)
  .filter((name) => name.endsWith('.tgz'))
  .map((name) => join(folder, name));
const project = npmProject(tarballs);

const CHECKS: Record<string, () => void | Promise<void>> = {
  notices: () => checkNotices(project),
  'types-manifests': () => checkManifests(tarballs),
  'types-commonjs': () => compileAsCommonJs(project),
  'yarn-1': () => withYarn1(tarballs),
  'yarn-4': () => withYarn4(tarballs),
  ...runnerChecks(project),
};

for (const [name, check] of Object.entries(CHECKS)) {
  if (!new RegExp(values.only).test(name)) continue;
  try {
    await check();
    report(`${name} works`);
  } catch (error) {
    report(`${name} FAILED: ${errorMessageOf(error)}`);
    process.exitCode = 1;
  }
}
