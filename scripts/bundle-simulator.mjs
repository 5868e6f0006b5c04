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

/**
 * Node.js 20 gives each result of `{ ...a, b }` a hidden class of its own, which slows down all code that reads it.
 * `{ ...null, ...a, b }` means the same, and its results share one. Line numbers stay as they are.
 */
const withSharedShapes = (code) => code.replaceAll(/\{(?=\s+\.\.\.[\w(])/g, '{ ...null,');

/** A plugin that takes these texts in place of the files. */
const replacing = (replaced) => ({
  name: 'replacing',
  setup({ onLoad, onEnd }) {
    const unused = new Set(replaced.keys());
    const filter = new RegExp([...unused].map((path) => `${basename(path)}$`).join('|'));
    onLoad({ filter }, ({ path }) =>
      unused.delete(path) ? { contents: replaced.get(path), loader: 'ts' } : undefined,
    );
    onEnd(() => ({ errors: [...unused].map((path) => ({ text: `${path} is not simulated` })) }));
  },
});

/**
 * Returns the path of the program. `replaced` has the files of a mutation: their texts by their
 * absolute paths. Such a program has a name of its own, and the caller deletes it.
 */
export async function bundleSimulator(root, replaced) {
  const name = replaced === undefined ? 'simulate' : `mutant-${randomUUID()}`;
  const outfile = join(root, 'node_modules', '.cache', 'relevo', `${name}.mjs`);
  const { outputFiles } = await build({
    absWorkingDir: root,
    entryPoints: ['./test/simulate/main.ts'],
    outfile,
    bundle: true,
    platform: 'node',
    format: 'esm',
    conditions: ['@relevo/source'],
    plugins: [ONLY_OWN_PACKAGES, ...(replaced === undefined ? [] : [replacing(replaced)])],
    sourcemap: replaced === undefined,
    sourcesContent: false,
    write: false,
  });
  mkdirSync(dirname(outfile), { recursive: true });
  for (const { path, text } of outputFiles) {
    // Another run may be reading the file.
    writeFileSync(`${path}.${process.pid}`, path === outfile ? withSharedShapes(text) : text);
    renameSync(`${path}.${process.pid}`, path);
  }
  return outfile;
}
