/** The files of the web console, as the build has left them. */
import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { join, sep } from 'node:path';
import { fileURLToPath } from 'node:url';

const PLACES = [
  // In an npm package or the container image, the console is next to the bundle.
  './console',
  // In the repository, from `src` or `dist` of any package.
  '../../console/dist/site',
];

/** Reads the console's files, keyed by URL path such as `/index.html`. Empty if the console is not built. */
export function readConsoleFiles(): ReadonlyMap<string, Uint8Array> {
  const folders = PLACES.map((place) => fileURLToPath(new URL(place, import.meta.url)));
  const folder = folders.find((one) => existsSync(join(one, 'index.html')));
  if (folder === undefined) return new Map();
  return new Map(
    readdirSync(folder, { recursive: true, encoding: 'utf8' })
      .filter((name) => statSync(join(folder, name)).isFile())
      .map((name) => [`/${name.replaceAll(sep, '/')}`, readFileSync(join(folder, name))]),
  );
}
