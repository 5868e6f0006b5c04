/** `.ci/run`: runs the jobs of `jobs.ts`. `--help` lists the options. */
import { randomInt } from 'node:crypto';
import { mkdirSync, mkdtempSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { ROOT, TEST_CACHE } from '../lib/paths.ts';
import { PREVIOUS_COMMIT } from '../upgrade/earlier-version.ts';
import { History } from './history.ts';
import { JOBS } from './jobs.ts';
import { provide } from './needs.ts';
import { runCi } from './runner.ts';
import { Sources, listTestFiles } from './sources.ts';

/** Leaves room for the seeds that follow it. */
const FRESH_SEED_MAX = 2 ** 30;

const logs = resolve(process.env['CI_LOGS'] ?? mkdtempSync(join(tmpdir(), 'relevo-ci-')));
mkdirSync(logs, { recursive: true });
const FRESH_SEED = process.env['FRESH_SEED'] ?? String(randomInt(1, FRESH_SEED_MAX));

const interrupted = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => interrupted.abort());

/** Variables of the caller's shell must not change what a job tests. */
const OF_TESTS = /^RELEVO_|^(FORCE_COLOR|KAFKA_VERSION|GRPC_JS_VERSION)$|(^|_)(SEEDS|RUNS|PAIRS)$/;
const inherited = Object.entries(process.env).filter(
  ([name]) => name === 'RELEVO_TEST_CACHE' || !OF_TESTS.test(name),
);

process.exitCode = await runCi(process.argv.slice(2), {
  table: JOBS,
  root: ROOT,
  logs,
  env: { ...Object.fromEntries(inherited), FRESH_SEED, SINCE: PREVIOUS_COMMIT },
  signal: interrupted.signal,
  provide,
  sources: new Sources(ROOT, listTestFiles(ROOT)),
  history: new History(join(TEST_CACHE, 'history.jsonl')),
  cores: availableParallelism(),
  startedAtMs: 1000 * Number(process.env['CI_STARTED_AT'] ?? Date.now() / 1000),
  print: console.log,
});
