/**
 * Lets a published library use the modules in the bundle of another, also those that are no public
 * API. So a program has each class once, and `instanceof` works across the packages.
 */
import { packageOf } from './pack-types.mjs';

/** The export of a bundle that has its shared modules, by their specifiers in the workspace. */
const SHARED = '__sharedModules';

/** By the name of a library: the modules that the bundles so far take from it. */
const taken = new Map();

/** A plugin of esbuild for the package `user`, which loads `library` as `specifier`. */
export const takingFrom = (library, { user, specifier }) => ({
  name: library.name,
  setup({ onResolve, onLoad }) {
    const namespace = `shared-${library.folder}`;
    onResolve({ filter: /./, namespace }, ({ path }) => ({ path, external: true }));
    onResolve({ filter: /^@relevo\// }, ({ path }) =>
      library.shares.includes(packageOf(path)) ? { path, namespace } : undefined,
    );
    onLoad({ filter: /./, namespace }, async ({ path }) => {
      taken.set(library.name, new Set(taken.get(library.name)).add(path));
      const mismatch = `${user} does not fit the installed ${library.name}: install both from the same build`;
      const contents = `
        const shared = require('${specifier}').${SHARED}?.['${path}'];
        if (shared === undefined) throw new Error('${mismatch}');
        export const { ${Object.keys(await import(path)).join(', ')} } = shared;`;
      return { contents };
    });
  },
});

/** The source of a library's entry. Its users must have been bundled before. */
export function entryOf({ name, shares }) {
  const own = `export * from '${name}';`;
  if (shares === undefined) return own;
  const paths = [...(taken.get(name) ?? [])].toSorted((a, b) => a.localeCompare(b));
  return [
    own,
    ...paths.map((path, at) => `import * as shared${at} from '${path}';`),
    `export const ${SHARED} = { ${paths.map((path, at) => `'${path}': shared${at}`).join(', ')} };`,
  ].join('\n');
}
