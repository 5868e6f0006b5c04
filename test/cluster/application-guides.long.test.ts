/**
 * Follows the guides for application developers. A block whose first line names a file is saved, and the lines of each shell
 * block that uses npx are run. Lines with `#>` are a command's output, in which `…` stands for any text. The comments
 * `# fails` and `# keeps running` say how a command ends.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startCluster } from '@relevo/testing';
import { expect, onTestFinished, test } from 'vitest';
import { atExit } from '../lib/at-exit.ts';
import { CLI, ROOT } from '../lib/paths.ts';

const FILE = /^```\w+\n((?:\/\/|#) ([\w-]+\.\w+)\n[^]*?)^```/gm;
const COMMAND = /^([^#`\n].*)\n((?:#> .*\n)*)/gm;
/** These change nothing, so they are repeated until a program in the background has done its work. */
const READS = /^(?:cat|npx relevo consume(?!.*--group)) /;
const WAIT = { timeout: 100_000, interval: 1_000 };

test.each([
  'docs/concepts.md',
  'docs/connectors.md',
  'docs/queues.md',
  'docs/schemas.md',
  'docs/schemas/typed-topics.md',
  'docs/streams.md',
  'docs/transactions.md',
])('the examples of %s print what it says', { timeout: 180_000 }, async (path) => {
  const page = readFileSync(join(ROOT, path), 'utf8');
  const cluster = await startCluster({ brokers: 1 });
  onTestFinished(() => cluster.stop());
  const [bootstrap] = cluster.bootstrap;
  const cwd = mkdtempSync(join(tmpdir(), 'relevo-guide-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  symlinkSync(join(ROOT, 'node_modules'), join(cwd, 'node_modules'), 'junction');
  // The workspace has the packages under their scoped names.
  const local = page.replaceAll("'relevo/", "'@relevo/").replaceAll('localhost:9093', bootstrap);
  for (const [, text, name] of local.matchAll(FILE)) writeFileSync(join(cwd, name), text);

  const script = local.match(/^```sh\n[^`]*\bnpx [^`]*/gm).join('');
  expect(script).toContain('#> ');
  for (const [, line, shown] of script.matchAll(COMMAND)) {
    const output = patternOf(shown);
    const run = () => start(line, cwd, bootstrap);
    if (line.includes('# keeps running')) {
      const { printed } = run();
      await expect.poll(() => printed, WAIT).toMatchObject({ stdout: output });
    } else if (READS.test(line)) {
      await expect.poll(() => run().ended, WAIT).toMatchObject({ code: 0, stdout: output });
    } else {
      const { code, stdout, stderr } = await run().ended;
      const fails = line.includes('# fails');
      expect(code !== 0, `${line}\n${stdout}${stderr}`).toBe(fails);
      expect(fails ? stdout + stderr : stdout, line).toEqual(output);
    }
  }
});

function patternOf(shown: string) {
  const escaped = shown.replace(/^#> /gm, '').replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
  return expect.stringMatching(new RegExp(shown && `^${escaped.replaceAll('…', '[^]*')}$`));
}

function start(line: string, cwd: string, bootstrap: string) {
  // In the workspace, `npx relevo` could start a build under the other tests.
  const command = line.replace('npx relevo', 'node "$CLI"').replace('npx tsx', 'node --import tsx');
  const child = spawn('bash', ['-c', command], {
    cwd,
    env: { PATH: process.env.PATH, CLI, RELEVO_BOOTSTRAP: bootstrap },
    stdio: ['ignore', 'pipe', 'pipe'],
    detached: true,
  });
  const printed = { stdout: '', stderr: '' };
  child.stdout.on('data', (text) => (printed.stdout += text));
  child.stderr.on('data', (text) => (printed.stderr += text));
  const ended = once(child, 'close').then(([code]) => ({ code, ...printed }));
  const kill = (): void => {
    if (child.pid && child.exitCode === null && child.signalCode === null)
      process.kill(-child.pid, 'SIGKILL');
  };
  const cancel = atExit(kill);
  onTestFinished(async () => {
    kill();
    cancel();
    await ended;
  });
  return { printed, ended };
}
