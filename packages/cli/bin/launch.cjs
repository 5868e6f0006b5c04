#!/usr/bin/env node
/**
 * Runs the built command line: from the bundle of scripts/bundle.mjs if it is up to date, else module by
 * module. This is CommonJS because it sizes the thread pool, which loading an ES module would start.
 */
'use strict';
const { isAscii } = require('node:buffer');
const { spawn, spawnSync } = require('node:child_process');
const {
  accessSync,
  constants: { W_OK },
  existsSync,
  readFileSync,
  renameSync,
  statSync,
  writeFileSync,
} = require('node:fs');
const Module = require('node:module');
const { constants } = require('node:os');
const path = require('node:path');
const { pathToFileURL } = require('node:url');
const { Script } = require('node:vm');

const ROOT = path.join(__dirname, '..', '..', '..');
const DIST = path.join(__dirname, '..', 'dist');
const COMMAND = process.argv.slice(2).find((word) => !word.startsWith('-'));
/** `relevo connect` has its own bundle, without a code cache. */
const IS_CONNECT = COMMAND === 'connect';
/** These have a bundle of a fifth of the size (scripts/bundle-options.mjs). */
const CLIENT_COMMANDS = 'topic produce consume group queue transaction schedule health'.split(' ');
const IS_CLIENT = CLIENT_COMMANDS.includes(COMMAND);
const NAME = IS_CONNECT ? 'relevo-connect' : IS_CLIENT ? 'relevo-client' : 'relevo';
const PACK = path.join(DIST, `${NAME}.cjs`);
const CODE_CACHE = path.join(DIST, `${NAME}.${process.version}-${process.arch}.cache`);

/**
 * File reads and fsyncs run on libuv's threads, which mostly wait for the disk. With the default of four,
 * thousands of partitions would queue. More threads also let the file system commit several fsyncs together.
 */
const THREADS = 16;
/** A directory store and the logs each need one. */
const THREADS_MIN = 2;
/** Flags that run other code before this file, or that tie a debugger to this process. */
const HAS_HOOKS = /(^|\s)(-r|--(require|import|(experimental[-_])?loader|inspect))\b/.test(
  [...process.execArgv, process.env.NODE_OPTIONS].join(' '),
);
const PASSED_SIGNALS = ['SIGTERM', 'SIGINT', 'SIGHUP'];
/** The time in which a signal that was sent to both processes reaches the child by itself. */
const SIGNAL_DELAY_MS = 100;
const CHILD_FLAG = '--child-of-launcher';

/**
 * libuv reads the size once, at the first use of the pool, and loading an ES module is such a use. On Windows
 * it does not see changes of `process.env`. Returns false if the size may hold only for child processes.
 */
function sizeThreadPool() {
  const given = process.env.UV_THREADPOOL_SIZE;
  if (Number.parseInt(given, 10) >= THREADS_MIN) return true;
  process.env.UV_THREADPOOL_SIZE = String(given === undefined ? THREADS : THREADS_MIN);
  if (require.main === module && !HAS_HOOKS && process.platform !== 'win32') return true;
  // The directory store must not count on threads that do not exist (store-threads.ts).
  process[Symbol.for('relevo.earlierThreadPoolSize')] = given ?? '4';
  return false;
}

/** Runs the command in a process whose pool has the right size, and ends as that process does. */
function runInChild() {
  const args = [...process.execArgv, __filename, CHILD_FLAG, ...process.argv.slice(2)];
  const child = spawn(process.execPath, args, { stdio: ['inherit', 'inherit', 'inherit', 'ipc'] });
  let count = 0;
  for (const signal of PASSED_SIGNALS) {
    process.on(signal, () => {
      const message = { signal, count: ++count };
      // It can only fail if the child has ended, and then this process ends too.
      setTimeout(() => child.send(message, () => {}), SIGNAL_DELAY_MS);
    });
  }
  child.on('exit', (code, signal) => process.exit(code ?? 128 + constants.signals[signal]));
}

/**
 * A terminal or systemd signals both processes, other supervisors only the parent. A second signal would cut the
 * shutdown short, so the child acts only on those that it has missed.
 */
function followParent() {
  process.argv.splice(2, 1);
  let seen = 0;
  for (const signal of PASSED_SIGNALS)
    process.on(signal, () => {
      seen++;
    });
  endAtSignals(PASSED_SIGNALS, 2);
  process.on('message', ({ signal, count }) => count > seen && process.emit(signal, signal));
  // A broker that outlived a killed parent would keep its ports and its directory.
  const die = () => process.kill(process.pid, 'SIGKILL');
  if (process.connected) process.on('disconnect', die).channel.unref();
  else die();
}

/**
 * The default action of signals does not apply to PID 1 in a container (kill(2)). So this handler ends the
 * process until the command installs its own. `ownHandlers` is the number of those that this file installs.
 */
function endAtSignals(signals, ownHandlers) {
  for (const signal of signals) {
    const end = () => {
      if (process.listenerCount(signal) === ownHandlers)
        process.exit(128 + constants.signals[signal]);
    };
    process.on(signal, end);
  }
}

const modifiedMs = (name) => statSync(path.resolve(ROOT, name), { throwIfNoEntry: false })?.mtimeMs;

/** Whether the bundle is the latest build: none of its sources was changed and then compiled since it was made. */
function isFresh() {
  const list = path.join(DIST, `${NAME}.inputs.json`);
  if (!existsSync(list) || !existsSync(PACK)) return false;
  return JSON.parse(readFileSync(list, 'utf8')).every(([name, mtimeMs]) => {
    if (modifiedMs(name) === mtimeMs) return true;
    const compiled = name.replace(/\/src\/(.*)\.ts$/, '/dist/$1.js');
    return (modifiedMs(compiled) ?? 0) < modifiedMs(PACK);
  });
}

/** The bundle has no import(): it would fail in a script that is loaded from the code cache. */
function compile() {
  const cachedData = existsSync(CODE_CACHE) ? readFileSync(CODE_CACHE) : undefined;
  // Wrapped as bytes and decoded as Latin-1, the text is not copied into V8's heap.
  const [head, tail] = Module.wrapper.map((text) => Buffer.from(text));
  const bytes = Buffer.concat([head, readFileSync(PACK), tail]);
  return new Script(bytes.toString(isAscii(bytes) ? 'latin1' : 'utf8'), {
    filename: PACK,
    ...(cachedData !== undefined && { cachedData }),
  });
}

function run(script) {
  const module = { exports: {} };
  script.runInThisContext()(module.exports, Module.createRequire(PACK), module, PACK, DIST);
  return module.exports;
}

/** Loads every module, so that the cache contains the code of all of them. */
async function writeCodeCache() {
  const script = compile();
  await run(script).loadAllCommands(IS_CLIENT ? CLIENT_COMMANDS : undefined);
  const draft = `${CODE_CACHE}.${process.pid}`;
  writeFileSync(draft, script.createCachedData());
  renameSync(draft, CODE_CACHE);
}

/**
 * A published package has no code cache, because the cache depends on the version of Node.js. So the first
 * command writes it. Without it everything works, but starts more slowly.
 */
function prepareCodeCache() {
  if (existsSync(CODE_CACHE)) return;
  try {
    accessSync(DIST, W_OK);
  } catch {
    return;
  }
  spawnSync(process.execPath, [__filename, '--write-code-cache', COMMAND ?? ''], {
    stdio: 'ignore',
  });
}

const isPoolSized = sizeThreadPool();
if (process.argv[2] === CHILD_FLAG) followParent();
else if (process.pid === 1) endAtSignals(['SIGTERM', 'SIGINT'], 1);
if (process.argv[2] === '--write-code-cache') void writeCodeCache();
else if (COMMAND === 'broker' && !isPoolSized && require.main !== module && !HAS_HOOKS)
  runInChild();
else if (!isFresh()) void import(pathToFileURL(path.join(DIST, 'main.js')).href);
else if (IS_CONNECT) void require(PACK).main();
else {
  prepareCodeCache();
  void run(compile()).main();
}
