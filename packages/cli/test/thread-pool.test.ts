/** The real launchers and store, with a stand-in for the broker: a store that hangs must not stop local writes. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { PROGRAM } from './started-cluster.ts';

const STORE = import.meta.resolve('@relevo/runtime/stores/directory-store');
/** Stands for the commands. Opening a named pipe blocks a thread, as a volume that hangs does. */
const COMMANDS = `
  import { openSync } from 'node:fs';
  import { open, writeFile } from 'node:fs/promises';
  import { DirectoryStore } from '${STORE}';
  const task = process.argv[3];
  if (task === 'signals') {
    setTimeout(() => {}, 60_000);
    for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => {
      console.log(signal);
      setTimeout(() => process.exit(7), 600);
    });
    console.log('ready');
  } else {
    const newStore = () => new DirectoryStore(process.cwd(), { timeoutMs: 50 });
    if (task === 'threads') for (let count = 0; count < 15; count++) void open('pipe');
    else await Promise.allSettled(Array.from({ length: 40 }, () => newStore().get('pipe')));
    const deadline = new Promise((resolve) => setTimeout(resolve, 5000, 'stuck'));
    console.log(await Promise.race([writeFile('log', '').then(() => 'written'), deadline]));
    // The process can only exit when its threads are free.
    openSync('pipe', 'r+');
    process.exit(0);
  }`;

const clone = mkdtempSync(join(tmpdir(), 'relevo-threads-'));
afterAll(() => rmSync(clone, { recursive: true }));
const [LAUNCH, NPX] = ['packages/cli/bin/launch.cjs', 'packages/cli/bin/relevo.mjs'];
cpSync(dirname(PROGRAM), join(clone, dirname(LAUNCH)), { recursive: true });
for (const [path, content] of Object.entries({
  'package.json': '{"type":"module"}',
  'packages/cli/dist/main.js': COMMANDS,
  'scripts/bootstrap.mjs': 'export const prepareFor = () => {};',
  'preload.mjs': "await (await import('node:fs/promises')).stat('.');",
})) {
  mkdirSync(dirname(join(clone, path)), { recursive: true });
  writeFileSync(join(clone, path), content);
}
execFileSync('mkfifo', [join(clone, 'pipe')]);

function start(program: string, task: string, size?: string) {
  const child = spawn(process.execPath, [...program.split(' '), 'broker', task], {
    cwd: clone,
    env: { UV_THREADPOOL_SIZE: size },
    detached: true,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  onTestFinished(() => void child.kill('SIGKILL'));
  return child;
}

test.each([LAUNCH, NPX])('a broker that %s starts has 16 threads', async (program) => {
  expect(await text(start(program, 'threads').stdout)).toBe('written\n');
});

test.each([
  [LAUNCH, undefined],
  [NPX, undefined],
  [`--import ./preload.mjs ${LAUNCH}`, undefined],
  [`--import ./preload.mjs ${LAUNCH}`, '1'],
  [LAUNCH, '1'],
  [LAUNCH, 'many'],
  [NPX, '0'],
  [NPX, '3'],
])('stores that hang leave a thread for the logs: %s, pool size %s', async (program, size) => {
  expect(await text(start(program, 'store', size).stdout)).toBe('written\n');
});

test.each([
  ['SIGTERM', 'the first process', 'SIGTERM\n', 7],
  ['SIGINT', 'all processes', 'SIGINT\n', 7],
  ['SIGKILL', 'the first process', '', null],
] as const)('relevo.mjs: %s to %s ends the broker', async (signal, to, printed, code) => {
  const child = start(NPX, 'signals');
  await once(child.stdout, 'data');
  const ended = Promise.all([text(child.stdout), once(child, 'exit')]);
  process.kill((to === 'all processes' ? -1 : 1) * (child.pid ?? Number.NaN), signal);
  const [output, [exitCode]] = await ended;
  expect([output, exitCode]).toEqual([printed, code]);
});
