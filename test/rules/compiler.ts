import { dirname, join } from 'node:path';
import { createFileSystemLayer } from 'typescript/fs';
import { API } from 'typescript/sync';
import type { Project } from 'typescript/sync';
import { ROOT } from '../lib/paths.ts';

const LIBRARIES = ['client', 'streams', 'connect', 'testing'];

/** Loads `sources`, by their absolute paths, as a user's strict project that has Relevo installed. Nothing is written. */
export function inUsersProject<Result>(
  sources: ReadonlyMap<string, string>,
  use: (project: Project) => Result,
): Result {
  const config = join(ROOT, 'tsconfig.user.json');
  const compilerOptions = {
    strict: true,
    noUncheckedIndexedAccess: true,
    exactOptionalPropertyTypes: true,
    module: 'nodenext',
    lib: ['es2025', 'esnext.disposable'],
    types: ['node'],
    noEmit: true,
    skipLibCheck: true,
    allowImportingTsExtensions: true,
    experimentalDecorators: true,
    paths: Object.fromEntries([
      ...LIBRARIES.map((name) => [`relevo/${name}`, [`./packages/${name}/dist/index.d.ts`]]),
      ['relevo/client/*', ['./packages/client/dist/*.d.ts']],
    ]),
  };
  const files = new Map(sources).set(
    config,
    JSON.stringify({ compilerOptions, files: [...sources.keys()] }),
  );
  return inProject(config, files, use);
}

/** Loads the project of `config`. `files` has texts by absolute path, which count in place of those on disk. */
export function inProject<Result>(
  config: string,
  files: ReadonlyMap<string, string>,
  use: (project: Project) => Result,
): Result {
  const api = new API({ cwd: dirname(config) });
  try {
    const fileSystem = createFileSystemLayer([...files]);
    const project = api
      .createSnapshot({ openProjects: [config], fileSystem })
      .getConfiguredProject(config);
    if (project === undefined) throw new Error('the compiler cannot load the project');
    return use(project);
  } finally {
    api.close();
  }
}
