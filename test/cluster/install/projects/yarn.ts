/** Installs all packages with Yarn, and runs the command and the libraries through it. */
import { deepStrictEqual } from 'node:assert';
import { cpSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { transformSync } from 'esbuild';
import { freeStartPort } from '../../../lib/ports.ts';
import { startDaemon } from '../../../lib/servers/daemon.ts';
import { must, run } from '../steps.ts';
import { emptyProject, tool } from './project.ts';

const registry = (project: string): string => run(project, 'npm config get registry').trim();

/** It refuses a package whose `engines` leave out this Node.js, where npm only warns. */
export async function withYarn1(tarballs: readonly string[]): Promise<void> {
  const project = emptyProject('yarn-1');
  const yarn = [process.execPath, tool('yarn/bin/yarn.js'), '--silent'];
  run(project, [...yarn, 'add', ...tarballs.map((path) => `file:${path}`)], {
    YARN_REGISTRY: registry(project),
    YARN_CACHE_FOLDER: join(project, 'cache'),
  });
  await use(project, yarn);
}

/** Plug'n'Play keeps packages in zip files, and replaces `node:fs` with a copy that lacks some methods. */
export async function withYarn4(tarballs: readonly string[]): Promise<void> {
  const project = emptyProject('yarn-4');
  const yarn = [process.execPath, tool('yarn-4/bin/yarn.js')];
  const settings = {
    npmRegistryServer: registry(project),
    globalFolder: join(project, 'global'),
    enableTelemetry: false,
  };
  writeFileSync(join(project, '.yarnrc.yml'), JSON.stringify(settings));
  const nameOf = (path: string): string =>
    basename(path)
      .replace(/-\d.*/, '')
      .replace(/^relevo-/, '@relevo/');
  run(project, [...yarn, 'add', ...tarballs.map((path) => `${nameOf(path)}@file:${path}`)]);
  must(readdirSync(project).includes('.pnp.cjs'), "Yarn does not use Plug'n'Play");
  await use(project, yarn);
}

async function use(project: string, yarn: readonly string[]): Promise<void> {
  const port = await freeStartPort(1);
  const broker = `localhost:${port}`;
  const start = `relevo start --brokers 1 --port ${port} --archive ${join(project, 'archive')}`;
  const cluster = await startDaemon(
    ['env', '-C', project, ...yarn, ...start.split(' ')],
    ' ready in ',
  );
  try {
    const source = readFileSync(join(import.meta.dirname, '../program.mts'), 'utf8');
    writeFileSync(join(project, 'program.mjs'), transformSync(source, { loader: 'ts' }).code);
    cpSync(join(import.meta.dirname, 'in-yarn.mjs'), join(project, 'main.mjs'));
    const output = run(project, [...yarn, 'node', 'main.mjs', broker]);
    must(output.includes('none gzip snappy lz4 zstd'), output);

    run(project, [...yarn, 'relevo', 'backup', 'create', '--bootstrap', broker]);
    const files = readdirSync(join(project, 'out'), { recursive: true, encoding: 'utf8' });
    must(files.length > 0, 'the connector has written no files');
    deepStrictEqual((await fetch(`http://localhost:${port + 1}/`)).status, 200);
  } finally {
    await cluster.kill();
  }
}
