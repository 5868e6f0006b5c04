/**
 * Creates the contents of the container image:
 *
 *   node scripts/image.mjs FOLDER
 *
 * Copies the bundle of scripts/bundle.mjs with its code cache, the launcher, the console, and the
 * packages outside the bundle with all their dependencies, in the versions of the lock file.
 */
import { chmodSync, cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { AZURE_BUNDLE, BUNDLE_OPTIONS, COMMAND_BUNDLES } from './bundle-options.mjs';
import { LOADED_WHEN_WANTED, OUTSIDE_THE_PACK } from './bundle-outside.mjs';
import { copyConsole } from './console.mjs';
import { copyPackages } from './copy-packages.mjs';

const ROOT = resolve(dirname(fileURLToPath(import.meta.url)), '..');
const CLI = join(ROOT, 'packages', 'cli');
const target = process.argv[2];
if (target === undefined) {
  console.error('usage: node scripts/image.mjs FOLDER');
  process.exit(2);
}
rmSync(target, { recursive: true, force: true });

const launcher = join(resolve(target), 'packages', 'cli');
mkdirSync(join(launcher, 'bin'), { recursive: true });
mkdirSync(join(launcher, 'dist'), { recursive: true });
cpSync(join(CLI, 'bin', 'launch.cjs'), join(launcher, 'bin', 'launch.cjs'));
chmodSync(join(launcher, 'bin', 'launch.cjs'), 0o755);
for (const name of ['relevo', 'relevo-client']) {
  const cache = `${name}.${process.version}-${process.arch}.cache`;
  cpSync(join(CLI, 'dist', cache), join(launcher, 'dist', cache));
}
for (const name of Object.keys(COMMAND_BUNDLES)) {
  cpSync(join(CLI, 'dist', `${name}.cjs`), join(launcher, 'dist', `${name}.cjs`));
  // The image has no sources, so the bundle cannot be out of date.
  writeFileSync(join(launcher, 'dist', `${name}.inputs.json`), '[]');
}
cpSync(join(CLI, 'dist', AZURE_BUNDLE.file), join(launcher, 'dist', AZURE_BUNDLE.file));
copyConsole(join(launcher, 'dist'));
cpSync(join(CLI, 'dist', 'THIRD-PARTY-LICENSES'), join(target, 'THIRD-PARTY-LICENSES'));
cpSync(join(ROOT, 'LICENSE'), join(target, 'LICENSE'));

await build({
  ...BUNDLE_OPTIONS,
  entryPoints: [join(ROOT, 'scripts', 'compose-certificates.mjs')],
  outfile: join(target, 'compose-certificates.cjs'),
});

copyPackages([...OUTSIDE_THE_PACK, ...LOADED_WHEN_WANTED], target);

// Load every package, so that a missing one fails the build and not the first call that needs it.
const load = createRequire(join(launcher, 'dist', 'relevo.cjs'));
for (const name of [...OUTSIDE_THE_PACK, ...LOADED_WHEN_WANTED]) load(name);
load(`./${AZURE_BUNDLE.file}`);
