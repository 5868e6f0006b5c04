/** The runner with real commands, in a repository of its own. */
import { execFileSync, spawn } from 'node:child_process';
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { DEADLINE_MS, until } from '../lib/wait.ts';
import { History } from './history.ts';
import type { Job } from './job.ts';
import { runCi } from './runner.ts';
import type { Setup } from './runner.ts';
import { schedule } from './schedule.ts';
import { Sources } from './sources.ts';

let home: string;
let root: string;

const git = (...args: string[]) =>
  execFileSync('git', ['-c', 'user.name=test', '-c', 'user.email=test@localhost', ...args], {
    cwd: root,
  });

function write(path: string, text: string): void {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), text);
}

beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), 'relevo-runner-'));
  root = join(home, 'clone');
  write(
    'a/main.ts',
    "import '../lib/used.ts'; import '../lib/año 1.ts'; import '@relevo/base/ids';",
  );
  write('lib/año 1.ts', '');
  write('lib/linked.txt', '');
  symlinkSync('../lib/linked.txt', join(root, 'a/link.txt'));
  write('b/main.ts', '');
  write('lib/used.ts', '');
  write('lib/unused.ts', '');
  write('packages/base/src/ids.ts', '');
  write('.gitignore', 'dist/');
  git('init', '-q');
  git('add', '.');
  git('commit', '-qm', 'first');
});
afterEach(() => rmSync(home, { recursive: true }));

/** It notes its start, and covers the folder of its name. */
const job = (name: string, then = 'true', more: Partial<Job> = {}): Job => ({
  name,
  command: `echo ${name} >>../started; ${then}`,
  seconds: 0,
  cores: 1,
  covers: [name],
  ...more,
});
const BOTH = [job('a'), job('b')];

async function run(args: string, table = BOTH, more: Partial<Setup> = {}) {
  const lines: string[] = [];
  writeFileSync(join(home, 'started'), '');
  const code = await runCi(args.split(' ').filter(Boolean), {
    table,
    root,
    logs: home,
    env: process.env,
    signal: new AbortController().signal,
    provide: async (need) => ({ missing: need }),
    sources: new Sources(root, []),
    history: new History(join(home, 'history.jsonl')),
    cores: 1,
    startedAtMs: Date.now(),
    print: (line) => lines.push(line),
    ...more,
  });
  const started = readFileSync(join(home, 'started'), 'utf8').trim().replaceAll('\n', ' ');
  return { code, started, last: lines.at(-1), output: lines.join('\n') };
}

const isAlive = (pid: number): boolean =>
  existsSync(`/proc/${pid}`) && !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'));
const untilSleeper = (): Promise<number> =>
  until('the job to start', () => Number(readFileSync(join(home, 'pid'), 'utf8')) || undefined);
/** Stays until it is stopped, and then claims success. */
const HANG = 'test -e ../go || { trap "exit 0" TERM; sleep 100 & echo $! >../pid; wait; }';

test('full remembers what has passed, but the gate and named jobs always run', async () => {
  const table = [job('a', 'true', { inGate: true }), job('b')];
  expect(await run('full', table)).toMatchObject({
    code: 0,
    started: 'a b',
    last: '2 passed, 0 failed, 0 skipped',
  });
  expect(await run('full', table)).toMatchObject({ code: 0, started: '' });
  expect((await run('b', table)).started).toBe('b');
  expect((await run('', table)).started).toBe('a');
  expect((await run('full --again', table)).started).toBe('b a');
});

test.each([
  ['a changed file', () => write('b/main.ts', 'changed'), 'b'],
  ['a new file', () => write('b/new ü.txt', ''), 'b'],
  ['a deleted file', () => git('rm', '-q', 'b/main.ts'), 'b'],
  ['a moved file', () => git('mv', 'b/main.ts', 'a/other.ts'), 'a b'],
  ['an imported file', () => write('lib/used.ts', 'changed'), 'a'],
  ['an import with a space and an accent', () => write('lib/año 1.ts', 'changed'), 'a'],
  ['the target of a link', () => write('lib/linked.txt', 'changed'), 'a'],
  ['an imported package', () => write('packages/base/src/new.ts', ''), 'a'],
  ['a file that nobody imports', () => write('lib/unused.ts', 'changed'), ''],
  ['an ignored file', () => write('a/dist/main.js', ''), ''],
  ['a README', () => write('a/README.md', ''), ''],
])('%s makes the right jobs due', async (_, change, due) => {
  await run('full');
  change();
  const fresh = { history: new History(join(home, 'other.jsonl')) };
  expect((await run('full --since HEAD', BOTH, fresh)).started).toBe(due);
  expect((await run('full')).started).toBe(due);
});

test('a folder may become a file before git is told', async () => {
  await run('full');
  rmSync(join(root, 'b'), { recursive: true });
  write('b', '');
  expect(await run('full')).toMatchObject({ code: 0, started: 'b' });
});

test('--since leaves out what only the other branch has changed', async () => {
  git('checkout', '-qb', 'ahead');
  write('a/main.ts', 'theirs');
  git('commit', '-qam', 'second');
  git('checkout', '-q', '-');
  write('b/main.ts', 'ours');
  expect((await run('full --since ahead')).started).toBe('b');
});

test('a pass holds for its source and its command only', async () => {
  await run('full');
  write('b/main.ts', 'changed');
  await run('full');
  git('checkout', '.');
  expect((await run('full')).started).toBe('');
  expect((await run('full', [job('a', ':'), job('b')])).started).toBe('a');
});

test('a failure takes back an earlier pass, and does not stop the other jobs', async () => {
  const table = [job('a', 'echo the reason; test ! -e ../broken | cat'), job('b')];
  await run('full', table);
  writeFileSync(join(home, 'broken'), '');
  const failed = await run('full --again', table);
  expect(failed).toMatchObject({ code: 1, started: 'a b', last: '1 passed, 1 failed, 0 skipped' });
  expect(failed.output).toContain('| the reason');
  expect((await run('full', table)).started).toBe('a');
});

test('a job whose files change while it runs has passed on neither source', async () => {
  const table = [job('a', 'echo new >a/main.ts')];
  await run('full', table);
  git('checkout', '.');
  expect(await run('full', table)).toMatchObject({ code: 3, started: 'a' });
  expect((await run('full', table)).started).toBe('a');
});

test('that holds too if the change is undone before the job ends', async () => {
  const table = [job('a', 'cp a/main.ts ../kept; echo new >a/main.ts; cp ../kept a/main.ts')];
  expect((await run('full', table)).code).toBe(3);
});

test('--minutes starts only what fits, stops what overruns, and the next run goes on', async () => {
  const table = [job('long', 'true', { seconds: 60 }), job('a', HANG), job('b')];
  const startedAtMs = Date.now();
  const ended = await run('full --minutes 0.05', table, { startedAtMs });
  expect(ended).toMatchObject({ code: 3, started: 'a', last: '0 passed, 0 failed, 0 skipped' });
  expect(ended.output).toContain('not run: long a b');
  expect(isAlive(await untilSleeper())).toBe(false);
  writeFileSync(join(home, 'go'), '');
  expect(await run('full', table)).toMatchObject({ code: 0, started: 'long a b' });
});

test('a job that is killed halfway has not run', async () => {
  const table = [job('a'), job('b', HANG)];
  const interrupt = new AbortController();
  const running = run('full', table, { signal: interrupt.signal });
  await untilSleeper();
  interrupt.abort();
  expect((await running).code).toBe(3);
  appendFileSync(join(home, 'history.jsonl'), '\n{"job":"b","hasPassed":true,"sou');
  writeFileSync(join(home, 'go'), '');
  expect((await run('full', table)).started).toBe('b');
  expect((await run('full', table)).started).toBe('');
});

test('no second signal cuts the clean-up of a stopped job short', async () => {
  const cleanUp = 'trap - TERM; touch ../cleaning; sleep 0.5; touch ../clean';
  // The shell must outlive its child, which may get the signal first.
  const table = [
    job('a', `sleep 100 & trap '${cleanUp}' TERM; echo $! >../pid; wait; sleep 0.2; true`),
  ];
  const interrupt = new AbortController();
  const running = run('a', table, { signal: interrupt.signal });
  await untilSleeper();
  interrupt.abort();
  // Holds the runner up, because two signals at once would arrive as one.
  execFileSync('sh', ['-c', 'until test -e cleaning; do sleep 0.02; done'], {
    cwd: home,
    timeout: DEADLINE_MS,
  });
  await running;
  expect(existsSync(join(home, 'clean'))).toBe(true);
});

test('a job ends with a runner that is killed', async () => {
  const program = `
    import { shell } from ${JSON.stringify(join(import.meta.dirname, 'shell.ts'))};
    const { signal } = new AbortController();
    await shell(process.argv[1], { cwd: process.argv[2], env: process.env, log: '/dev/null', signal });`;
  const runner = spawn(process.execPath, [
    '--import=tsx',
    '--input-type=module',
    '-e',
    program,
    HANG,
    root,
  ]);
  const sleeper = await untilSleeper();
  expect(isAlive(sleeper)).toBe(true);
  runner.kill('SIGKILL');
  await until('the job to end', () => !isAlive(sleeper));
});

test('a long line in a log does not hold the runner up', async () => {
  const before = process.cpuUsage();
  expect((await run('a', [job('a', 'printf %0100000d 0')])).code).toBe(0);
  const cpuSeconds = process.cpuUsage(before).user / 1e6;
  expect(cpuSeconds).toBeLessThan(3);
});

const vitestJob = (status: string | undefined, fullName = 'rows arrive', exit = 0): Job => {
  const assertionResults = status === undefined ? [] : [{ status, fullName }];
  const report = JSON.stringify({ testResults: [{ name: 'a.test.ts', assertionResults }] });
  const tests = { projects: [], prefixes: [] };
  return job('a', `echo '${report}' >"$TEST_REPORT"; exit ${exit}`.concat('; :'), { tests });
};

test.each([
  ['a passed test', vitestJob('passed'), 0, 0],
  ['an allowed skip', vitestJob('skipped', 'a directory without write permission is DENIED'), 0, 0],
  ['a skipped test', vitestJob('skipped'), 0, 1],
  ['a todo', vitestJob('todo'), 0, 1],
  ['a loud skip in the log', job('a', 'echo SKIPPED: needs kcat'), 0, 1],
  ['a missing need', job('a', 'true', { needs: ['java'] }), 0, 1],
  ['a failed test', vitestJob('failed'), 1, 1],
  ['a crash after passed tests', vitestJob('passed', 'rows arrive', 1), 1, 1],
  ['a run without tests', vitestJob(undefined), 1, 1],
  ['a killed command', job('a', 'kill -KILL $$'), 1, 1],
])('the exit codes of the gate and of full after %s', async (_, row, gate, full) => {
  const table = [{ ...row, inGate: true }];
  expect([(await run('', table)).code, (await run('full', table)).code]).toEqual([gate, full]);
});

test.each([
  'nope',
  'full a',
  'full --minutes 0',
  'full --minutes 5m',
  'full --since nope',
  '--fast',
])('.ci/run %s runs nothing', async (args) => {
  expect(await run(args)).toMatchObject({ code: 2, started: '' });
});

test('jobs run side by side as far as cores and shared things allow', async () => {
  const rows: [string, Job['cores'], string?][] = [
    ['busy', 1.5],
    ['large', 2],
    ['waits', 0.3, 'ports'],
    ['ports', 0.3, 'ports'],
    ['alone', 'all'],
    ['spare1', 'spare'],
    ['spare2', 'spare'],
    ['spare3', 'spare'],
  ];
  const running = new Map<string, () => void>();
  const done = schedule(
    rows.map(([name, cores, occupies]) => job(name, '', { cores, ...(occupies && { occupies }) })),
    { cores: 2, secondsLeft: () => Infinity },
    ({ name }) => new Promise((resolve) => running.set(name, resolve)),
  );
  const rounds: string[] = [];
  while (running.size > 0) {
    rounds.push([...running.keys()].join(' '));
    const ends = [...running.values()];
    running.clear();
    for (const end of ends) end();
    await new Promise(setImmediate);
  }
  await done;
  expect(rounds).toEqual(['busy waits spare1 spare2', 'large ports spare3', 'alone']);
});

test('two cores run at most three jobs with time limits, however light they are on average', async () => {
  const light = ['a', 'b', 'c', 'd', 'e'].map((name) => job(name, '', { cores: 0.3 }));
  const atEachStart: number[] = [];
  let running = 0;
  await schedule(light, { cores: 2, secondsLeft: () => Infinity }, async () => {
    atEachStart.push(++running);
    await new Promise(setImmediate);
    running--;
  });
  expect(atEachStart).toEqual([1, 2, 3, 3, 3]);
});

test('a job has passed although it sets the mode that a file already has, as npx does', async () => {
  const table = [job('a', 'chmod u+r a/main.ts')];
  expect((await run('full', table)).code).toBe(0);
});
