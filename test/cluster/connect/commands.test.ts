/** `relevo connect` on a secure cluster, with the files and the rights of docs/programming/connectors.md. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { loadPipelines, runPipeline } from '@relevo/connect';
import { startCluster } from '@relevo/testing';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { relevo as command } from '../../../packages/cli/test/host.ts';
import { fileOfPage } from '../../lib/page-files.ts';
import { ROOT } from '../../lib/paths.ts';
import { until } from '../../lib/wait.ts';

const ETL = { username: 'etl', password: 'the password of etl' };
const directory = mkdtempSync(join(tmpdir(), 'relevo-connect-'));
let cluster, relevo: Relevo;

function write(name: string, text = fileOfPage('programming/connectors.md', name)): string {
  writeFileSync(join(directory, name), text);
  return join(directory, name);
}
const [OWN] = ['own.yaml', 'own.ts', 'even.ts'].map((name) => write(name));
write(
  'odd.cjs',
  `const ODD = '\\x1b[31m\\nodd';
   exports.source = ({ host }) => ({
     host,
     check: async () => ['logged in with hunter2'],
     sample: async () => [{ key: ODD, value: '{"n":4}' }, { value: '{"n":5}' }],
     verify: async ({ equal, differs }) => (equal(2), differs('missing', ODD)),
     async *read() {
       yield { records: [{ value: '{"n":4}' }], position: ODD, progress: { done: 1, total: 4 } };
       await new Promise((resolve) => (globalThis.goOn = resolve));
       yield { records: [{ value: '', error: ODD + ' hunter2' }] };
     },
   });`,
);
const ODD = 'name: odd\nsource: { kind: ./odd.cjs#source, host: web-1, password: hunter2 }\n';

const envOf = ({ username, password }) => ({
  RELEVO_BOOTSTRAP: cluster.bootstrap.join(),
  RELEVO_CA: cluster.caFile,
  RELEVO_USER: username,
  RELEVO_PASSWORD: password,
});
const connect = (...words: string[]) => command(['connect', ...words], { env: envOf(ETL) });
const asAdmin = (line: string) =>
  command(line.replaceAll("'", '').split(' ').slice(1), { env: envOf(cluster.credentials.sasl) });
const untilState = (name: string, state: string) =>
  until(
    `${name} to be ${state}`,
    async () => {
      const [status] = JSON.parse((await connect('status', name, '--json')).stdout);
      return status.state === state && status;
    },
    { everyMs: 200 },
  );

beforeAll(async () => {
  cluster = await startCluster({ secure: true, brokers: 1 });
  relevo = await Relevo.connect({ bootstrap: cluster.bootstrap, ...cluster.credentials });
  await relevo.admin.security.setPassword({ user: 'etl', password: ETL.password });
});
afterAll(async () => {
  await relevo?.close();
  await cluster?.stop();
  rmSync(directory, { recursive: true });
});

test('check writes nothing and names the rights that a run needs; a refused record ends the run', async () => {
  const file = write('odd.yaml', `${ODD}transform: ./even.ts#even`);
  expect(await connect('run', file)).toMatchObject({
    exitCode: 78,
    stderr: expect.stringContaining('--host'),
  });
  const before = await connect('check', file, '--host', 'web-1', '--json');
  expect(before.exitCode).toBe(1);
  await asAdmin(JSON.parse(before.stdout)[0].grant);
  const checked = await connect('check', file, '--host', 'web-1');
  expect(checked.stdout).toMatch(/: ready.*with \*\*\*.*drops a record.*odd {2}{"half":2}/s);
  expect((await relevo.admin.listTopics()).filter(({ topic }) => topic.startsWith('odd'))).toEqual(
    [],
  );

  const running = connect('run', file, '--host', 'web-1');
  await until('the first copy', async () =>
    (await asAdmin('relevo connect status')).stdout.includes('25%'),
  );
  globalThis.goOn();
  const ran = await running;
  expect(ran.stderr).toMatch(/25% {2}1 of about 4 rows.*"odd.web-1" has stopped/s);
  await relevo
    .producer()
    .send({ topic: 'odd.web-1.connect-status', key: 'other', value: '{"task":1}' });
  const status = await asAdmin('relevo connect status odd');
  expect(status.stdout).toMatch(/failed, 0 workers.*last error.*odd \*\*\*/s);
  const verified = await connect('verify', write('plain.yaml', ODD));
  expect(verified.stdout).toContain('2 equal, 1 missing');
  const all = [checked, ran, status, verified];
  expect(all.map(({ exitCode }) => exitCode)).toEqual([0, 1, 1, 1]);
  for (const { stdout, stderr } of all)
    expect(stdout + stderr).not.toMatch(/hunter2|[^\P{Cc}\n]|31m\n/u);
});

test('SIGTERM hands over, a killed worker is lost, and a reset waits for the workers', async () => {
  for (const line of fileOfPage('programming/connectors.md', 'rights.sh').match(/^relevo.*/gm))
    await asAdmin(line);
  const start = () => {
    const words = [join(ROOT, 'packages/cli/bin/launch.cjs'), 'connect', 'run', OWN];
    const child = spawn(process.execPath, words, { env: envOf(ETL), stdio: 'ignore' });
    onTestFinished(() => void child.kill('SIGKILL'));
    return child;
  };
  const halves = '{"half":1}\n{"half":2}\n{"half":3}\n';
  const untilLines = (text) =>
    until('the lines', () => readFileSync(join(directory, 'halves.txt'), 'utf8') === text);
  const reset = (...words) => connect('reset', OWN, '--pipeline', ...words);

  const first = start();
  await untilLines(halves);
  expect((await reset('lines', '--execute')).stderr).toContain('stop its workers first');
  first.kill('SIGTERM');
  expect(await once(first, 'exit')).toEqual([0, null]);
  expect(await untilState('lines', 'stopped')).toMatchObject({ workers: 0 });
  expect((await connect('reset', OWN)).stderr).toContain('--pipeline: numbers, lines');
  expect((await reset('lines')).stdout).toContain('would delete group lines.connect');
  expect(await reset('numbers', '--execute')).toMatchObject({ exitCode: 0 });

  const second = start();
  await untilLines(halves + halves);
  await untilState('lines', 'running');
  second.kill('SIGKILL');
  await relevo.producer().send({ topic: 'halves', value: null });
  expect((await untilState('lines', 'lost')).lag.amount).toBeGreaterThan(0);
  expect((await connect('check', OWN, '--sample', '9')).stdout).toContain(
    'would stop the pipeline: a tombstone',
  );
});

test('the reset that an error names runs as it is printed', async () => {
  const env = envOf(cluster.credentials.sasl);
  await relevo.admin.createTopic({ topic: 'hinted', partitions: 1 });
  await relevo.producer().send({ topic: 'hinted', value: 'a' });
  const fileOf = (topic) =>
    write(
      'two sinks.yaml',
      ['hinted', 'beside']
        .map(
          (name) => `name: ${name}\ntopics: ${topic}\nsink: { kind: files, path: out, maxAge: 1 }`,
        )
        .join('\n---\n'),
    );
  const [pipeline] = await loadPipelines(fileOf('hinted'));
  const stopping = new AbortController();
  await runPipeline(relevo, pipeline, {
    signal: stopping.signal,
    onStatus: ({ records }) => records > 0 && stopping.abort(),
  });
  const { stderr } = await command(['connect', 'run', fileOf('other'), '--pipeline', 'hinted'], {
    env,
  });
  const [, hint] = /run "relevo (connect reset[^"]*)"/.exec(stderr);
  const words = execFileSync('sh', ['-c', `printf '%s\\n' ${hint}`], { encoding: 'utf8' });
  expect(await command(words.trim().split('\n'), { env })).toMatchObject({
    exitCode: 0,
    stdout: expect.stringMatching(/would delete group hinted.connect.*at the earliest records/s),
  });
});

test('init writes a file, and never overwrites one', async () => {
  const file = join(directory, 'new.yaml');
  await connect('init', 'http-out', file);
  expect((await connect('init', 's3-out', file)).stderr).toContain('exists');
  expect(readFileSync(file, 'utf8')).toContain('kind: http');
  expect(await connect('init', 's3')).toMatchObject({
    exitCode: 2,
    stderr: expect.stringContaining('s3-out'),
  });
});
