/** The type declarations of a published package, without the packages that are not published. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { builtinModules } from 'node:module';
import { dirname, join, posix } from 'node:path';

/** The module of an import or export declaration, or of a type like `import('…').Name`. */
const SPECIFIER = /(^(?:import|export)\b.*\bfrom |^import |\bimport\()(['"])([^'"]+)\2/gm;

/**
 * Copies the declarations of the module `entry` of the package `name`, and all that they import
 * from the workspace, to `target`/NAME/MODULE.d.ts. Returns which other packages they import.
 *
 * `packages` is the folder of the workspace's packages, which must be built. For a library whose
 * types are not copied, `published(specifier, folder)` returns how a file in the folder imports it.
 */
export function copyDeclarations({ packages, name, entry, target, published }) {
  const outside = new Set();
  const copied = new Set();
  const copy = (module) => {
    if (copied.has(module)) return;
    copied.add(module);
    const [owner, ...rest] = module.split('/');
    const text = readFileSync(join(packages, owner, 'dist', `${rest.join('/')}.d.ts`), 'utf8');
    const file = join(target, `${module}.d.ts`);
    let usesNode = false;
    const rewritten = text
      // The map would lead to sources that are not in the package.
      .replace(/^\/\/# sourceMappingURL=.*\n?/m, '')
      .replaceAll(SPECIFIER, (_, before, quote, specifier) => {
        const library = published(specifier, dirname(file));
        if (library !== undefined) return `${before}${quote}${library}${quote}`;
        const imported = moduleOf(specifier, module);
        if (imported === undefined) {
          if (isBuiltin(specifier)) usesNode = true;
          else outside.add(packageOf(specifier));
          return `${before}${quote}${specifier}${quote}`;
        }
        copy(imported);
        const path = posix.relative(posix.dirname(module), imported);
        return `${before}${quote}${path.startsWith('.') ? path : `./${path}`}.js${quote}`;
      });
    mkdirSync(dirname(file), { recursive: true });
    // TypeScript 6 and newer include no types of Node.js by themselves.
    const types = usesNode ? '/// <reference types="node" />\n' : '';
    // A project's target may be older than ES2022.
    const lib = /\bErrorOptions\b/.test(text) ? '/// <reference lib="es2022.error" />\n' : '';
    writeFileSync(file, `${types}${lib}${rewritten}`);
  };
  copy(`${name}/${entry}`);
  return [...outside];
}

/** PACKAGE/MODULE in the workspace; undefined for other packages. */
function moduleOf(specifier, from) {
  if (specifier.startsWith('.')) {
    return posix.join(posix.dirname(from), specifier).replace(/\.[jt]s$/, '');
  }
  if (!specifier.startsWith('@relevo/')) return undefined;
  const [, name, ...rest] = specifier.split('/');
  return `${name}/${rest.length === 0 ? 'index' : rest.join('/')}`;
}

export const isBuiltin = (specifier) =>
  specifier.startsWith('node:') || builtinModules.includes(specifier);

/** The package that an import loads: `@scope/name/file` → `@scope/name`. */
export const packageOf = (specifier) =>
  specifier
    .split('/')
    .slice(0, specifier.startsWith('@') ? 2 : 1)
    .join('/');
