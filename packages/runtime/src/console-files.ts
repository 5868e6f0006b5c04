/** Finds and reads the built files of the web console. */
import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { join, sep } from 'node:path';
import { fileURLToPath } from 'node:url';

const PLACES = [
  // Where the web console's files are in the npm package and the container image.
  './console',
  // Where the web console's files are in a checkout of the repository.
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
