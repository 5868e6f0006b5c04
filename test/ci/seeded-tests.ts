import { execFileSync } from 'node:child_process';
import { ROOT } from '../lib/paths.ts';

/** The paths of the test files whose inputs change with `RELEVO_FIRST_HISTORY`. */
export function seededTests(): string[] {
  const imports = String.raw`^import .*('fast-check'|/history-seeds\.ts')`;
  const search = ['grep', '--untracked', '-zlE', imports, '--', '*.test.ts'];
  const found = execFileSync('git', search, { cwd: ROOT, encoding: 'utf8' });
  return found.split('\0').filter((path) => path !== '');
}
