import { join } from 'node:path';
import { API } from 'typescript/unstable/sync';
import type { Project } from 'typescript/unstable/sync';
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
    lib: ['es2023', 'esnext.disposable'],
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
  const api = new API({
    cwd: ROOT,
    fs: { readFile: (path) => files.get(path), fileExists: (path) => files.has(path) || undefined },
  });
  try {
    const project = api.updateSnapshot({ openProjects: [config] }).getProject(config);
    if (project === undefined) throw new Error('the compiler cannot load the project');
    return use(project);
  } finally {
    api.close();
  }
}
