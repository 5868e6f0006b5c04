/** The programs of scripts/ on systems that are not at hand, with stand-ins for them. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join, resolve } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { libraryWithProtoFiles } from '../../scripts/bundle-outside.mjs';

const ROOT = resolve(import.meta.dirname, '..', '..');
const manifest = readFileSync(join(ROOT, 'package.json'), 'utf8');
const { scripts } = JSON.parse(manifest) as { scripts: Record<string, string> };

/** Stands for `relevo start`: takes a while to stop, and tells each signal that it gets. */
const CLUSTER = `
  const running = setTimeout(() => {}, 60_000);
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => {
    console.log(signal);
    setTimeout(() => clearTimeout(running), 400);
  });
  console.log('ready', process.argv.slice(2).join(' '));`;

/** Node.js on Windows: npm is the batch file npm.cmd, which cannot be spawned without a shell (CVE-2024-27980). */
const WINDOWS = `
  Object.defineProperty(process, 'platform', { value: 'win32' });
  const processes = require('node:child_process');
  const { spawnSync } = processes;
  processes.spawnSync = (program, args, options) =>
    program.startsWith('npm') && options.shell !== true
      ? { status: null, error: new Error(program === 'npm' ? 'ENOENT' : 'EINVAL') }
      : spawnSync(program, args, { ...options, shell: options.shell && '/bin/sh' });
  require('node:module').syncBuiltinESMExports();`;

/** A clone with the real package.json and bootstrap.mjs, in which there is nothing to install or build. */
let clone: string;

function write(path: string, text: string): void {
  mkdirSync(dirname(join(clone, path)), { recursive: true });
  writeFileSync(join(clone, path), text, { mode: 0o755 });
}

beforeEach(() => {
  clone = mkdtempSync(join(tmpdir(), 'relevo clone '));
  const empty = ['tsconfig.json', 'tsconfig.base.json', 'node_modules/typescript/bin/tsc'];
  for (const path of [...empty, 'scripts/bundle.mjs', 'scripts/bundle-options.mjs'])
    write(path, '');
  for (const path of ['package-lock.json', 'node_modules/.package-lock.json'])
    write(path, '{"packages":{}}');
  write('packages/console/index.html', '');
  write('node_modules/vite/bin/vite.js', '');
  write('package.json', manifest);
  write('scripts/pack.mjs', "console.log('packed')");
  write('packages/cli/bin/launch.cjs', CLUSTER);
  cpSync(join(ROOT, 'scripts/bootstrap.mjs'), join(clone, 'scripts/bootstrap.mjs'));
});

afterEach(() => rmSync(clone, { recursive: true, force: true }));

test('a change of the console builds only the console again', () => {
  const steps = () =>
    spawnSync(process.execPath, ['scripts/bootstrap.mjs', 'build'], {
      cwd: clone,
      encoding: 'utf8',
    }).stderr.match(/(tsc|vite)(?=.*done)/g);
  write('packages/console/tsconfig.json', '');
  expect([steps(), steps()]).toEqual([['tsc', 'vite'], null]);
  for (const path of ['index.html', 'src/views/topics.css']) {
    write(`packages/console/${path}`, 'changed');
    expect(steps()).toEqual(['vite']);
  }
});

test('a start needs no compiler and no devDependencies, and a later build makes up for both', () => {
  const production = { 'node_modules/library': { version: '1.0.0' } };
  const all = { ...production, 'node_modules/tool': { version: '1.0.0', dev: true } };
  write('package-lock.json', JSON.stringify({ packages: all }));
  write('npm-cli.js', "console.log('npm got', ...process.argv.slice(2))");
  write('node_modules/typescript/bin/tsc', "console.log('a wrong type'); process.exit(1)");
  write('packages/cli/bin/launch.cjs', '');
  const run = (command: string) => {
    const { status, stderr } = spawnSync(process.execPath, ['scripts/bootstrap.mjs', command], {
      cwd: clone,
      env: { npm_execpath: join(clone, 'npm-cli.js') },
      encoding: 'utf8',
    });
    return [status, ...(stderr.match(/npm got .*=dev|a wrong type/g) ?? [])];
  };
  expect(run('start')).toEqual([0, 'npm got ci --omit=dev']);
  write('node_modules/.package-lock.json', JSON.stringify({ packages: production }));
  expect(run('build')).toEqual([1, 'npm got install --no-save --include=dev', 'a wrong type']);
  expect([run('start'), run('test')]).toEqual([[0], [1, 'a wrong type']]);
});

test.each([
  ['packages/client/node_modules/library', true],
  ['node_modules/tool/node_modules/library', true],
  ['node_modules/driver/node_modules/library', false],
  ['node_modules/driver', false],
])('a package that is not in the lock file goes if it can hide one that is: %s', (path, goes) => {
  const packages = { 'packages/client': {}, 'node_modules/tool': {}, 'node_modules/library': {} };
  write('package-lock.json', JSON.stringify({ packages }));
  write(
    'node_modules/.package-lock.json',
    JSON.stringify({ packages: { ...packages, [path]: {} } }),
  );
  write('npm-cli.js', "console.log('npm got', ...process.argv.slice(2))");
  const { stderr } = spawnSync(process.execPath, ['scripts/bootstrap.mjs', 'build'], {
    cwd: clone,
    env: { npm_execpath: join(clone, 'npm-cli.js') },
    encoding: 'utf8',
  });
  expect(stderr.includes('npm got ci')).toBe(goes);
});

test('the launcher leaves the bundle only for modules that were changed and compiled after it', () => {
  const launcher = 'packages/cli/bin/launch.cjs';
  cpSync(join(ROOT, launcher), join(clone, launcher));
  const runAfter = (path: string, seconds: number, text = '') => {
    write(`packages/cli/${path}`, text);
    utimesSync(join(clone, 'packages/cli', path), seconds, seconds);
    return spawnSync(process.execPath, [launcher], { cwd: clone, encoding: 'utf8' }).stdout.trim();
  };
  const bundle = "exports.main = exports.loadAllCommands = () => console.log('bundle')";
  const modules = "console.log('modules')";
  write('packages/cli/dist/relevo.inputs.json', '[["packages/cli/src/main.ts", 1000]]');
  write('packages/cli/src/main.ts', 'changed');
  expect(runAfter('dist/relevo.cjs', 3, bundle)).toBe('bundle');
  expect(runAfter('dist/main.js', 2, modules)).toBe('bundle');
  expect(runAfter('dist/main.js', 4, modules)).toBe('modules');
  expect(runAfter('src/main.ts', 1)).toBe('bundle');
});

describe('Windows', () => {
  test('the scripts need nothing that cmd.exe lacks', () => {
    const commands = Object.values(scripts).flatMap((script) => script.split(' && '));
    expect(commands.filter((one) => !/^(oxfmt|node [\w ./=@-]+)$/.test(one))).toEqual([]);
  });

  test('a fresh clone is installed, also if npm has not started the script', () => {
    rmSync(join(clone, 'node_modules/.package-lock.json'));
    write('windows.cjs', WINDOWS);
    write('tools/npm', '#!/bin/sh\necho "npm got $*"');
    const env = { PATH: [join(clone, 'tools'), process.env['PATH']].join(delimiter) };
    const args = ['--require', './windows.cjs', 'scripts/bootstrap.mjs', 'build'];
    const { status, stderr } = spawnSync(process.execPath, args, {
      cwd: clone,
      env,
      encoding: 'utf8',
    });
    expect([status, stderr]).toEqual([0, expect.stringContaining('npm got ci')]);
  });

  test('bundles find the .proto files in paths with backslashes', () => {
    expect(
      libraryWithProtoFiles(String.raw`C:\relevo\node_modules\@grpc\reflection\build\a.js`),
    ).toEqual({
      home: 'C:/relevo/node_modules/@grpc/reflection',
      name: '@grpc/reflection',
    });
  });
});

test.each([
  ['SIGTERM', 'npm'],
  ['SIGTERM', 'all processes'],
  ['SIGINT', 'all processes'],
] as const)('npm start: %s to %s reaches the cluster once', async (signal, to) => {
  // Like Debian's sh, it stays between npm and the script, and passes on no signal.
  write('shell', '#!/bin/sh\neval "$2"\nexit $?');
  const args = ['start', '--silent', '--script-shell', join(clone, 'shell'), '--', '--fresh'];
  const npm = spawn('npm', args, {
    cwd: clone,
    detached: true,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  let output = '';
  npm.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
  await once(npm.stdout, 'data');
  process.kill((to === 'npm' ? 1 : -1) * (npm.pid ?? Number.NaN), signal);
  await once(npm.stdout, 'close');
  expect(output).toBe(`ready start --fresh\n${signal}\n`);
});

test.each([
  ['ci', 'the clone', ''],
  ['exec', 'the clone', ''],
  ['pack', 'the clone', 'packed\n'],
  ['install', 'another project', 'packed\n'],
])('the script prepare, run by npm %s in %s, prints %j', (command, project, printed) => {
  const env = {
    npm_command: command,
    npm_config_local_prefix: project === 'the clone' ? clone : tmpdir(),
  };
  const args = scripts['prepare']?.split(' ').slice(1);
  expect(spawnSync(process.execPath, args, { cwd: clone, env, encoding: 'utf8' }).stdout).toBe(
    printed,
  );
});
