/** The cluster that a new user gets, with its own timeouts and settings. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { freePorts } from '../../packages/cli/test/started-cluster.ts';
import { ROOT } from './paths.ts';
import { until } from './wait.ts';

/** The longest time that a start may take. It includes the build. */
export const START_MS = 240_000;

/** Runs `npm start` in the workspace `root` until the end of the test. */
export async function npmStart(environment: Readonly<Record<string, string>> = {}, root = ROOT) {
  const data = mkdtempSync(join(tmpdir(), 'relevo-start-'));
  const port = await freePorts(3);
  // A broker refuses variables of tests, which look like unknown settings.
  const own = Object.entries(process.env).filter(([name]) => !name.startsWith('RELEVO_'));
  const npm = spawn('npm', ['start', '--', '--data', data, '--port', String(port)], {
    cwd: root,
    env: { ...Object.fromEntries(own), ...environment },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  // The streams close when `relevo start` has ended too.
  const closed = once(npm, 'close');
  onTestFinished(async () => {
    npm.kill('SIGTERM');
    await closed;
    rmSync(data, { recursive: true, force: true });
  });
  let output = '';
  for (const stream of [npm.stdout, npm.stderr]) stream.on('data', (chunk) => (output += chunk));
  const isUp = () => output.includes('Ctrl-C stops the cluster');
  await until('the cluster', () => isUp() || npm.exitCode !== null, {
    deadlineMs: START_MS,
    state: () => output,
  });
  expect(isUp(), output).toBe(true);

  const pidOf = (id: number): number => {
    const found = descendantsOf(Number(npm.pid)).filter((pid) =>
      readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(join(data, `broker-${id}.yaml`)),
    );
    expect(found).toHaveLength(1);
    return found[0];
  };
  return { bootstrap: `127.0.0.1:${port}`, data, pidOf };
}

const descendantsOf = (pid: number): number[] =>
  (readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').match(/\d+/g) ?? [])
    .map(Number)
    .flatMap((child) => [child, ...descendantsOf(child)]);
