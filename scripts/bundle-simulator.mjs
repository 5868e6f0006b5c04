/** Bundles the simulator from the sources. Seeds run about twice as fast as with tsx. */
import { randomUUID } from 'node:crypto';
import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { build } from 'esbuild';

const ONLY_OWN_PACKAGES = {
  name: 'only-own-packages',
  setup(bundler) {
    // Matches every package but `@relevo/…`. esbuild's patterns have no lookahead.
    bundler.onResolve({ filter: /^([^./@]|@[^r]|@r[^e]|@re[^l])/ }, () => ({ external: true }));
  },
};

/** Names the mutation that a process of the mutants' program runs with. */
export const MUTATION_VARIABLE = 'RELEVO_MUTATION';

/**
 * A plugin that bundles all versions of each mutated file: `FILE?original`, and `FILE?NAME` for each mutation.
 * In the file's place stands a module that evaluates only one of them. So one bundle serves all mutations.
 */
const withVersions = (mutants) => ({
  name: 'with-versions',
  setup({ onLoad, onEnd }) {
    const paths = new Set([...mutants.values()].flatMap((sources) => [...sources.keys()]));
    const unused = new Set(paths);
    const filter = new RegExp([...paths].map((path) => `${basename(path)}$`).join('|'));
    onLoad({ filter }, async ({ path, suffix }) => {
      if (!paths.has(path) || suffix === '?original') return undefined;
      if (suffix !== '') return { contents: mutants.get(suffix.slice(1)).get(path), loader: 'ts' };
      unused.delete(path);
      const names = [...mutants.keys()].filter((name) => mutants.get(name).has(path));
      return { contents: await chooserOf(path, names) };
    });
    onEnd(() => ({ errors: [...unused].map((path) => ({ text: `${path} is not simulated` })) }));
  },
});

async function chooserOf(path, names) {
  const options = { entryPoints: [path], format: 'esm', metafile: true, write: false };
  const [{ exports }] = Object.values((await build(options)).metafile.outputs);
  const version = (name) => `require(${JSON.stringify(`./${basename(path)}?${name}`)})`;
  const choices = names.map(
    (name) => `process.env.${MUTATION_VARIABLE} === ${JSON.stringify(name)} ? ${version(name)} : `,
  );
  return `export const { ${exports.join(', ')} } = ${choices.join('')}${version('original')};`;
}

/**
 * Returns the path of the program. `mutants` has, for the name of each mutation, the texts of its files by
 * their absolute paths. Such a program has a name of its own, and the caller deletes it.
 */
export async function bundleSimulator(root, mutants) {
  const name = mutants === undefined ? 'simulate' : `mutants-${randomUUID()}`;
  const outfile = join(root, 'node_modules', '.cache', 'relevo', `${name}.mjs`);
  const { outputFiles } = await build({
    absWorkingDir: root,
    entryPoints: ['./test/simulate/main.ts'],
    outfile,
    bundle: true,
    platform: 'node',
    format: 'esm',
    conditions: ['@relevo/source'],
    plugins: [ONLY_OWN_PACKAGES, ...(mutants === undefined ? [] : [withVersions(mutants)])],
    sourcemap: mutants === undefined,
    sourcesContent: false,
    write: false,
  });
  mkdirSync(dirname(outfile), { recursive: true });
  for (const { path, text } of outputFiles) {
    // Another run may be reading the file.
    writeFileSync(`${path}.${process.pid}`, text);
    renameSync(`${path}.${process.pid}`, path);
  }
  return outfile;
}
