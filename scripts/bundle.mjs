/**
 * Bundles the sources into packages/cli/dist/relevo.cjs, with V8's code cache next to it. A
 * broker then loads in a quarter of the time (0.12 s instead of 0.5 s of CPU in a test), which
 * helps when three start on two cores. packages/cli/bin/launch.cjs runs the bundle, or the separate
 * modules if the bundle is missing or older than they are. `COMMAND_BUNDLES` lists the other bundles.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { AZURE_BUNDLE, BUNDLE_OPTIONS, COMMAND_BUNDLES, without } from './bundle-options.mjs';
import { OUTSIDE_THE_PACK } from './bundle-outside.mjs';
import { CONSOLE_LIBRARIES } from './console.mjs';
import { licencesOf } from './licences.mjs';

const ROOT = resolve(dirname(fileURLToPath(import.meta.url)), '..');
const CLI = join(ROOT, 'packages', 'cli');

const escaped = (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
const bundled = new Set();
for (const [name, isLeftOut] of Object.entries(COMMAND_BUNDLES)) {
  const outfile = join(CLI, 'dist', `${name}.cjs`);
  const { metafile } = await build({
    ...BUNDLE_OPTIONS,
    absWorkingDir: ROOT,
    entryPoints: [join(CLI, 'src', 'process.ts')],
    conditions: ['@relevo/source'],
    outfile,
    external: OUTSIDE_THE_PACK,
    plugins: [...BUNDLE_OPTIONS.plugins, without(isLeftOut)],
  });
  // Every command reads the whole file, and ASCII is decoded much faster. esbuild escapes all but
  // regular expressions and licence comments.
  writeFileSync(outfile, readFileSync(outfile, 'utf8').replaceAll(/[\u0080-\uffff]/g, escaped));
  const inputs = Object.keys(metafile.inputs)
    .filter((path) => path.startsWith('packages/'))
    .map((path) => [path, statSync(join(ROOT, path)).mtimeMs]);
  writeFileSync(join(CLI, 'dist', `${name}.inputs.json`), JSON.stringify(inputs));
  for (const path of Object.keys(metafile.inputs)) bundled.add(path);
}

// V8 accepts a code cache for any text of the same length, and would run the earlier bundle's code.
for (const file of readdirSync(join(CLI, 'dist'))) {
  if (file.endsWith('.cache')) rmSync(join(CLI, 'dist', file));
}

const azureFile = join(CLI, 'dist', AZURE_BUNDLE.file);
if (AZURE_BUNDLE.libraries.every((folder) => existsSync(join(ROOT, folder)))) {
  const azure = await build({
    ...BUNDLE_OPTIONS,
    absWorkingDir: ROOT,
    entryPoints: [AZURE_BUNDLE.entry],
    conditions: ['@relevo/source'],
    outfile: azureFile,
  });
  for (const path of Object.keys(azure.metafile.inputs)) bundled.add(path);
} else {
  const message =
    'the libraries for Azure are not installed in this clone; run "npm run build", and start again';
  writeFileSync(azureFile, `throw new Error(${JSON.stringify(message)});`);
}

// For the image.
writeFileSync(
  join(CLI, 'dist', 'THIRD-PARTY-LICENSES'),
  licencesOf([...bundled, ...CONSOLE_LIBRARIES]),
);

// One command of each bundle that has a code cache.
for (const command of ['broker', 'topic']) {
  const args = [join(CLI, 'bin', 'launch.cjs'), '--write-code-cache', command];
  process.exitCode ||= spawnSync(process.execPath, args, { stdio: ['ignore', 2, 2] }).status ?? 1;
}
