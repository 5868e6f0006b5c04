/**
 * What a worker, its probes and the commands say about pipelines that are stuck, and about those that only seem so.
 * A call counts as hanging after 30 s, so all pipelines run at once, in one process.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { relevo as command } from '../../../packages/cli/test/host.ts';
import { CLI } from '../../lib/paths.ts';
import { freePorts } from '../../lib/ports.ts';
import { startReceiver } from '../../lib/servers/http.ts';
import { until } from '../../lib/wait.ts';
import { connectStage } from './stage.ts';

const OWN = `
  const never = () => new Promise(() => setInterval(() => {}, 1e6));
  const aborted = (signal) => new Promise((done) => signal.addEventListener('abort', done));
  const sink = (writer) => () => ({ convert: (record) => record, open: () => writer });
  exports.stuckAtThree = (record) => (record.value === '3' ? never() : record);
  exports.slowly = (record) => new Promise((done) => setTimeout(done, 500, record));
  exports.sink = sink({ write: async () => {} });
  exports.hungSink = () => ({ ...sink({ write: never })(), close: never });
  exports.fullDisk = () => {
    let dueMs;
    const write = async () => void (dueMs = Date.now() + 8000);
    const checkpoint = () => Promise.reject(new Error('no room for customer-7'));
    return sink({ write, checkpoint, isDue: () => Date.now() > dueMs })();
  };
  exports.source = () => ({
    async *read(_, signal) {
      yield { records: [{ value: '2' }, { key: 'customer-7', value: '3' }] };
      await aborted(signal);
    },
  });
  exports.hungPoll = () => ({ pollIntervalMs: 1000, async *read() { await never(); } });
  exports.failsOnce = () => {
    let hasFailed = false;
    return {
      async *read(_, signal) {
        if (hasFailed) return void (await aborted(signal));
        hasFailed = true;
        throw new Error('not yet');
      },
    };
  };`;

const stage = connectStage();
const own = (name) => `./own.cjs#${name}`;
const STUCK = ['transform', 'write', 'webhook', 'refused', 'disk', 'transform-in', 'poll'];
const WELL = ['idle', 'rolling', 'shrinking', 'idle-in', 'recovered-in', 'files-in'];
let [log, address] = ['', ''];
let worker, receiver, statuses;

const cli = (...words) => command(words, { env: { RELEVO_BOOTSTRAP: String(stage.bootstrap) } });
const probe = async (path) => {
  const response = await fetch(`http://${address}${path}`);
  return { status: response.status, text: await response.text() };
};
const statusOf = (name) => statuses.find(({ id }) => id.split('.')[0] === name);

beforeAll(async () => {
  const [port, closed] = await freePorts(2);
  address = `127.0.0.1:${port}`;
  receiver = await startReceiver(stage.directory);
  const numbers = (length) =>
    Array.from({ length }, (_, at) => ({ key: 'customer-7', value: String(at) }));
  await stage.write('ten', numbers(10));
  await stage.write('many', numbers(1_000));
  await stage.write(
    'two',
    [
      { partition: 0, value: '1' },
      { partition: 1, value: '3' },
    ],
    2,
  );
  await stage.write('silent', [{ value: '{"answers":[null]}' }]);
  const sink = (name, settings, more = {}) => ({ name, topics: 'ten', sink: settings, ...more });
  const http = (url) => ({ kind: 'http', url: `${url}/hunter2`, timeout: '1h' });
  const pipelines = [
    sink('transform', { kind: own('sink') }, { transform: own('stuckAtThree') }),
    sink('write', { kind: own('hungSink') }),
    sink('webhook', http(receiver.url), { topics: 'silent' }),
    sink('refused', http(`http://127.0.0.1:${closed}`)),
    sink('disk', { kind: own('fullDisk') }),
    { name: 'transform-in', source: { kind: own('source') }, transform: own('stuckAtThree') },
    { name: 'poll', source: { kind: own('hungPoll') } },
    sink('idle', { kind: own('sink') }),
    sink('rolling', { kind: 'files', path: 'out', maxAge: '1h' }),
    sink('shrinking', { kind: own('sink') }, { topics: 'many', transform: own('slowly') }),
    { name: 'idle-in', source: { kind: own('source') } },
    { name: 'recovered-in', source: { kind: own('failsOnce') } },
    { name: 'files-in', source: { kind: 'files', paths: 'own.cjs' } },
    sink('partly', { kind: own('sink') }, { topics: 'two', transform: own('stuckAtThree') }),
    sink('typo', { kind: own('sink') }, { topics: 'tne' }),
  ];
  const file = join(stage.directory, 'all.yaml');
  writeFileSync(join(stage.directory, 'own.cjs'), OWN);
  writeFileSync(file, pipelines.map((each) => JSON.stringify(each)).join('\n---\n'));
  worker = spawn(process.execPath, [CLI, 'connect', 'run', file], {
    env: { RELEVO_BOOTSTRAP: String(stage.bootstrap), RELEVO_CONNECT_HTTP: address },
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  worker.stderr.on('data', (text) => (log += text));
  const isSettled = async () => {
    statuses = JSON.parse((await cli('connect', 'status', '--json')).stdout);
    const hasProblem = (name) => statusOf(name).tasks[0].problem !== undefined;
    return (
      STUCK.every(hasProblem) &&
      statusOf('partly').problem &&
      statusOf('recovered-in').state === 'running'
    );
  };
  // The tests below say what is missing if this never holds.
  await until('the stalls', isSettled, { everyMs: 3_000 }).catch(() => undefined);
});
afterAll(async () => {
  worker?.kill('SIGKILL');
  await receiver?.kill();
});

test.each([
  ['transform', 'stalled', 10, { cause: 'hanging', call: 'transform', topic: 'ten', offset: 3 }],
  ['write', 'stalled', 10, { cause: 'hanging', call: 'write', partition: 0, offset: 0 }],
  ['webhook', 'stalled', 1, { cause: 'external', call: 'write', offset: 0 }],
  ['refused', 'retrying', 10, { cause: 'external', call: 'write', offset: 0 }],
  ['disk', 'retrying', undefined, { cause: 'external', call: 'checkpoint' }],
  ['transform-in', 'stalled', 2, { cause: 'hanging', call: 'transform' }],
  ['poll', 'stalled', undefined, { cause: 'hanging', call: 'read' }],
])('the pipeline "%s" is %s, and says why', async (name, state, lag, problem) => {
  const { tasks, ...pipeline } = statusOf(name);
  expect(pipeline).toMatchObject({ state, ...(lag && { lag: { amount: lag } }) });
  expect(tasks).toMatchObject([{ problem }]);
  expect(tasks[0].oldestUnfinishedMs).toBeGreaterThanOrEqual(5_000);
  expect(log).toMatch(new RegExp(`warn ${name}: (stalled|will try again).*${problem.call}`));
  expect((await probe('/metrics')).text).toMatch(
    new RegExp(`^relevo_connect_stalled_seconds{pipeline="${name}".*cause="${problem.cause}"`, 'm'),
  );
});

test.each(WELL)('the pipeline "%s" raises no alarm', async (name) => {
  expect(statusOf(name).state).toBe('running');
  expect(statusOf(name).tasks[0].problem).toBeUndefined();
  expect(log).not.toContain(` ${name}: stalled`);
  const { readers } = JSON.parse((await probe('/readyz')).text);
  const reader = readers.find((each) => each.name.includes(`"${statusOf(name).id}.connect"`));
  expect(reader.problems).toEqual([]);
});

test('one stuck task makes its pipeline stalled, and the others go on', () => {
  expect(statusOf('partly')).toMatchObject({
    state: 'stalled',
    tasks: [{ state: 'running', records: 1 }, { state: 'stalled' }],
  });
});

test('a sink whose topic does not exist says so', () => {
  expect(log).toMatch(/warn typo: stalled.*topic "tne" does not exist/);
  expect(statusOf('typo')).toMatchObject({
    state: 'waiting',
    problem: { cause: 'missing-topic', topic: 'tne' },
  });
});

test('status and doctor name the call and the record', async () => {
  const reason = 'ten-0 at offset 3: transform has not returned';
  expect(await cli('connect', 'status', 'transform')).toMatchObject({
    exitCode: 1,
    stdout: expect.stringContaining(`${reason} (hanging, for `),
  });
  const found = await until(
    'the report',
    async () => {
      const { stdout } = await cli('doctor');
      return new RegExp(`group transform.connect: hanging .*${reason}`).test(stdout) && stdout;
    },
    { everyMs: 1_000 },
  );
  for (const name of WELL) expect(found).not.toContain(`group ${statusOf(name).id}.connect`);
});

test('a status keeps a state that earlier versions know', async () => {
  const last = (await stage.read('transform.connect-status')).at(-1);
  expect(JSON.parse(String(last.value))).toMatchObject({ state: 'running', problem: {} });
});

test('the worker stays live and ready, and shows no key and no secret', async () => {
  const answers = await Promise.all(['/healthz', '/readyz', '/metrics', '/other'].map(probe));
  expect(answers.map(({ status }) => status)).toEqual([200, 200, 200, 404]);
  expect(answers[0].text).toContain('transform has not returned');
  expect(answers[2].text).toContain('relevo_connect_lag_records{pipeline="write",task="ten-0"} 10');
  expect(JSON.stringify(answers)).not.toMatch(/customer-7|hunter2/);
});

test('a port that is taken or wrong is an error', async () => {
  const run = (http) => cli('connect', 'run', join(stage.directory, 'all.yaml'), '--http', http);
  expect((await run(address)).stderr).toContain(`cannot serve probes at ${address}`);
  expect(await run('high')).toMatchObject({
    exitCode: 2,
    stderr: expect.stringContaining('PORT or HOST:PORT'),
  });
});

test('SIGTERM ends a worker whose calls hang', async () => {
  worker.kill('SIGTERM');
  expect(await once(worker, 'exit')).toEqual([0, null]);
});

test('a worker that waits for its cluster is live, but not ready', async () => {
  const [port, closed] = await freePorts(2);
  address = `127.0.0.1:${port}`;
  const words = ['run', join(stage.directory, 'all.yaml'), '--http', address];
  worker = spawn(process.execPath, [CLI, 'connect', ...words, '-b', `127.0.0.1:${closed}`]);
  expect((await until('the port', () => probe('/healthz'))).status).toBe(200);
  expect(await probe('/readyz')).toMatchObject({
    status: 503,
    text: expect.stringContaining('waiting for the cluster'),
  });
});
