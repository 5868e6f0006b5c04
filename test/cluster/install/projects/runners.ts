/** `@relevo/testing` in vitest, jest and node:test: beside fakes and mocks, and when a test fails. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { transformSync } from 'esbuild';
import { must } from '../steps.ts';

/** A run that takes longer counts as one that never exits. */
const RUN_MS_MAX = 120_000;

const RUNNERS = {
  vitest: {
    command: ['node_modules/vitest/vitest.mjs', 'run', '--bail=1'],
    example: 'vitest.test.ts',
    format: 'esm',
  },
  jest: { command: ['node_modules/jest/bin/jest.js'], example: 'jest.test.js', format: 'cjs' },
  node: { command: ['--test'], example: 'node.test.ts', format: 'esm' },
} as const;
type Runner = keyof typeof RUNNERS;

const extensionOf = (runner: Runner): string => (RUNNERS[runner].format === 'cjs' ? 'cjs' : 'mjs');

/** The worst moment to fail: a record waits for brokers that are dead, so a patient `close` would wait too. */
const FAILURE = `
  for (const id of [1, 2, 3]) await cluster.kill(id);
  producer.send({ topic: 'orders', value: 'unsent' }).catch(() => {});
  throw new Error('the test ' + 'has failed');`;

export function runnerChecks(project: string): Record<string, () => Promise<void>> {
  cpSync(join(import.meta.dirname, 'fakes.cjs'), join(project, 'fakes.cjs'));
  return Object.fromEntries(
    (['vitest', 'jest', 'node'] as const).flatMap((runner) => [
      [`${runner}-fakes`, () => runWithFakes(project, runner)],
      [`${runner}-loaded`, () => runWithFakes(project, runner, { LOADED_UNDER_FAKES: 'true' })],
      [`${runner}-failing-example`, () => failInExample(project, runner)],
      [`${runner}-failing-readme`, () => failInOwnCluster(project, runner)],
    ]),
  );
}

async function runWithFakes(project: string, runner: Runner, env = {}): Promise<void> {
  const file = `fakes.test.${extensionOf(runner)}`;
  cpSync(join(import.meta.dirname, `fakes-${runner}.${extensionOf(runner)}`), join(project, file));
  const { code, output } = await runTests(project, runner, file, env);
  must(code === 0, output);
}

function failInExample(project: string, runner: Runner): Promise<void> {
  const example = readFromPackage(project, `examples/${RUNNERS[runner].example}`);
  return mustFailAndExit(project, runner, example.replace('await cluster.kill(leader);', FAILURE));
}

/** The README has a table with each runner's way to stop a cluster that belongs to one test. */
function failInOwnCluster(project: string, runner: Runner): Promise<void> {
  const row = new RegExp(`^\\| ${runner}\\S* +\\|[^\`]*\`([^\`]+)\``, 'm');
  const cleanUp = row.exec(readFromPackage(project, 'README.md'))?.[1];
  must(cleanUp !== undefined, `the README does not say how to stop a cluster in ${runner}`);
  const [imports, outside, inside] = {
    vitest: ["import { onTestFinished, test } from 'vitest';", '', cleanUp],
    jest: ['', cleanUp, ''],
    node: ["import { test } from 'node:test';", '', cleanUp],
  }[runner];
  const source = `${imports}
    import { startCluster } from '@relevo/testing';
    let cluster;
    ${outside}
    test('fails', async (${runner === 'node' ? 't' : ''}) => {
      cluster = await startCluster({ brokers: 1 });
      ${inside}
      throw new Error('the test ' + 'has failed');
    });`;
  return mustFailAndExit(project, runner, source);
}

async function mustFailAndExit(project: string, runner: Runner, source: string): Promise<void> {
  const file = `failing.test.${extensionOf(runner)}`;
  const { format } = RUNNERS[runner];
  writeFileSync(join(project, file), transformSync(source, { loader: 'ts', format }).code);
  // Beside other jobs, the default timeouts may not be enough to load a broker.
  const patience = {
    vitest: ['--testTimeout=20000', '--hookTimeout=20000'],
    jest: ['--testTimeout=20000'],
    node: [],
  };
  const { code, output } = await runTests(project, runner, file, {}, patience[runner]);
  must(code === 1 && output.includes('the test has failed'), output);
  must(!/Hook timed out|Exceeded timeout/.test(output), output);
}

async function runTests(
  project: string,
  runner: Runner,
  file: string,
  env: NodeJS.ProcessEnv,
  options: readonly string[] = [],
): Promise<{ code: number | null; output: string }> {
  const child = spawn(process.execPath, [...RUNNERS[runner].command, ...options, file], {
    cwd: project,
    env: { ...process.env, ...env },
    // A process group of its own, so that the runner's workers can be ended with it.
    detached: true,
  });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output += text));
  const timer = setTimeout(() => {
    output += `\n${runner} did not exit within ${RUN_MS_MAX} ms`;
    if (child.pid !== undefined) process.kill(-child.pid, 'SIGKILL');
  }, RUN_MS_MAX);
  const [code] = await once(child, 'close');
  clearTimeout(timer);
  return { code, output };
}

const readFromPackage = (project: string, path: string): string =>
  readFileSync(join(project, 'node_modules/@relevo/testing', path), 'utf8');
