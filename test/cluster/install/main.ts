/**
 * `npm run suite -- packages [--keep] [--no-git]`
 *
 * Packs the packages for npm and uses them like a new user: installs the tarballs into an empty
 * project outside the repository, starts a cluster with `npx relevo start`, writes and reads
 * records, and checks types. Does the same with `npm install git+URL`. Prints a line for each thing that works. The first failure ends the
 * run. --keep keeps the projects. --no-git leaves out the package from git, which takes a whole build.
 */
import { execFile, spawn } from 'node:child_process';
import { deepStrictEqual, match, throws } from 'node:assert';
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { parseArgs, promisify } from 'node:util';
import * as client from '@relevo/client';
import { transformSync } from 'esbuild';
import { fileOfPage } from '../../lib/page-files.ts';
import { ROOT } from '../../lib/paths.ts';
import { atExit } from '../../lib/at-exit.ts';
import { freeStartPort } from '../../lib/ports.ts';
import { MINIO, startMinio } from '../../lib/servers/minio.ts';
import { until } from '../../lib/wait.ts';
import {
  COMMAND_TIMEOUT_MS,
  GIT_INSTALL_TIMEOUT_MS,
  bytesIn,
  gitAddress,
  keepPackageFromGit,
  must,
  renamed,
  report,
  run,
} from './steps.ts';

const PROGRAMS = import.meta.dirname;
const TARBALLS = join(ROOT, 'dist');

const CLIENT_PACKAGES_MAX = 25;
const CLIENT_MB_MAX = 15;
/** From `npm install` on. Most of it is downloading and installing. */
const FIRST_MESSAGE_MAX_S = 60;

const MODULES = [
  'program.mts',
  'cluster.mts',
  'streams.mts',
  'shop.mts',
  'pipelines.mts',
  'own.ts',
  'even.ts',
  'typed.mts',
  'payments.mts',
];
const COMMON_JS = ['program.cts', 'streams.cts', 'typed.cts'];
/** What users have in tsconfig.json. Without moduleResolution, it follows from module. */
const TYPE_SETTINGS = [
  { module: 'esnext', moduleResolution: 'bundler', files: MODULES },
  { module: 'nodenext', files: [...MODULES, ...COMMON_JS] },
  { module: 'node20', files: [...MODULES, ...COMMON_JS] },
];
const ZOD = 'zod@4';
/** TypeScript: next to the version of this repository. */
const DEVELOPMENT =
  'typescript@5.9 jest@30 vitest@5 @opentelemetry/api@1 @opentelemetry/sdk-trace-base@2';

const { values } = parseArgs({
  allowNegative: true,
  options: {
    keep: { type: 'boolean', default: false },
    git: { type: 'boolean', default: true },
  },
});
const home = mkdtempSync(join(tmpdir(), 'relevo-install-'));
if (!values.keep) atExit(() => rmSync(home, { recursive: true, force: true }));

async function main(): Promise<void> {
  report(`Node.js ${process.version}, npm ${run(ROOT, 'npm --version').trim()}`);
  run(ROOT, 'npm run pack');
  const tarballs = readdirSync(TARBALLS)
    .filter((name) => name.endsWith('.tgz'))
    .map((name) => join(TARBALLS, name));

  const slim = installClientAlone(tarballs.filter((path) => path.includes('relevo-client-')));

  const project = emptyProject('project');
  const startedMs = performance.now();
  install(project, ...tarballs.filter((path) => !path.includes('relevo-streams-')));
  const { broker, stop } = await startCluster(project);
  runProgram(project, 'program.mjs', broker);
  const seconds = (performance.now() - startedMs) / 1000;
  report(`${seconds.toFixed(1)} s from npm install to the first records read`);
  must(seconds <= FIRST_MESSAGE_MAX_S, `that is more than ${FIRST_MESSAGE_MAX_S} s`);
  const fromGit = values.git ? installFromGit() : undefined;
  runProgram(project, 'program.cjs', broker);
  report('the client works as an ES module and as CommonJS');

  // As docs/programming/streams.md says. Without it, npm 11 warns of an install script that is not needed.
  run(project, 'npm pkg set allowScripts.classic-level=false --json');
  install(project, ZOD, '@bufbuild/protobuf@2', ...tarballs);
  const finishStreams = await startStreams(project, broker);

  await runPipelines(project, broker);
  checkEntryPoints(project);
  useTypedTopics(project, broker, '@relevo/client');

  readWithoutCodec(slim, broker, 'program.mjs');
  report('a consumer with neither native code nor WebAssembly for a codec says what to install');

  run(project, `npx relevo topic create plain --bootstrap ${broker}`);
  run(ROOT, [process.execPath, join('.ci', 'smoke-grpc.mjs'), broker, 'plain']);
  report('health, reflection and plain gRPC calls work');

  run(project, `npm install --save-dev --no-audit --no-fund ${DEVELOPMENT}`);
  run(project, 'npx jest program', { BROKER: broker });
  report('the client works in jest');
  testWithClusters(project);
  report('@relevo/testing works in jest, vitest and node:test');
  cpSync(join(PROGRAMS, 'secure-in-jest.cjs'), join(project, 'secure.test.cjs'));
  run(project, 'npx jest secure');
  checkLicences(project);
  report('certificates and tokens work, and their libraries are not in the client');
  cpSync(join(PROGRAMS, 'http-in-jest.cjs'), join(project, 'http.test.cjs'));
  run(project, 'npx jest http.test');
  report('@relevo/testing has the console, and the client traces with the global provider');
  await reachBucket(project);
  for (const name of ['relevo', '@relevo/testing'])
    run(project, `node node_modules/${name}/dist/azure-library.cjs`);
  report("the command and @relevo/testing have Microsoft's libraries");
  checkTypes(project, [project, ROOT]);
  for (const name of [
    '@relevo/client/dist/internal.cjs',
    '@relevo/streams/dist/index.cjs',
    '@relevo/connect/dist/index.cjs',
    'relevo/dist/relevo.cjs',
  ]) {
    checkSourceMap(join(project, 'node_modules', name));
  }
  report('the source maps contain every source');
  await finishStreams();
  await stop();
  report('Ctrl-C stops the cluster');

  if (fromGit !== undefined) await useFromGit(await fromGit);
}

async function reachBucket(project: string): Promise<void> {
  if ('missing' in MINIO)
    return report(`SKIPPED: S3 was not tried, because MinIO is missing: ${MINIO.missing}`);
  const { environment, kill } = await startMinio(home);
  cpSync(join(PROGRAMS, 's3-in-jest.cjs'), join(project, 's3.test.cjs'));
  run(project, 'npx jest s3.test', environment);
  const start = `npx relevo start --data other --port ${await freeStartPort(3)} --archive s3://other`;
  throws(() => run(project, start, environment), /NoSuchBucket/);
  await kill();
  report('the command and @relevo/testing reach S3 without further packages');
}

/** npm installs all tools and builds, so this runs in the background. Returns the project. */
async function installFromGit(): Promise<string> {
  const project = emptyProject('from-git', renamed);
  const args = ['install', '--no-audit', '--no-fund', ZOD, gitAddress(home)];
  const installing = promisify(execFile)('npm', args, {
    cwd: project,
    timeout: GIT_INSTALL_TIMEOUT_MS,
  });
  const cancel = atExit(() => void installing.child.kill());
  // Warnings are expected: npm 11 names the script `prepare` of every package from git.
  const { stdout } = await installing;
  cancel();
  report(`npm install git+URL: ${stdout.trim()}`);
  keepPackageFromGit(project);
  return project;
}

async function useFromGit(project: string): Promise<void> {
  const { broker, stop } = await startCluster(project);
  const finishStreams = await startStreams(project, broker);
  for (const name of ['program.mjs', 'program.cjs']) runProgram(project, name, broker);
  const test = renamed(readFileSync(join(ROOT, 'packages/testing/examples/node.test.ts'), 'utf8'));
  writeFileSync(join(project, 'cluster.mts'), test);
  writeFileSync(join(project, 'cluster.test.mjs'), transformSync(test, { loader: 'ts' }).code);
  run(project, [process.execPath, '--test', 'cluster.test.mjs']);
  report('relevo/client and relevo/testing work');
  await runPipelines(project, broker);
  useTypedTopics(project, broker, 'relevo/client');
  checkTypes(project, [ROOT]);
  await finishStreams();
  await stop();
}

/** Follows the start of docs/programming/streams.md. The result takes until the minute is over: the returned function waits for it. */
async function startStreams(project: string, broker: string): Promise<() => Promise<void>> {
  for (const name of ['streams.mjs', 'streams.cjs'])
    deepStrictEqual(run(project, [process.execPath, name]), 'counted\n');
  report("the test driver of streams works, and throws the client's RelevoError");

  const env = { ...process.env, RELEVO_BOOTSTRAP: broker };
  run(project, 'npx relevo topic create clicks', env);
  const child = spawn(process.execPath, ['shop.mjs'], {
    cwd: project,
    env,
    stdio: ['ignore', 1, 2],
  });
  const cancel = atExit(() => void child.kill('SIGKILL'));
  const relevo = await client.Relevo.connect({ bootstrap: broker, logLevel: 'silent' });
  const { timestamp } = await relevo
    .producer()
    .send({ topic: 'clicks', value: '{"page":"/home"}' });
  const start = timestamp - (timestamp % 60_000);
  return async () => {
    await until('the topic views-per-minute', () => relevo.admin.describeTopic('views-per-minute'));
    const signal = AbortSignal.timeout(COMMAND_TIMEOUT_MS);
    let result: unknown;
    for await (const { value } of relevo.consumer({
      topics: ['views-per-minute'],
      from: 'earliest',
      signal,
    })) {
      result = JSON.parse(String(value));
      break;
    }
    deepStrictEqual(result, { key: '/home', start, end: start + 60_000, value: 1 });
    await relevo.close();
    child.kill('SIGINT');
    await until('the example to end with code 0', () => child.exitCode === 0);
    cancel();
    report('the example of docs/programming/streams.md counts a click, and Ctrl-C ends it');
  };
}

/** The example of docs/programming/connectors.md: the command runs its source, and the library its sink. */
async function runPipelines(project: string, broker: string): Promise<void> {
  run(project, `npx relevo connect run own.yaml --pipeline numbers --bootstrap ${broker}`);
  const child = spawn(process.execPath, ['pipelines.mjs', broker], {
    cwd: project,
    stdio: ['ignore', 1, 2],
  });
  const cancel = atExit(() => void child.kill('SIGKILL'));
  const halves = '{"half":1}\n{"half":2}\n{"half":3}\n';
  await until('the lines', () => readFileSync(join(project, 'halves.txt'), 'utf8') === halves);
  child.kill('SIGTERM');
  await until('the pipelines to end with code 0', () => child.exitCode === 0);
  cancel();
  const sink = { kind: 'postgres', url: `postgres://${broker}/shop`, table: 'halves' };
  writeFileSync(
    join(project, 'table.json'),
    JSON.stringify({ name: 'table', topics: 'halves', sink }),
  );
  throws(
    () => run(project, `npx relevo connect check table.json --bootstrap ${broker}`),
    /npm install pg@8/,
  );
  report('the connectors run TypeScript, as a command and as a library, and name a missing driver');
}

function useTypedTopics(project: string, broker: string, sdk: string): void {
  const evaluate = (code: string): string =>
    run(project, [process.execPath, '--input-type=module', '--eval', code, '.', broker]);
  const readme = `
    await import('./payments.mjs');
    const { cache } = (await import('node:module')).createRequire(process.cwd() + '/');
    console.log(Object.keys(cache).filter((path) => /avro|protobuf/.test(path)));`;
  deepStrictEqual(evaluate(readme), '5\n[]\n');
  for (const name of ['typed.mjs', 'typed.cjs']) {
    const output = evaluate(`
      const relevo = await (await import('${sdk}')).Relevo.connect({ bootstrap: '${broker}' });
      console.log(await (await import('./${name}')).roundTrip(relevo));
      await relevo.close();`);
    deepStrictEqual(output, `${2n ** 60n},3,SERIALIZATION_FAILED,paid\n`);
  }
  report("typed topics work in all formats, and the README's example loads no Avro or Protobuf");
}

function checkEntryPoints(project: string): void {
  const print = (code: string): string => run(project, [process.execPath, '--print', code]).trim();
  deepStrictEqual(
    print("Object.keys(require('@relevo/client')).join()"),
    Object.keys(client).join(),
  );
  throws(() => print("require('@relevo/client/errors')"), /ERR_PACKAGE_PATH_NOT_EXPORTED/);
  const otherVersion = "require('@relevo/client/package.json').version = '0.1.0'";
  for (const name of ['@relevo/streams', '@relevo/connect']) {
    throws(
      () => print(`${otherVersion}; require('${name}')`),
      /Error: \S+ does not fit the installed/,
    );
    const map = join(project, 'node_modules', name, 'dist', 'index.cjs.map');
    const copies = readJson<{ sources: string[] }>(map).sources.filter((path) =>
      /^packages.(client|base.src.assert)/.test(path),
    );
    deepStrictEqual(copies, []);
  }
  report('streams and connectors have no copy of the client, and refuse another version of it');
  const readme = readFileSync(join(project, 'node_modules/@relevo/streams/README.md'), 'utf8');
  match(readme, /Stream processing \(`docs\/programming\/streams\.md`\) is the manual/);
  report("a package's README names the pages that it cannot link to");
}

function installClientAlone(tarballs: readonly string[]): string {
  const project = emptyProject('client');
  install(project, ...tarballs);
  const installed = join(project, 'node_modules');
  const lock = readJson<{ packages: object }>(join(installed, '.package-lock.json'));
  const packages = Object.keys(lock.packages).length;
  const megabytes = bytesIn(installed) / 1e6;
  report(`the client alone: ${packages} packages, ${megabytes.toFixed(1)} MB`);
  must(packages <= CLIENT_PACKAGES_MAX, `that is more than ${CLIENT_PACKAGES_MAX} packages`);
  must(megabytes <= CLIENT_MB_MAX, `that is more than ${CLIENT_MB_MAX} MB`);
  return project;
}

/** Contains the programs for both module systems, and the examples of the manual, as TypeScript and as JavaScript. */
function emptyProject(name: string, edited = (source: string): string => source): string {
  const project = join(home, name);
  mkdirSync(project);
  writeFileSync(join(project, 'package.json'), JSON.stringify({ name, private: true }));
  const write = (file: string, source: string): void => {
    writeFileSync(join(project, file), edited(source));
    const format = file.endsWith('.mts') ? 'esm' : 'cjs';
    const { code } = transformSync(edited(source), { loader: 'ts', format, platform: 'node' });
    writeFileSync(join(project, file.replace(/ts$/, 'js')), code);
  };
  for (const program of ['program', 'streams', 'typed']) {
    const source = readFileSync(join(PROGRAMS, `${program}.mts`), 'utf8');
    for (const extension of ['mts', 'cts']) write(`${program}.${extension}`, source);
  }
  const page = readFileSync(join(ROOT, 'docs', 'programming/streams.md'), 'utf8');
  const scoped = (source: string): string => source.replaceAll("'relevo/", "'@relevo/");
  write('shop.mts', scoped(/```ts\n([^]*?)```/.exec(page)?.[1] ?? ''));
  const typed = /```ts\n([^`]*defineTopic[^`]*)```/.exec(
    readFileSync(join(ROOT, 'README.md'), 'utf8'),
  );
  write(
    'payments.mts',
    scoped(typed?.[1] ?? '').replace("'localhost:9093'", 'String(process.argv[2])'),
  );
  for (const file of ['own.yaml', 'own.ts', 'even.ts'])
    writeFileSync(
      join(project, file),
      edited(scoped(fileOfPage('programming/connectors.md', file))),
    );
  const library = fileOfPage('../packages/connect/README.md', 'pipelines.mts');
  write('pipelines.mts', scoped(library).replace("'localhost:9093'", 'String(process.argv[2])'));
  cpSync(join(PROGRAMS, 'in-jest.cjs'), join(project, 'program.test.cjs'));
  return project;
}

function install(project: string, ...what: string[]): void {
  const output = run(project, `npm install --no-audit --no-fund ${what.join(' ')}`);
  must(!/\bwarn/i.test(output), `npm install warns:\n${output}`);
}

async function startCluster(
  project: string,
): Promise<{ broker: string; stop: () => Promise<void> }> {
  const port = await freeStartPort(3);
  const log = join(project, 'start.log');
  const output = openSync(log, 'w');
  const child = spawn('npx', ['relevo', 'start', '--port', String(port)], {
    cwd: project,
    stdio: ['ignore', output, output],
    // A process group of its own, which gets signals like one in a terminal.
    detached: true,
  });
  const signal = (name: NodeJS.Signals): void => {
    if (child.pid !== undefined) process.kill(-child.pid, name);
  };
  // The brokers stop when the process that started them is gone.
  const cancel = atExit(() => signal('SIGKILL'));
  const state = (): string => readFileSync(log, 'utf8');
  await until('relevo start', () => state().includes('3 brokers ready'), { state });
  report(`npx relevo start: ${/3 brokers ready in [^,\n]+/.exec(state())?.[0]}`);
  const smoke = [process.execPath, join('.ci', 'smoke-http.mjs'), `http://localhost:${port + 1}`];
  report(run(ROOT, smoke).trim());
  const stop = async (): Promise<void> => {
    signal('SIGINT');
    await until('the end of relevo start', () => state().includes('stopped in'), { state });
    await until('its exit', () => child.exitCode !== null || child.signalCode !== null);
    cancel();
  };
  return { broker: `localhost:${port}`, stop };
}

/** Each run uses a topic of its own. */
function runProgram(project: string, name: string, broker: string): void {
  const use = `
    const { refusal, roundTrip } = await import('./${name}');
    console.log(JSON.stringify([await refusal(), ...await roundTrip('${broker}', '${name}')]));`;
  const output = run(project, [process.execPath, '--input-type=module', '--eval', use]);
  const wanted = ['INVALID_ARGUMENT', 'none', 'gzip', 'snappy', 'lz4', 'zstd'];
  must(output.trim() === JSON.stringify(wanted), `${name} printed ${output}`);
}

/** Not every platform has a binary of each library. The topic has records with all codecs. */
function readWithoutCodec(project: string, broker: string, topic: string): void {
  rmSync(join(project, 'node_modules', 'lz4-napi'), { recursive: true });
  const read = `
    delete globalThis.WebAssembly;
    const { Relevo } = require('@relevo/client');
    (async () => {
      const relevo = await Relevo.connect({ brokers: ['${broker}'] });
      const values = [];
      try {
        for await (const { value } of relevo.consumer({ topics: ['${topic}'], from: 'earliest' }))
          values.push(String(value).split(' ', 1)[0]);
      } catch (error) {
        console.log(values.join(), error.code, error.message);
      }
      await relevo.close();
    })();`;
  const output = run(project, [process.execPath, '--eval', read]);
  const isExplained =
    output.startsWith('none,gzip,snappy UNSUPPORTED_COMPRESSION_TYPE') &&
    output.includes('npm install lz4-napi');
  must(isExplained, `the consumer printed ${output}`);
}

/** Runs the examples that come with @relevo/testing. Jest loads CommonJS by default. */
function testWithClusters(project: string): void {
  const examples = join(project, 'node_modules', '@relevo', 'testing', 'examples');
  const write = (name: string, as: string, format: 'cjs' | 'esm'): void => {
    const source = readFileSync(join(examples, name), 'utf8');
    writeFileSync(join(project, as), transformSync(source, { loader: 'ts', format }).code);
  };
  write('jest.test.js', 'cluster-jest.test.cjs', 'cjs');
  // The package from git is being built meanwhile, so the default timeouts of jest and vitest may not
  // be enough to load a broker.
  run(project, 'npx jest cluster-jest --testTimeout 60000');
  write('vitest.test.ts', 'cluster-vitest.test.mjs', 'esm');
  run(project, 'npx vitest run cluster-vitest --hookTimeout 60000 --testTimeout 60000');
  write('node.test.ts', 'cluster-node.test.mjs', 'esm');
  run(project, [process.execPath, '--test', 'cluster-node.test.mjs']);
  cpSync(join(examples, 'node.test.ts'), join(project, 'cluster.mts'));
}

/** With the compiler that is installed in each of `folders`. */
function checkTypes(project: string, folders: readonly string[]): void {
  const compilers = folders.map((folder) => join(folder, 'node_modules/typescript/bin/tsc'));
  for (const { files, ...settings } of TYPE_SETTINGS) {
    const file = `tsconfig.${settings.module}.json`;
    const compilerOptions = { ...settings, target: 'es2023', strict: true, noEmit: true };
    const config = { compilerOptions: { ...compilerOptions, skipLibCheck: false }, files };
    writeFileSync(join(project, file), JSON.stringify(config));
    for (const compiler of compilers) run(project, [process.execPath, compiler, '-p', file]);
  }
  const versions = compilers.map((tsc) => run(project, [process.execPath, tsc, '-v']).trim());
  const modules = TYPE_SETTINGS.map((each) => each.moduleResolution ?? each.module);
  report(`types: ${versions.join(' and ')}, with ${modules.join(', ')}`);
}

/** A package has the licences of exactly the libraries in its bundle. */
function checkLicences(project: string): void {
  for (const name of ['relevo', '@relevo/testing', '@relevo/client']) {
    const text = readFileSync(join(project, 'node_modules', name, 'THIRD-PARTY-LICENSES'), 'utf8');
    for (const library of ['jose', '@peculiar/x509', 'reflect-metadata', 'preact', 'uplot']) {
      const has = text.includes(`\n${library} `);
      must(has === (name !== '@relevo/client'), `${name} ${has ? 'has' : 'lacks'} ${library}`);
    }
  }
}

function checkSourceMap(file: string): void {
  const [, name = ''] = /\/\/# sourceMappingURL=(\S+)\s*$/.exec(readFileSync(file, 'utf8')) ?? [];
  const map = readJson<{ sources: string[]; sourcesContent: (string | null)[] }>(
    join(dirname(file), name),
  );
  const lost = map.sources.filter((_, at) => typeof map.sourcesContent[at] !== 'string');
  must(map.sources.length > 0 && lost.length === 0, `${name} lacks the text of ${lost.join(', ')}`);
}

const readJson = <Value>(path: string): Value => JSON.parse(readFileSync(path, 'utf8')) as Value;

await main();
