/**
 * `npm run suite -- bundlers [--git] [--tarballs FOLDER] [--only PATTERN]`
 *
 * Deploys `service.mjs` as users do: bundled by esbuild, webpack and Next.js, on Bun and Deno, and
 * installed by pnpm or without native code. Each deployment runs against a real broker. Relevo comes
 * from fresh tarballs, from those in a folder, or from git. The suite `packages` leaves its own
 * in `dist`, and its build from git in `dist/from-git`, which is for --git --tarballs.
 */
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { errorMessageOf } from '@relevo/base/errors';
import { transformSync } from 'esbuild';
import { fromNpm, required } from '../../../interop/install.ts';
import { atExit } from '../../../lib/at-exit.ts';
import { LONG_TIMEOUTS, TestCluster } from '../../../lib/cluster.ts';
import { ROOT } from '../../../lib/paths.ts';
import { freePorts } from '../../../lib/ports.ts';
import { startDaemon } from '../../../lib/servers/daemon.ts';
import {
  COMMAND_TIMEOUT_MS,
  GIT_INSTALL_TIMEOUT_MS,
  bytesIn,
  gitAddress,
  must,
  renamed,
  report,
  run,
} from '../steps.ts';

const TOOLS = ['webpack@5.114.5', 'webpack-cli@6', 'pnpm@10.34.11', 'bun@1.5.0', 'deno@2.9.6'];
/** Next.js must be installed in the project itself. */
const NEXT = ['next@16.5.3', 'react@19', 'react-dom@19'];
const PROTOBUF = '@bufbuild/protobuf@2';
const INSTALL = ['npm', 'install', '--no-audit', '--no-fund'];
const WITHOUT_NATIVE_MB_MAX = 6;
const RESULT = 'result: INVALID_ARGUMENT none gzip snappy lz4 zstd 1 2 3 5';
const IN_MEMORY = 'the state is kept in memory';

const { values } = parseArgs({
  options: {
    git: { type: 'boolean', default: false },
    tarballs: { type: 'string' },
    only: { type: 'string', default: '' },
  },
});
const home = mkdtempSync(join(tmpdir(), 'relevo-bundlers-'));
atExit(() => rmSync(home, { recursive: true, force: true }));
Object.assign(process.env, {
  NEXT_TELEMETRY_DISABLED: '1',
  DENO_NO_UPDATE_CHECK: '1',
  DO_NOT_TRACK: '1',
});

const tools = required('bundlers', fromNpm('', ...TOOLS))[2];
const tool = (name: string): string => join(tools, 'node_modules', '.bin', name);
const names = values.git ? ['relevo'] : ['@relevo/client', '@relevo/streams'];
const packages = values.git && values.tarballs === undefined ? [gitAddress(home)] : tarballs();
const project = newProject();
const installMs = values.git ? GIT_INSTALL_TIMEOUT_MS : COMMAND_TIMEOUT_MS;
report(run(project, [...INSTALL, PROTOBUF, ...NEXT, ...packages], {}, installMs).trim());

const DEPLOYMENTS: Record<string, () => void | Promise<void>> = {
  npm: () => runsWithNativeCode(project),
  esbuild: () => withEsbuild('main.cjs'),
  'esbuild-esm': () => withEsbuild('main.mjs', '--format=esm', '--minify'),
  webpack: () => {
    const folder = newFolder();
    run(project, [
      tool('webpack'),
      './main.mjs',
      '--target=node',
      '--mode=production',
      '--fail-on-warnings',
      '-o',
      folder,
    ]);
    return runsAlone(folder, 'main.js');
  },
  next: () => withNext({}),
  'next-webpack': () => withNext({}, '--webpack'),
  'next-external': () => withNext({ serverExternalPackages: names }),
  bun: () => expectIn(run(project, [tool('bun'), 'main.mjs']), RESULT),
  deno: () => expectIn(run(project, [tool('deno'), 'run', '--allow-all', 'main.mjs']), RESULT),
  proto: () => {
    for (const file of ['client/v1/produce', 'common/v1/errors'])
      run(project, [
        process.execPath,
        '--eval',
        `require.resolve('${names[0]}/proto/relevo/${file}.proto')`,
      ]);
  },
  // Each install from git takes a whole build.
  ...(!values.git && { pnpm: withPnpm, 'omit-optional': withoutOptionalPackages }),
};

async function main(): Promise<void> {
  const cluster = await TestCluster.start({
    brokers: 1,
    settings: { 'default.replication.factor': 1, 'min.insync.replicas': 1, ...LONG_TIMEOUTS },
  });
  for (const [name, deploy] of Object.entries(DEPLOYMENTS)) {
    if (!new RegExp(values.only).test(name)) continue;
    Object.assign(process.env, { BROKER: cluster.bootstrap[0], TOPIC: name });
    try {
      await deploy();
      report(`${name} works`);
    } catch (error) {
      report(`${name} FAILED: ${errorMessageOf(error)}`);
      process.exitCode = 1;
    }
  }
  await cluster.destroy();
}

function withEsbuild(file: string, ...options: string[]): Promise<void> {
  const folder = newFolder();
  const esbuild = join(ROOT, 'node_modules', '.bin', 'esbuild');
  const output = run(project, [
    esbuild,
    'main.mjs',
    '--bundle',
    '--platform=node',
    `--outfile=${join(folder, file)}`,
    ...options,
  ]);
  must(!output.includes('WARNING'), output);
  return runsAlone(folder, file);
}

/** `standalone` is how Next.js makes a folder that runs without the project. */
async function withNext(config: object, ...options: string[]): Promise<void> {
  const settings = JSON.stringify({ ...config, output: 'standalone' });
  writeFileSync(join(project, 'next.config.mjs'), `export default ${settings};`);
  const output = run(project, ['npx', 'next', 'build', ...options]);
  must(!/warning/i.test(output), output);
  const folder = newFolder();
  cpSync(join(project, '.next', 'standalone'), folder, { recursive: true, verbatimSymlinks: true });
  const [port] = await freePorts(1);
  await withoutProject(async () => {
    const command = [
      'env',
      'HOSTNAME=127.0.0.1',
      `PORT=${port}`,
      process.execPath,
      join(folder, 'server.js'),
    ];
    const server = await startDaemon(command, 'Ready in');
    try {
      const response = await fetch(`http://127.0.0.1:${port}/`, {
        signal: AbortSignal.timeout(COMMAND_TIMEOUT_MS),
      });
      expectIn(await response.text(), RESULT);
    } finally {
      await server.kill();
    }
  });
}

function withPnpm(): void {
  const folder = newProject();
  run(folder, [tool('pnpm'), 'add', '--store-dir', newFolder(), PROTOBUF, ...packages]);
  runsWithNativeCode(folder);
}

function withoutOptionalPackages(): void {
  const folder = newProject();
  const [client, streams] = packages;
  run(folder, [...INSTALL, '--omit=optional', client]);
  const megabytes = bytesIn(join(folder, 'node_modules')) / 1e6;
  report(`the client without optional packages: ${megabytes.toFixed(2)} MB`);
  must(megabytes <= WITHOUT_NATIVE_MB_MAX, `that is more than ${WITHOUT_NATIVE_MB_MAX} MB`);
  run(folder, [...INSTALL, '--omit=optional', PROTOBUF, streams]);
  must(!existsSync(join(folder, 'node_modules', 'snappy')), 'snappy is installed');
  expectIn(run(folder, [process.execPath, 'main.mjs']), RESULT);
}

function runsWithNativeCode(folder: string): void {
  const code = `process.on('exit', () => console.log(Object.keys(require.cache).filter((path) => path.endsWith('.node'))));
    import('./main.mjs');`;
  const libraries = ['/snappy.', '/lz4-napi.', '/classic-level/'];
  expectIn(run(folder, [process.execPath, '--eval', code]), RESULT, ...libraries);
}

function runsAlone(folder: string, file: string): Promise<void> {
  return withoutProject(() => expectIn(run(folder, [process.execPath, file]), RESULT, IN_MEMORY));
}

/** Moves the project away for a while, because a bundle could have its absolute path. */
async function withoutProject(work: () => void | Promise<void>): Promise<void> {
  renameSync(project, `${project}-away`);
  try {
    await work();
  } finally {
    renameSync(`${project}-away`, project);
  }
}

function expectIn(output: string, ...texts: string[]): void {
  for (const text of texts) must(output.includes(text), `"${text}" is missing in: ${output}`);
}

/** The paths of the client and of streams, or that of the package from git. */
function tarballs(): string[] {
  if (values.tarballs === undefined) run(ROOT, 'npm run pack');
  const folder = resolve(ROOT, values.tarballs ?? 'dist');
  if (values.git) return [join(folder, 'relevo.tgz')];
  const files = readdirSync(folder).filter((name) => /^relevo-(client|streams)-.*tgz$/.test(name));
  return files.toSorted().map((name) => join(folder, name));
}

function newProject(): string {
  const folder = newFolder();
  const read = (path: string): string => {
    const source = readFileSync(join(import.meta.dirname, path), 'utf8');
    return values.git ? renamed(source) : source;
  };
  const files = {
    'package.json': '{ "private": true }',
    'program.mjs': transformSync(read('../program.mts'), { loader: 'ts' }).code,
    'service.mjs': read('service.mjs'),
    'main.mjs': "import { serve } from './service.mjs'; serve().then(console.log);",
    'app/route.js': `import { serve } from '../service.mjs';
      export const GET = async () => new Response(await serve().catch((error) => error.stack));`,
  };
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  return folder;
}

function newFolder(): string {
  return mkdtempSync(join(home, 'folder-'));
}

await main();
