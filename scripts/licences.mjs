import { readFileSync, readdirSync } from 'node:fs';
import { join, posix } from 'node:path';

const ROOT = join(import.meta.dirname, '..');

/**
 * The tools that `npm start` builds with. They are listed as dependencies of the command line and the console,
 * so that it can leave out all devDependencies. They are not part of what is published.
 */
export const BUILD_TOOLS = ['esbuild', 'vite'];

export const LICENCE_FILE = /^(licen[cs]e|notice)/i;

/** Libraries with a notice that is only a comment in a source file. */
const NOTICES_IN_CODE = {
  '@bufbuild/protobuf': 'dist/esm/wire/varint.js',
};

/** Libraries that contain compiled code of another project without its notice, which is in notices/. */
const NOTICES_HERE = { hysnappy: 'snappy' };

/** The licences of all libraries in a bundle, which require that their text comes with it. */
export function licencesOf(inputs) {
  const folders = inputs.flatMap(
    (path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? [],
  );
  const sorted = [...new Set(folders)].toSorted((a, b) => a.localeCompare(b));
  const texts = sorted.map((folder) => {
    const home = join(ROOT, folder);
    const manifest = JSON.parse(readFileSync(join(home, 'package.json'), 'utf8'));
    const { name, version, license } = manifest;
    return [`${name} ${version} (${license})`, ...noticesOf(home, manifest)].join('\n\n');
  });
  const what = 'This package contains code of these libraries, under their licences.';
  return `${[what, ...texts].join(`\n\n${'-'.repeat(80)}\n\n`)}\n`;
}

/** A library's licence files, and the texts that these lack. */
function noticesOf(home, { name, author, license = '' }) {
  const read = (file) => readFileSync(join(home, file), 'utf8').trim();
  const files = readdirSync(home);
  const texts = files.filter((file) => LICENCE_FILE.test(file)).map(read);
  if (texts.length === 0) {
    const readme = files.find((file) => /^readme/i.test(file));
    texts.push(
      author && `By ${author.name ?? author}`,
      license.includes('Apache-2.0') && 'The text of Apache-2.0 is in the file LICENSE.',
      readme && /^#+ Licen[cs]e[^]*/im.exec(read(readme))?.[0],
    );
  }
  if (/\bMIT\b/.test(license) && !texts.join().includes('Permission is hereby granted'))
    texts.push(`Copyright (c) ${author?.name ?? author ?? `the authors of ${name}`}`, kept('mit'));
  if (name in NOTICES_IN_CODE)
    texts.push(/^\/\/ (?:Copyright|\(C\)).*\n(?:\/\/.*\n)+/m.exec(read(NOTICES_IN_CODE[name]))[0]);
  if (name in NOTICES_HERE) texts.push(kept(NOTICES_HERE[name]));
  return texts.filter(Boolean).map((text) => text.trim());
}

const kept = (name) => readFileSync(join(import.meta.dirname, 'notices', `${name}.txt`), 'utf8');

/**
 * The libraries in these folders and all that the folders depend on, according to the lock file.
 * Native packages of all platforms count. Optional peers do not, because users install those themselves.
 */
export function dependenciesOf(folders) {
  const { packages } = JSON.parse(readFileSync(join(ROOT, 'package-lock.json'), 'utf8'));
  const find = (name, from) => {
    const path = posix.join(from, 'node_modules', name);
    if (path in packages) return packages[path].link ? packages[path].resolved : path;
    return from === '.' ? undefined : find(name, posix.dirname(from));
  };
  const reached = new Set(folders);
  for (const path of reached) {
    const { dependencies, optionalDependencies, peerDependencies, peerDependenciesMeta } =
      packages[path];
    const peers = Object.keys(peerDependencies ?? {}).filter(
      (name) => !peerDependenciesMeta?.[name]?.optional,
    );
    for (const name of [...Object.keys({ ...dependencies, ...optionalDependencies }), ...peers]) {
      const found = find(name, path);
      if (found !== undefined && !BUILD_TOOLS.includes(name)) reached.add(found);
    }
  }
  return [...reached]
    .filter((path) => path.includes('node_modules/'))
    .map((path) => {
      const { name = path.split('node_modules/').at(-1), version, license } = packages[path];
      return { name, version, license };
    });
}
