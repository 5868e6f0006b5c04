#!/usr/bin/env node
/**
 * Runs the built command line: from the bundle of scripts/bundle.mjs if it is up to date, else module by
 * module. This is CommonJS because V8's code cache cannot be used for ES modules on Node.js 20.
 */
'use strict';
const { isAscii } = require('node:buffer');
const { spawnSync } = require('node:child_process');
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
/** `relevo connect` has its own bundle, without a code cache. */
const IS_CONNECT = process.argv.slice(2).find((word) => !word.startsWith('-')) === 'connect';
const NAME = IS_CONNECT ? 'relevo-connect' : 'relevo';
const PACK = path.join(DIST, `${NAME}.cjs`);
const CODE_CACHE = path.join(DIST, `relevo.${process.version}-${process.arch}.cache`);

/**
 * File reads and fsyncs run on libuv's threads, which mostly wait for the disk. With the default of four,
 * thousands of partitions would queue. More threads also let the file system commit several fsyncs together.
 */
process.env.UV_THREADPOOL_SIZE ??= '16';

/**
 * The default action of signals does not apply to PID 1 in a container (kill(2)). So this handler ends the
 * process until the command installs its own.
 */
function endAtSignals() {
  for (const signal of ['SIGTERM', 'SIGINT']) {
    const end = () => {
      if (process.listenerCount(signal) === 1) process.exit(128 + constants.signals[signal]);
    };
    process.on(signal, end);
  }
}

/** Whether no module has changed since the bundle was made. */
function isFresh() {
  const list = path.join(DIST, `${NAME}.inputs.json`);
  if (!existsSync(list) || !existsSync(PACK)) return false;
  return JSON.parse(readFileSync(list, 'utf8')).every(([name, mtimeMs]) => {
    const found = statSync(path.join(ROOT, name), { throwIfNoEntry: false });
    return found !== undefined && found.mtimeMs === mtimeMs;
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
  await run(script).loadEverything();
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
  spawnSync(process.execPath, [__filename, '--write-code-cache'], { stdio: 'ignore' });
}

if (process.pid === 1) endAtSignals();
if (process.argv[2] === '--write-code-cache') void writeCodeCache();
else if (!isFresh()) void import(pathToFileURL(path.join(DIST, 'main.js')).href);
else if (IS_CONNECT) void require(PACK).main();
else {
  prepareCodeCache();
  void run(compile()).main();
}
