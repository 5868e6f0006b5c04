/**
 * `node scripts/check-skips.mjs FOLDER`: fails if a run of `.ci/run` has skipped something that
 * `.ci/allowed-skips.json` does not name. The folder has the run's logs and vitest's reports.
 */
import { readFileSync, readdirSync } from 'node:fs';
import { basename, extname, join } from 'node:path';

const ALLOWED = '.ci/allowed-skips.json';

/**
 * Tests that did not run, or the lines in which a program says that it has left something out.
 * @param {string} path
 * @returns {string[]}
 */
function skipsIn(path) {
  if (extname(path) === '.log') return readFileSync(path, 'utf8').match(/.*\bSKIPPED\b.*/g) ?? [];
  if (extname(path) !== '.json') return [];
  const { testResults = [] } = JSON.parse(readFileSync(path, 'utf8'));
  return testResults.flatMap(({ name, assertionResults }) =>
    assertionResults
      .filter(({ status }) => status !== 'passed' && status !== 'failed')
      .map(({ fullName }) => `${basename(name)}: ${fullName}`),
  );
}

const [folder = '.'] = process.argv.slice(2);
const reasons = JSON.parse(readFileSync(new URL(`../${ALLOWED}`, import.meta.url), 'utf8'));
const unexpected = readdirSync(folder)
  .flatMap((file) => skipsIn(join(folder, file)).map((skip) => `${file}: ${skip}`))
  .filter((skip) => !Object.keys(reasons).some((allowed) => skip.endsWith(allowed)));
if (unexpected.length > 0) {
  process.stderr.write(
    `${unexpected.join('\n')}\nThese did not run. Install what they need, or add each to ${ALLOWED} with its reason.\n`,
  );
  process.exitCode = 1;
}
