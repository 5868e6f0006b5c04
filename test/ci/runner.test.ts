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
import { CAUSES_FILE } from './causes.ts';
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

/** It notes its start, and covers and is about the folder of its name. */
const job = (name: string, then = 'true', more: Partial<Job> = {}): Job => ({
  name,
  command: `echo ${name} >>../started; ${then}`,
  seconds: 0,
  cores: 1,
  covers: [name],
  about: [`${name}/`],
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
const blockUntilExists = (file: string) =>
  execFileSync('sh', ['-c', `until test -e ${file}; do sleep 0.02; done`], {
    cwd: home,
    timeout: DEADLINE_MS,
  });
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
  ['a changed file', () => write('b/main.ts', 'changed'), 'b', 'b'],
  ['a new file', () => write('b/new ü.txt', ''), 'b', 'b'],
  ['a deleted file', () => git('rm', '-q', 'b/main.ts'), 'b', 'b'],
  ['a moved file', () => git('mv', 'b/main.ts', 'a/other.ts'), 'a b', 'a b'],
  ['an imported file', () => write('lib/used.ts', 'changed'), 'a', ''],
  ['an import with a space and an accent', () => write('lib/año 1.ts', 'changed'), 'a', ''],
  ['the target of a link', () => write('lib/linked.txt', 'changed'), 'a', ''],
  ['an imported package', () => write('packages/base/src/new.ts', ''), 'a', ''],
  ['a file that nobody imports', () => write('lib/unused.ts', 'changed'), '', ''],
  ['an ignored file', () => write('a/dist/main.js', ''), '', ''],
  ['a README', () => write('a/README.md', ''), '', ''],
])('%s makes the right jobs due for full, and for --since', async (_, change, due, selected) => {
  await run('full');
  change();
  const fresh = { history: new History(join(home, 'other.jsonl')) };
  expect((await run('--since HEAD', BOTH, fresh)).started).toBe(selected);
  expect((await run('full')).started).toBe(due);
});

test('a job is about its own test files, and about no others in its folders', async () => {
  const tests = { projects: ['long'], prefixes: ['b/one'] };
  const table = [job('a', 'true', { tests }), job('b')];
  write('b/one.test.ts', '');
  const sources = new Sources(root, [{ path: 'b/one.test.ts', project: 'long' }]);
  expect((await run('--since HEAD', table, { sources })).started).toBe('a');
});

const WITH_HOUR = [
  job('gate', 'true', { inGate: true, inHour: true }),
  job('short', 'true', { inHour: true, seconds: 30, guardsData: true }),
  job('long', 'true', { inHour: true, seconds: 90 }),
  job('a', 'true', { seconds: 60, guardsData: true }),
  job('b', 'true', { seconds: 120, cores: 'all' }),
];

test('the hour always runs the gate and then its other jobs, and says how long both took', async () => {
  await run('full', WITH_HOUR);
  const hour = await run('hour', WITH_HOUR, { startedAtMs: Date.now() - 120_000 });
  expect(hour).toMatchObject({ code: 0, started: 'gate long short' });
  expect(hour.output).toMatch(/on \w{9}, the gate took 2\.\d min, and the hour took 2\.\d min/);
});

test('no other job of the hour starts beside the gate', async () => {
  const table = [
    job('a', 'true', { inGate: true, inHour: true }),
    job('b', 'true', { inHour: true, needs: ['the end of the gate'] }),
  ];
  const history = new History(join(home, 'history.jsonl'));
  const provide: Setup['provide'] = async (need) =>
    history.latest('a') === undefined ? { missing: need } : { env: {} };
  expect(await run('hour', table, { cores: 2, provide })).toMatchObject({
    code: 0,
    started: 'a b',
  });
});

test('the hour proves nothing if a job leaves something out, or if files change', async () => {
  const row = (then: string): Job[] => [job('a', then, { inGate: true, inHour: true })];
  expect((await run('hour', row('echo SKIPPED: needs kcat'))).code).toBe(1);
  expect((await run('hour', row('echo new >a/main.ts'))).code).toBe(3);
});

test('--since gives the hour its commit, and a job that passes may leave a note', async () => {
  const table = [job('a', 'echo "NOTE: since $SINCE"', { inHour: true })];
  const env = { ...process.env, SINCE: 'the-release' };
  expect((await run('hour', table, { env })).output).toContain('| NOTE: since the-release');
  expect((await run('hour --since HEAD', table, { env })).output).toContain('| NOTE: since HEAD');
});

test('--since lists and runs what is selected beyond the hour, and goes on where it was', async () => {
  for (const folder of ['long', 'a', 'b']) write(`${folder}/main.ts`, 'changed');
  const listed = await run('--since HEAD --list', WITH_HOUR);
  expect(listed).toMatchObject({ started: '', last: '2 jobs, 2.5 minutes by the table' });
  expect(listed.output).toMatch(/^b +120 s +2\.0 min +never ran; for b\/main\.ts$/m);
  expect(await run('--since HEAD --minutes 1.9', WITH_HOUR)).toMatchObject({
    code: 3,
    started: 'a',
  });
  expect(await run('--since HEAD', WITH_HOUR)).toMatchObject({ code: 0, started: 'b' });
  expect((await run('full --since HEAD', WITH_HOUR)).started).toBe('gate short long');
});

test('the jobs that guard data are a set, and full does not repeat them', async () => {
  expect((await run('data', WITH_HOUR)).started).toBe('short a');
  expect((await run('full', WITH_HOUR)).started).toBe('gate long b');
});

test('full takes first the jobs that have gone longest without a run, on whatever source', async () => {
  const table = [job('a'), job('b'), job('c')];
  await run('b a', table);
  for (const folder of ['a', 'b']) write(`${folder}/main.ts`, 'changed');
  expect((await run('full --minutes 5', table)).started).toBe('c b a');
});

test('each run reminds of a failure until its cause is recorded', async () => {
  const table = [job('a', 'false'), job('b'), job('c', 'echo SKIPPED: needs kcat')];
  await run('a c', table, { env: { ...process.env, FRESH_SEED: '77' } });
  expect((await run('b', table)).output).toContain('failures without a cause: a\n');
  expect((await run('cause a machine the disk was full', table)).code).toBe(0);
  expect((await run('b', table)).output).not.toContain('without a cause');
  expect(readFileSync(join(root, CAUSES_FILE), 'utf8')).toMatch(
    /\n\S+Z\ta\tmachine\t\w{9}\t77\tthe disk was full\n$/,
  );
});

test('failures are counted by job and cause, also those of other machines', async () => {
  const table = [job('a', 'false'), job('b', 'false')];
  write(CAUSES_FILE, '2001-01-01T00:00:00Z\tb\ttest\t-\t-\tlong ago\n');
  await run('a b', table);
  await run('b', table);
  await run('cause b product a record was lost', table);
  await run('cause a test stale', table);
  await run('cause a machine seen elsewhere', table);
  const counts = async (args: string, more = {}): Promise<string[]> =>
    (await run(args, table, more)).output.split('\n').slice(2);
  expect(await counts('failures')).toEqual([
    '| b | 1 | 1 | 0 | 1 |',
    '| a | 0 | 1 | 1 | 0 |',
    '| all | 1 | 2 | 1 | 1 |',
  ]);
  const elsewhere = { history: new History(join(home, 'other.jsonl')) };
  expect((await counts('failures --since HEAD', elsewhere)).at(-1)).toBe('| all | 1 | 1 | 1 | 0 |');
});

test('a recorded cause makes no job due, and a malformed one is refused', async () => {
  const table = [job('a', 'true', { covers: ['.'] })];
  await run('full', table);
  await run('cause a test stale', table);
  expect(await run('full', table)).toMatchObject({ code: 0, started: '' });
  appendFileSync(join(root, CAUSES_FILE), 'a was flaky\n');
  const refused = await run('failures', table);
  expect([refused.code, refused.output]).toEqual([2, expect.stringContaining('a was flaky')]);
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

test('--since takes a branch that was merged both ways', async () => {
  git('checkout', '-qb', 'theirs');
  git('commit', '-qm', 'theirs', '--allow-empty');
  git('checkout', '-qb', 'ours', 'HEAD~');
  git('commit', '-qm', 'ours', '--allow-empty');
  git('merge', '-q', '--no-edit', 'theirs');
  git('checkout', '-q', 'theirs');
  git('merge', '-q', '--no-edit', 'ours~');
  git('checkout', '-q', 'ours');
  write('b/main.ts', 'ours');
  expect(await run('--since theirs')).toMatchObject({ code: 0, started: 'b' });
});

test('--since says what to do if the clone lacks the commit, or the way to it', async () => {
  const unrelated = git('commit-tree', 'HEAD^{tree}', '-m', 'unrelated').toString().trim();
  for (const args of ['--since nope', `--since ${unrelated}`, 'failures --since nope'])
    expect(await run(args)).toMatchObject({
      code: 2,
      output: expect.stringContaining('git fetch --unshallow'),
    });
});

test.each([
  ['a package that it imports', 'node_modules/@db/driver', 'b'],
  ['a dependency of that', 'node_modules/wire', 'b'],
  ['a nested dependency', 'node_modules/wire/node_modules/bytes', 'b'],
  ['a package whose name it only mentions', 'node_modules/long', ''],
  ['the version of the workspace', '', ''],
])('--since selects the right jobs if the lock file updates %s', async (_, updated, selected) => {
  const packages: Record<string, object> = {
    '': { dependencies: { '@db/driver': '*', long: '*' } },
    'node_modules/@db/driver': { version: '1', dependencies: { wire: '*' } },
    'node_modules/long': { version: '1' },
    'node_modules/wire': { version: '1', dependencies: { bytes: '*' } },
    'node_modules/wire/node_modules/bytes': { version: '1' },
  };
  write('package-lock.json', JSON.stringify({ packages }));
  write('b/main.ts', "import { open } from '@db/driver/client'; open('long');");
  git('add', '.');
  git('commit', '-qm', 'second');
  packages[updated] = { ...packages[updated], version: '2' };
  write('package-lock.json', JSON.stringify({ packages }));
  expect((await run('--since HEAD')).started).toBe(selected);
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
  // It polls, because bash can miss a signal that comes just before `wait`. It has no `$(…)`,
  // because bash 5.2 fails to parse a trap that fires during one.
  const untilSignal = 'for _ in {1..2000}; do test -e ../cleaning && break; sleep 0.05; done';
  const table = [job('a', `sleep 100 & trap '${cleanUp}' TERM; echo $! >../pid; ${untilSignal}`)];
  const interrupt = new AbortController();
  const running = run('a', table, { signal: interrupt.signal });
  // Holds the runner up, so that it is stopped before it has seen the event `spawn`.
  blockUntilExists('pid');
  interrupt.abort();
  // Holds it up again, because two signals at once would arrive as one.
  blockUntilExists('cleaning');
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
  'hour --since nope',
  'failures --since nope',
  'cause a',
  'cause a test',
  'cause a luck it happens',
  'cause nope test stale',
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
