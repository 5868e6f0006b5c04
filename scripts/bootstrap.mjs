/**
 * Prepares a fresh clone and runs a program. Needs only Node.js:
 *
 *   node scripts/bootstrap.mjs start [options of `relevo start`]
 *   node scripts/bootstrap.mjs test  [options of `vitest run`]
 *   node scripts/bootstrap.mjs suite NAME [arguments]     (the names are in suites.json)
 *   node scripts/bootstrap.mjs run FILE [arguments]
 *   node scripts/bootstrap.mjs simulate [options of the simulator]
 *   node scripts/bootstrap.mjs build
 *   node scripts/bootstrap.mjs package     (npm's script `prepare`)
 *
 * Installs the dependencies from the lock file and builds, but only if something is missing or out
 * of date. Prints a line for each step. If there is nothing to do, it prints nothing and takes
 * almost no time.
 */
import { spawn, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  realpathSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { constants } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';

const ROOT = resolve(dirname(fileURLToPath(import.meta.url)), '..');
const STAMPS = join(ROOT, 'node_modules', '.cache', 'relevo');
const CONSOLE = join(ROOT, 'packages', 'console');
const NODE_MIN = '26.15';
/** How often to check whether another process has finished its build. */
const LOCK_POLL_MS = 100;
const LOCK_EMPTY_MAX_MS = 10_000;
const START_SCRIPT = 'node scripts/bootstrap.mjs start';
const PARENT_POLL_MS = 100;
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'];

/**
 * Prepares what the command line and its brokers need: their libraries, the bundle and the console.
 * No types are checked, and nothing is written that the compiler could take for its own output.
 */
function prepare() {
  checkNode();
  // A clone that has the devDependencies keeps them when the lock file changes.
  install(existsSync(join(ROOT, 'node_modules', 'vitest')) ? 'all' : 'production');
  buildBundle();
  buildConsole();
}

/** Like `prepare`, but also installs the devDependencies, and checks and compiles the packages. */
export function prepareAll() {
  checkNode();
  install('all');
  buildPackages();
  prepare();
}

/** Prepares for a command of relevo. The drivers of connectors and the libraries for Azure are devDependencies. */
export function prepareFor(args) {
  const given = [...args, process.env.RELEVO_ARCHIVE_STORE ?? '', process.env.RELEVO_CONFIG ?? ''];
  const settings = given
    .map((arg) => arg.replace(/^--config=/, ''))
    .filter((path) => /\.ya?ml$/.test(path) && existsSync(path) && statSync(path).isFile())
    .map((path) => readFileSync(path, 'utf8'));
  const usesAzure = [...given, ...settings].some((text) => /^[^#\n]*azure:\/\//m.test(text));
  if (args[0] === 'connect' || usesAzure) prepareAll();
  else prepare();
}

function checkNode() {
  if (process.versions.node.localeCompare(NODE_MIN, 'en', { numeric: true }) >= 0) return;
  fail(
    `Relevo needs Node.js ${NODE_MIN} or newer, but this is ${process.versions.node}; ` +
      'install a newer one (https://nodejs.org) and run the command again',
  );
}

// ------------------------------------------------------------------------------------------ install

/** Installs if packages do not match the lock file. `scope` is 'all', or 'production' for no devDependencies. */
function install(scope) {
  const lock = readFileSync(join(ROOT, 'package-lock.json'));
  const wanted = createHash('sha256').update(lock).digest('hex');
  if (readStamp(`install-${scope}`) === wanted) return;
  const all = Object.entries(JSON.parse(lock.toString()).packages);
  const production = all.filter(([, { dev, devOptional }]) => !dev && !devOptional);
  const flags = [scope === 'all' ? '--include=dev' : '--omit=dev', '--no-audit', '--no-fund'];
  if (!installedMatches(production) || hasLeftovers(all)) {
    step('installing dependencies (npm ci)', () => npm('ci', ...flags));
  } else if (scope === 'all' && !installedMatches(all)) {
    // `npm ci` would first delete the libraries of a cluster that `npm start` is running.
    step('installing devDependencies (npm install)', () => npm('install', '--no-save', ...flags));
  }
  writeStamp(`install-${scope}`, wanted);
}

/**
 * Whether node_modules has these entries of the lock file, according to npm's own record. Optional
 * packages may be missing, because the lock file also lists those of other platforms.
 */
function installedMatches(entries) {
  const installed = installedPackages();
  if (installed === undefined) return false;
  return entries.every(([path, wanted]) => {
    if (!path.includes('node_modules/')) return true;
    const found = installed[path];
    if (found === undefined) return wanted.optional === true || wanted.peer === true;
    return found.version === wanted.version && found.integrity === wanted.integrity;
  });
}

/** Whether one of these packages has a nested copy that the lock file has dropped. It would hide the right version. */
function hasLeftovers(entries) {
  const locked = new Set(entries.map(([path]) => path));
  return Object.keys(installedPackages() ?? {}).some((path) => {
    const owner = /^(.+)\/node_modules\//.exec(path)?.[1];
    return !locked.has(path) && locked.has(owner);
  });
}

/** npm's record of what it has installed, by path. */
function installedPackages() {
  const account = join(ROOT, 'node_modules', '.package-lock.json');
  return existsSync(account) ? JSON.parse(readFileSync(account, 'utf8')).packages : undefined;
}

/** Runs npm in the root folder. The arguments must not need quotes in a shell. */
export function npm(...args) {
  const cli = process.env.npm_execpath;
  if (cli?.endsWith('npm-cli.js')) return run(process.execPath, [cli, ...args]);
  // On Windows, npm is a batch file, which only a shell can run.
  return run(['npm', ...args].join(' '), [], { shell: true });
}

/**
 * npm runs the script `prepare` when it makes a package of this folder, as for `npm install git+URL`.
 * It also runs it for `npm ci` and `npx relevo` in a clone, which need no package.
 */
function isPackageWanted() {
  const { npm_command: command, npm_config_local_prefix: project } = process.env;
  if (command === 'pack' || command === 'publish' || project === undefined) return true;
  return realpathSync(project) !== ROOT;
}

// -------------------------------------------------------------------------------------------- build

const packageInputs = () => [
  ...['package-lock.json', 'tsconfig.json', 'tsconfig.base.json'].map((name) => join(ROOT, name)),
  ...packageFolders().flatMap(sourcesOf),
];

function buildPackages() {
  const outputs = packageFolders().map((folder) => join(folder, 'dist', '.tsbuildinfo'));
  ifOutOfDate('compile', { inputs: packageInputs(), outputs }, () => compile('packages/cli'));
}

function buildBundle() {
  const scripts = ['bundle.mjs', 'bundle-options.mjs', 'bundle-outside.mjs'];
  // The bundle for Azure can only be made once the devDependencies are there.
  const azure = join(ROOT, 'node_modules', '@azure', 'storage-blob', 'package.json');
  const inputs = [...packageInputs(), azure, ...scripts.map((name) => join(ROOT, 'scripts', name))];
  const outputs = [join(ROOT, 'packages', 'cli', 'dist', 'relevo.cjs')];
  ifOutOfDate('bundle', { inputs, outputs }, () => {
    const bundler = join(ROOT, 'scripts', 'bundle.mjs');
    step('bundling (scripts/bundle.mjs)', () => run(process.execPath, [bundler]));
  });
}

function compile(project) {
  const tsc = join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc');
  step('building (tsc -b)', () => run(process.execPath, [tsc, '-b', project]));
}

export function buildConsole() {
  const inputs = [
    ...['index.html', 'vite.config.ts', 'public'].map((name) => join(CONSOLE, name)),
    ...['console', 'http-api', 'domain', 'base'].flatMap((name) =>
      sourcesOf(join(ROOT, 'packages', name)),
    ),
  ];
  const outputs = [join(CONSOLE, 'dist', 'site', 'index.html')];
  ifOutOfDate('console', { inputs, outputs }, () => {
    const vite = join(ROOT, 'node_modules', 'vite', 'bin', 'vite.js');
    // With the NODE_ENV of a test runner, Vite would build for development.
    const options = { cwd: CONSOLE, env: { ...process.env, NODE_ENV: 'production' } };
    step('building the console (vite build)', () =>
      run(process.execPath, [vite, 'build', '--logLevel', 'warn'], options),
    );
  });
}

/** Builds if an input has changed since the last successful build, or if an output has gone. */
function ifOutOfDate(stamp, { inputs, outputs }, build) {
  const present = () => outputs.map((path) => (existsSync(path) ? 'b' : '-')).join('');
  const isBuilt = () => readStamp(stamp) === `${fingerprint(inputs)} ${present()}`;
  if (isBuilt()) return;
  withLock(() => {
    // Another process may have built in the meantime.
    if (isBuilt()) return;
    const sources = fingerprint(inputs);
    build();
    writeStamp(stamp, `${sources} ${present()}`);
  });
}

/** Concurrent builds would overwrite each other's files, so the second process waits. */
function withLock(work) {
  mkdirSync(STAMPS, { recursive: true });
  const lock = join(STAMPS, 'building');
  for (;;) {
    try {
      writeFileSync(lock, String(process.pid), { flag: 'wx' });
      break;
    } catch (error) {
      if (error.code !== 'EEXIST') throw error;
      if (isAbandoned(lock)) rmSync(lock, { force: true });
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, LOCK_POLL_MS);
    }
  }
  // A failed step exits the process.
  const unlock = () => rmSync(lock, { force: true });
  process.once('exit', unlock);
  work();
  process.off('exit', unlock);
  unlock();
}

/** Whether the process that holds the lock has exited, or never wrote its id. */
function isAbandoned(lock) {
  const found = statSync(lock, { throwIfNoEntry: false });
  if (found === undefined) return false;
  const owner = existsSync(lock) ? readFileSync(lock, 'utf8') : '';
  return owner === '' ? Date.now() - found.mtimeMs > LOCK_EMPTY_MAX_MS : !isAlive(Number(owner));
}

function isAlive(pid) {
  if (!Number.isInteger(pid) || pid <= 0) return false;
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return error.code === 'EPERM';
  }
}

/** The packages that run in Node.js. */
const packageFolders = () =>
  readdirSync(join(ROOT, 'packages'))
    .map((name) => join(ROOT, 'packages', name))
    .filter((folder) => folder !== CONSOLE && existsSync(join(folder, 'tsconfig.json')));

const sourcesOf = (folder) =>
  ['package.json', 'tsconfig.json', 'src'].map((name) => join(folder, name));

/**
 * A hash of the names, times and sizes of these files, and of all files in these folders. Takes a
 * few milliseconds, much less than hashing contents.
 */
function fingerprint(paths) {
  const hash = createHash('sha256');
  const add = (path) => {
    const found = statSync(path, { throwIfNoEntry: false });
    if (found?.isDirectory()) {
      for (const name of readdirSync(path).toSorted()) add(join(path, name));
    } else hash.update(`${path}\0${found?.mtimeMs}\0${found?.size}\n`);
  };
  for (const path of paths) add(path);
  return hash.digest('hex');
}

// -------------------------------------------------------------------------------------------- steps

function step(what, work) {
  process.stderr.write(`relevo: ${what} …\n`);
  const started = performance.now();
  const { status, signal, error } = work();
  if (status !== 0) {
    fail(`${what} failed (${error?.message ?? signal ?? `exit code ${status}`}); see above`);
  }
  const seconds = ((performance.now() - started) / 1000).toFixed(1);
  process.stderr.write(`relevo: ${what}: done in ${seconds} s\n`);
}

/** Runs a program to its end. Its output goes to stderr, to keep stdout clean. */
const run = (program, args, options = {}) =>
  spawnSync(program, args, { cwd: ROOT, stdio: ['ignore', 2, 2], ...options });

function readStamp(name) {
  const path = join(STAMPS, name);
  return existsSync(path) ? readFileSync(path, 'utf8') : undefined;
}

function writeStamp(name, value) {
  mkdirSync(STAMPS, { recursive: true });
  writeFileSync(join(STAMPS, name), value);
}

function fail(message) {
  process.stderr.write(`relevo: ${message}\n`);
  process.exit(1);
}

/**
 * Runs another Node.js program in place of this one: passes on streams, signals and the exit code.
 */
function replaceProcess(args) {
  const child = spawn(process.execPath, args, { cwd: ROOT, stdio: 'inherit' });
  for (const signal of SIGNALS) {
    // A terminal sends the signal to both processes, a supervisor only to this one. Windows has only
    // the former, and `kill` would end the child before it has cleaned up.
    process.on(signal, () => process.platform === 'win32' || child.kill(signal));
  }
  child.on('error', (error) => fail(`cannot run node: ${error.message}`));
  child.on('exit', (code, signal) => {
    process.exit(signal === null ? (code ?? 1) : 128 + (constants.signals[signal] ?? 0));
  });
}

/**
 * npm passes SIGTERM on to the shell that runs its script. Debian's shell then ends without passing it
 * on, and `exec` in the script would fail on Windows. So the end of the shell counts as SIGTERM.
 */
function stopWith(shellPid) {
  const watch = setInterval(() => {
    if (process.ppid !== shellPid) process.kill(process.pid, 'SIGTERM');
  }, PARENT_POLL_MS).unref();
  for (const signal of SIGNALS) {
    process.prependOnceListener(signal, () => {
      // A second signal would cut the shutdown short.
      clearInterval(watch);
      if (process.listenerCount(signal) === 0) process.kill(process.pid, signal);
    });
  }
}

// --------------------------------------------------------------------------------------------- main

async function main([command, ...args]) {
  switch (command) {
    case 'start': {
      const parentPid = process.ppid;
      prepareFor(args);
      if (process.env.npm_lifecycle_script === START_SCRIPT) stopWith(parentPid);
      // Runs in this process, because a second one would delay the first record by 40 ms.
      process.argv.splice(2, process.argv.length - 2, 'start', ...args);
      await import(pathToFileURL(join(ROOT, 'packages', 'cli', 'bin', 'launch.cjs')).href);
      return;
    }
    case 'build':
      prepareAll();
      return;
    case 'package':
      if (!isPackageWanted()) return;
      checkNode();
      install('all');
      replaceProcess([join(ROOT, 'scripts', 'pack.mjs'), '--folders']);
      return;
    case 'test':
      prepareAll();
      replaceProcess([join(ROOT, 'node_modules', 'vitest', 'vitest.mjs'), 'run', ...args]);
      return;
    case 'suite': {
      const suites = JSON.parse(readFileSync(join(ROOT, 'scripts', 'suites.json'), 'utf8'));
      const [name = '', ...rest] = args;
      if (!Object.hasOwn(suites, name))
        fail(
          `usage: npm run suite -- NAME [arguments], with one of: ${Object.keys(suites).join(', ')}`,
        );
      await main([...suites[name], ...rest]);
      return;
    }
    case 'simulate': {
      checkNode();
      install('all');
      const { bundleSimulator } = await import('./bundle-simulator.mjs');
      replaceProcess([await bundleSimulator(ROOT), ...args]);
      return;
    }
    case 'run': {
      const [file, ...rest] = args;
      if (file === undefined) fail('usage: node scripts/bootstrap.mjs run FILE [arguments]');
      if (!existsSync(join(ROOT, file))) fail(`${file} does not exist in ${ROOT}`);
      prepareAll();
      // Its child processes may import packages that the command line does not need.
      compile('.');
      replaceProcess(['--import', 'tsx', '--conditions=@relevo/source', file, ...rest]);
      return;
    }
    default:
      fail(
        'usage: node scripts/bootstrap.mjs start|test|build|package|simulate|suite NAME|run FILE [arguments]',
      );
  }
}

if (
  process.argv[1] !== undefined &&
  realpathSync(process.argv[1]) === fileURLToPath(import.meta.url)
) {
  await main(process.argv.slice(2));
}
