import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';

const ROOT = join(import.meta.dirname, '..');

/**
 * The tools that `npm start` builds with. They are listed as dependencies of the command line and the console,
 * so that it can leave out all devDependencies. They are not part of what is published.
 */
export const BUILD_TOOLS = ['esbuild', 'vite'];

/** The licences of all libraries in a bundle, which require that their text comes with it. */
export function licencesOf(inputs) {
  const folders = inputs.flatMap(
    (path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? [],
  );
  const sorted = [...new Set(folders)].toSorted((a, b) => a.localeCompare(b));
  const texts = sorted.map((folder) => {
    const home = join(ROOT, folder);
    const { name, version, license } = JSON.parse(readFileSync(join(home, 'package.json'), 'utf8'));
    const files = readdirSync(home).filter((file) => /^(licen[cs]e|notice)/i.test(file));
    const text = files.map((file) => readFileSync(join(home, file), 'utf8').trim());
    return [`${name} ${version} (${license})`, ...text].join('\n\n');
  });
  const what = 'This package contains code of these libraries, under their licences.';
  return `${[what, ...texts].join(`\n\n${'-'.repeat(80)}\n\n`)}\n`;
}
