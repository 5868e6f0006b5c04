/**
 * Bundles the microservices of packages/examples for a container image:
 *
 *   node scripts/examples.mjs FOLDER
 */
import { rmSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { WASM_INSIDE } from './bundle-options.mjs';
import { LOADED_WHEN_WANTED, NATIVE, OUTSIDE_THE_PACK } from './bundle-outside.mjs';
import { copyPackages } from './copy-packages.mjs';

const ROOT = resolve(dirname(fileURLToPath(import.meta.url)), '..');

const target = process.argv[2];
if (target === undefined) {
  console.error('usage: node scripts/examples.mjs FOLDER');
  process.exit(2);
}
rmSync(target, { recursive: true, force: true });
const source = join(ROOT, 'packages', 'examples', 'src');
await build({
  absWorkingDir: ROOT,
  entryPoints: [join(source, 'producer.ts'), join(source, 'consumer.ts')],
  outdir: target,
  outExtension: { '.js': '.mjs' },
  bundle: true,
  platform: 'node',
  format: 'esm',
  target: 'node26',
  conditions: ['@relevo/source'],
  external: [...OUTSIDE_THE_PACK, ...LOADED_WHEN_WANTED],
  plugins: [WASM_INSIDE],
  // Bundled CommonJS modules load Node.js' built-in modules with this function.
  banner: {
    js: "import { createRequire as requireFrom } from 'node:module'; const require = requireFrom(import.meta.url);",
  },
  logLevel: 'warning',
});
copyPackages(NATIVE, target);
