/**
 * `node scripts/bootstrap.mjs run test/upgrade/release.ts LEVEL` records a release at its own commit, with its own
 * `test/upgrade/main.ts`. It adds the state of applications, which no release before 0.6 records itself.
 */
import { execFileSync } from 'node:child_process';
import { globSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../lib/paths.ts';
import { recordApplications } from './applications.ts';
import { RELEASES, earlierVersion } from './earlier-version.ts';
import { readRecorded, writeRecorded } from './recorded-cluster.ts';

const [level = ''] = process.argv.slice(2);
const commit = RELEASES[level];
if (commit === undefined)
  throw new Error(`name one of the levels ${Object.keys(RELEASES).join(', ')}`);

const release = earlierVersion(commit, ['test/lib', 'test/upgrade']);
try {
  const recordings = () => globSync(join(release.folder, 'test/upgrade/**/*.json.gz'));
  for (const path of recordings()) rmSync(path);
  execFileSync(process.execPath, ['--import', 'tsx', 'test/upgrade/main.ts'], {
    cwd: release.folder,
    env: {
      ...process.env,
      GIT_DIR: execFileSync('git', ['rev-parse', '--absolute-git-dir'], {
        cwd: ROOT,
        encoding: 'utf8',
      }).trim(),
    },
    stdio: 'inherit',
  });
  const applications = await recordApplications(release);
  const path = join(import.meta.dirname, 'recordings', `level-${level}-${commit}.json.gz`);
  writeRecorded(path, { ...readRecorded(recordings()[0]), commit, applications });
  process.stdout.write(`wrote ${path}\n`);
} finally {
  release.remove();
}
