/**
 * `npm run pack`: creates the packages that are published, in dist/packages, and their tarballs in
 * dist. Each one is a bundle that includes the workspace's other packages and all libraries without
 * native code, so it installs few packages. PACKAGES lists them.
 *
 * `--folders` creates no tarballs. `npm install git+URL` installs the folders as one package,
 * which the root's package.json describes.
 */
import { spawnSync } from 'node:child_process';
import {
  chmodSync,
  cpSync,
  mkdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { buildConsole, npm, prepareAll } from './bootstrap.mjs';
import {
  AZURE_BUNDLE,
  BUNDLE_OPTIONS,
  COMMAND_BUNDLES,
  unmapped,
  without,
} from './bundle-options.mjs';
import { LOADER, NATIVE, libraryWithProtoFiles } from './bundle-outside.mjs';
import { CONSOLE_LIBRARIES, copyConsole } from './console.mjs';
import { licencesOf } from './licences.mjs';
import { UNMOCKED_BUILTINS } from './pack-builtins.mjs';
import { copyDeclarations, isBuiltin, packageOf } from './pack-types.mjs';

const ROOT = resolve(dirname(fileURLToPath(import.meta.url)), '..');
const WORKSPACE = join(ROOT, 'packages');
const TARGET = join(ROOT, 'dist');
const WITH_TARBALLS = !process.argv.includes('--folders');
/** The other .proto files are for calls between nodes. */
const PROTO_FOLDERS = ['proto/relevo/client', 'proto/relevo/common'];

/**
 * name, description, folder: of the package, in packages/
 * readme:        the README for users
 * program:       a command instead of a library, whose entry is src/index.ts
 * uses:          libraries above it in this table that it loads instead of including their code
 * internal:      the modules behind its entry point NAME/internal, which is for the libraries that use it
 * entries:       further entry points NAME/ENTRY. Each is a bundle of its own, and shares only plain data with the others
 * shared:        libraries that the users of an entry point install. They are peers of any version, so npm refuses no project
 * optional:      libraries that it runs without, so that `npm install --omit=optional` may leave them out
 * slim:          whether its source maps leave out libraries, generated code and schema formats
 * proto:         whether it has the .proto files for clients
 * leftOut:       libraries that its code mentions but never loads
 * loadedByName:  libraries that it loads in a way that the bundler does not see
 * console:       whether it has a broker, which serves the web console and may use Azure
 * examples:      whether its folder examples belongs to the package
 */
const PACKAGES = [
  {
    name: '@relevo/client',
    folder: 'client',
    description: 'Producers, consumers and an admin client for Relevo, a replicated event log',
    readme: 'README.md',
    // grpc-js would load it for channelz, which is off.
    leftOut: ['@grpc/proto-loader'],
    // Streams recognise the SDK's failed assertions by their class.
    internal: ['@relevo/client/internal', '@relevo/base/assert'],
    entries: ['avro', 'json-schema', 'protobuf'],
    shared: ['@bufbuild/protobuf'],
    optional: [...NATIVE, '@types/node'],
    slim: true,
    proto: true,
  },
  {
    name: '@relevo/streams',
    folder: 'streams',
    description: 'Stream processing for Relevo: windows, joins and tables, exactly once',
    readme: 'README.md',
    uses: ['@relevo/client'],
    loadedByName: ['classic-level'],
  },
  {
    name: '@relevo/connect',
    folder: 'connect',
    description: 'Connectors for Relevo: files, PostgreSQL, MongoDB, Cassandra, S3, HDFS and HTTP',
    readme: 'README.md',
    uses: ['@relevo/client'],
  },
  {
    name: '@relevo/testing',
    folder: 'testing',
    description: 'Relevo clusters inside the process of a test, ready in a fraction of a second',
    readme: 'README.md',
    loadedByName: NATIVE,
    console: true,
    examples: true,
  },
  {
    name: 'relevo',
    folder: 'cli',
    description: 'A replicated event log: the broker, and the command line for clusters',
    readme: 'README.npm.md',
    program: true,
    console: true,
    proto: true,
    loadedByName: NATIVE,
  },
];

const root = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));

async function main() {
  if (WITH_TARBALLS) prepareAll();
  const libraries = PACKAGES.filter(({ program }) => program !== true);
  run(process.execPath, [
    join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc'),
    '--build',
    ...libraries.map(({ folder }) => join(WORKSPACE, folder)),
  ]);
  buildConsole();
  rmSync(TARGET, { recursive: true, force: true });
  for (const one of PACKAGES) await create(one);
  if (!WITH_TARBALLS) return;
  const folders = PACKAGES.map(({ folder }) => `./dist/packages/${folder}`);
  const { status } = npm('pack', ...folders, '--pack-destination', 'dist', '--loglevel', 'error');
  if (status !== 0) fail('npm pack failed; see above');
}

async function create(one) {
  const home = join(WORKSPACE, one.folder);
  const target = join(TARGET, 'packages', one.folder);
  mkdirSync(join(target, 'dist'), { recursive: true });
  const { needed, bundled } = one.program
    ? await createProgram(one, home, target)
    : await createEntries(one, target);
  const { exports, files, ...fields } = one.program ? PROGRAM_FIELDS : LIBRARY_FIELDS;
  const entries = [...(one.entries ?? []), ...(one.internal ? ['internal'] : [])];
  const manifest = {
    name: one.name,
    version: root.version,
    description: one.description,
    keywords: ['event log', 'streaming', 'messaging', 'kafka', 'grpc'],
    license: root.license,
    type: 'commonjs',
    engines: root.engines,
    ...fields,
    exports: {
      ...exports,
      ...Object.fromEntries((one.entries ?? []).map((entry) => [`./${entry}`, exportOf(entry)])),
      ...(one.internal && {
        './internal': { types: './dist/internal.d.cts', default: './dist/internal.cjs' },
      }),
      ...(one.proto && { './proto/*': './proto/*' }),
      './package.json': './package.json',
    },
    ...(entries.length > 0 && { typesVersions: typesVersionsOf(entries) }),
    files: [...files, ...['examples', 'proto'].filter((folder) => one[folder])],
    dependencies: withRanges(
      needed.filter((name) => !one.shared?.includes(name) && !one.optional?.includes(name)),
    ),
    ...(one.optional && { optionalDependencies: withRanges(one.optional) }),
    ...((one.uses || one.shared) && peerFields(one, home)),
  };
  writeFileSync(join(target, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
  writeFileSync(join(target, 'README.md'), readmeOf(join(home, one.readme)));
  if (one.examples) cpSync(join(home, 'examples'), join(target, 'examples'), { recursive: true });
  for (const folder of one.proto ? PROTO_FOLDERS : [])
    cpSync(join(ROOT, folder), join(target, folder), { recursive: true });
  if (one.console) {
    copyConsole(join(target, 'dist'));
    bundled.push(...CONSOLE_LIBRARIES, ...(await bundleAzure(target)));
  }
  cpSync(join(ROOT, 'LICENSE'), join(target, 'LICENSE'));
  writeFileSync(join(target, 'THIRD-PARTY-LICENSES'), licencesOf(bundled));
}

// ---------------------------------------------------------------------------------- the two kinds

const exportOf = (entry) => ({
  import: { types: `./dist/${entry}.d.mts`, default: `./dist/${entry}.mjs` },
  default: { types: `./dist/${entry}.d.cts`, default: `./dist/${entry}.cjs` },
});

/** For `"moduleResolution": "node10"`, which ignores `exports`. TypeScript 5 takes it for `"module": "commonjs"`. */
const typesVersionsOf = (entries) => ({
  '*': Object.fromEntries(entries.map((entry) => [entry, [`./dist/${entry}.d.cts`]])),
});

const LIBRARY_FIELDS = {
  main: './dist/index.cjs',
  types: './dist/index.d.cts',
  exports: { '.': exportOf('index') },
  files: ['dist', 'THIRD-PARTY-LICENSES'],
};

async function createEntries(one, target) {
  const all = [await createLibrary(one, target, 'index')];
  for (const entry of one.entries ?? [])
    all.push(
      await createLibrary(
        { ...one, name: `${one.name}/${entry}`, internal: undefined },
        target,
        entry,
      ),
    );
  return {
    needed: all.flatMap(({ needed }) => needed),
    bundled: all.flatMap(({ bundled }) => bundled),
  };
}

/**
 * One CommonJS bundle, and an ES module that exports the same. So a program that uses both has each
 * class once, and `instanceof` works. For the same reason, an internal entry point is the bundle
 * itself, and the public one selects from its exports.
 */
async function createLibrary(one, target, entry) {
  const file = join(target, 'dist', one.internal ? 'internal.cjs' : `${entry}.cjs`);
  const contents = [one.name, ...(one.internal ?? [])]
    .map((path) => `export * from '${path}';`)
    .join('\n');
  const stdin = { contents, resolveDir: ROOT, sourcefile: 'entry.js' };
  const { needed, bundled } = await bundle(one, { stdin }, file);
  const names = Object.keys(await import(one.name));
  if (one.internal) {
    const lines = [
      "const all = require('./internal.cjs');\n",
      "Object.defineProperty(exports, '__esModule', { value: true });\n",
      ...names.map((name) => `exports.${name} = all.${name};\n`),
    ];
    writeFileSync(join(target, 'dist', 'index.cjs'), lines.join(''));
    writeFileSync(join(target, 'dist', 'internal.d.cts'), '// Not for applications.\nexport {};\n');
  }
  writeFileSync(
    join(target, 'dist', `${entry}.mjs`),
    `import all from './${entry}.cjs';\nexport const { ${names.join(', ')} } = all;\n`,
  );
  const imported = copyDeclarations({
    packages: WORKSPACE,
    name: one.folder,
    entry,
    target: join(target, 'dist', 'types'),
    published: (specifier, folder) => {
      const library = usedBy(one).find(({ name }) => name === specifier);
      return library && specifierOf(library, folder);
    },
  });
  const types = `export * from './types/${one.folder}/${entry}.js';\n`;
  writeFileSync(join(target, 'dist', `${entry}.d.cts`), types);
  writeFileSync(join(target, 'dist', `${entry}.d.mts`), types);
  return { needed: [...needed, ...imported, '@types/node'], bundled };
}

const PROGRAM_FIELDS = {
  bin: { relevo: 'bin/launch.cjs' },
  exports: {},
  files: ['bin', 'dist', 'THIRD-PARTY-LICENSES'],
};

async function createProgram(one, home, target) {
  const found = { needed: [], bundled: [] };
  const entry = { entryPoints: [join(home, 'src', 'process.ts')] };
  for (const [name, isLeftOut] of Object.entries(COMMAND_BUNDLES)) {
    const { needed, bundled } = await bundle(
      one,
      entry,
      join(target, 'dist', `${name}.cjs`),
      isLeftOut,
    );
    found.needed.push(...needed);
    found.bundled.push(...bundled);
    // There are no sources next to it, so the bundle cannot be out of date.
    writeFileSync(join(target, 'dist', `${name}.inputs.json`), '[]');
  }
  // `relevo --version` reads this file. It is empty if the sources are not a clone.
  const describe = ['describe', '--always', '--dirty', '--abbrev=40', '--exclude=*'];
  const { stdout } = spawnSync('git', ['--git-dir=.git', ...describe], { cwd: ROOT });
  writeFileSync(join(target, 'dist', 'commit.txt'), stdout ?? '');
  mkdirSync(join(target, 'bin'));
  cpSync(join(home, 'bin', 'launch.cjs'), join(target, 'bin', 'launch.cjs'));
  chmodSync(join(target, 'bin', 'launch.cjs'), 0o755);
  return found;
}

/** Bundles from the sources, so that the source map has their text. */
async function bundle(one, entry, outfile, isLeftOut = (path) => one.leftOut?.includes(path)) {
  const { name, uses = [], shared = [], loadedByName = [] } = one;
  const checks = WITH_TARBALLS ? uses.map((library) => versionCheck(name, library)) : [];
  const { metafile } = await build({
    ...BUNDLE_OPTIONS,
    absWorkingDir: ROOT,
    ...entry,
    outfile,
    banner: { js: [BUNDLE_OPTIONS.banner.js, ...checks].join('\n') },
    conditions: ['@relevo/source'],
    plugins: [
      ...BUNDLE_OPTIONS.plugins,
      ...usedBy(one).map((library) => loading(library, dirname(outfile))),
      without(isLeftOut),
      ...(one.program ? [] : [UNMOCKED_BUILTINS]),
      ...(one.console ? [PRETTY_LOG_INSIDE] : []),
      ...(one.slim ? [MAP_OF_OWN_CODE] : []),
      fromLibraries(dirname(outfile)),
    ],
    external: [...shared, LOADER],
    sourcemap: 'linked',
  });
  const map = JSON.parse(readFileSync(`${outfile}.map`, 'utf8'));
  // Paths from the root of the repository, which would otherwise lead out of the package.
  const sources = map.sources.map((path) => relative(ROOT, resolve(dirname(outfile), path)));
  writeFileSync(`${outfile}.map`, JSON.stringify({ ...map, sources }));

  const output = Object.values(metafile.outputs).find(({ entryPoint }) => entryPoint !== undefined);
  const outside = output.imports
    .filter(
      ({ path, external }) =>
        external && !isBuiltin(path) && !path.startsWith('.') && !uses.includes(packageOf(path)),
    )
    .map(({ path }) => path);
  return {
    needed: [...outside.map(packageOf), ...loadedByName],
    bundled: Object.keys(output.inputs),
  };
}

/** Returns the bundled files. There is no source map, which would be several times as large as the bundle. */
async function bundleAzure(target) {
  const { metafile } = await build({
    ...BUNDLE_OPTIONS,
    absWorkingDir: ROOT,
    entryPoints: [AZURE_BUNDLE.entry],
    outfile: join(target, 'dist', AZURE_BUNDLE.file),
    conditions: ['@relevo/source'],
  });
  return Object.keys(metafile.inputs);
}

const usedBy = ({ uses = [] }) => PACKAGES.filter(({ name }) => uses.includes(name));

/** How a file in the folder `from` loads a library. In the package from git, they are neighbours. */
function specifierOf({ name, folder }, from, entry = 'index') {
  if (WITH_TARBALLS) return entry === 'index' ? name : `${name}/${entry}`;
  const file = join(TARGET, 'packages', folder, 'dist', `${entry}.cjs`);
  return relative(from, file).replaceAll('\\', '/');
}

/** A plugin for a bundle in the folder `from`: it loads the library instead of including its code. */
const loading = (library, from) => ({
  name: library.name,
  setup({ onResolve }) {
    onResolve({ filter: /^@relevo\// }, ({ path }) => {
      if (path === library.name) return { path: specifierOf(library, from), external: true };
      if (library.internal.includes(path))
        return { path: specifierOf(library, from, 'internal'), external: true };
      return packageOf(path) === library.name ? fail(`${path} is not published`) : undefined;
    });
  },
});

/** Internal entry points differ between versions, and some package managers only warn of a wrong peer. */
const versionCheck = (user, library) =>
  `if (require('${library}/package.json').version !== '${root.version}') ` +
  `throw new Error('${user} does not fit the installed ${library}: install both from the same build');`;

/** Yarn 1 installs the newest versions of what pino-pretty needs, and refuses those that ask for a newer Node.js. */
const PRETTY_LOG_INSIDE = {
  name: 'pretty-log-inside',
  setup({ onLoad }) {
    onLoad({ filter: /[\\/]runtime[\\/]src[\\/]logger\.ts$/ }, ({ path }) => {
      const code = readFileSync(path, 'utf8');
      const contents = code.replace("load('pino-pretty')", "require('pino-pretty')");
      return contents === code ? fail(`${path} has changed`) : { contents, loader: 'ts' };
    });
  },
};

/**
 * The code of a library, with `?.` where TypeScript has spelled it out for old engines. The minifier of
 * webpack 5.114 drops the assignment in `(_a = x) === null || _a === void 0 ? void 0 : _a.y`, which breaks grpc-js.
 */
const codeOf = (path) =>
  readFileSync(path, 'utf8').replaceAll(
    /\) === null \|\| (_\w+) === void 0 \? void 0 : \1(?:\.|(?=[[(]))/g,
    ')?.',
  );

/** The maps of libraries, generated code and schema formats would be larger than the whole bundle. */
const MAP_OF_OWN_CODE = {
  name: 'map-of-own-code',
  setup({ onLoad }) {
    onLoad(
      { filter: /[\\/]node_modules[\\/].*\.[cm]?js$|[\\/](src[\\/]gen|schema[\\/]src)[\\/]/ },
      ({ path }) => ({
        contents: unmapped(codeOf(path)),
        loader: 'default',
      }),
    );
  },
};

/**
 * Changes the code of libraries. Their source maps lead to sources that they do not publish, so the
 * map of the bundle shows their published code. Some read .proto files from their own directory:
 * these are copied to `target`/PACKAGE, and found there.
 */
const fromLibraries = (target) => ({
  name: 'from-libraries',
  setup({ onLoad }) {
    onLoad({ filter: /[\\/]node_modules[\\/].*\.[cm]?js$/ }, ({ path }) => {
      const contents = codeOf(path).replaceAll(/^\/\/# sourceMappingURL=.*$/gm, '');
      const { home, name } = libraryWithProtoFiles(path) ?? {};
      if (home === undefined) return { contents };
      cpSync(home, join(target, name), {
        recursive: true,
        filter: (each) => statSync(each).isDirectory() || each.endsWith('.proto'),
      });
      const folder = JSON.stringify(`/${join(name, relative(home, dirname(path)))}`);
      return { contents: contents.replaceAll(/\b__dirname\b/g, `(__dirname + ${folder})`) };
    });
  },
});

// ---------------------------------------------------------------------------------------- the files

/**
 * The version range of a dependency. The root's package.json has those of all packages. Any version
 * of @types/node will do, because two in one program would contradict each other.
 */
function rangeOf(name) {
  const range = root.dependencies[name] ?? root.optionalDependencies[name];
  return range ?? fail(`add ${name} to the dependencies in package.json`);
}

const withRanges = (names) =>
  Object.fromEntries(unique(names).map((name) => [name, rangeOf(name)]));

/**
 * Libraries of Relevo, and drivers. All are optional, or npm would look for a missing one in the registry. The command and
 * the package from git name no drivers: npm would refuse to install them in a project that has another version of one.
 */
function peerFields({ uses = [], shared = [] }, home) {
  const peerDependencies = {
    ...Object.fromEntries(uses.map((name) => [name, root.version])),
    ...Object.fromEntries(shared.map((name) => [name, '*'])),
    ...JSON.parse(readFileSync(join(home, 'package.json'), 'utf8')).peerDependencies,
  };
  const optional = Object.keys(peerDependencies).map((name) => [name, { optional: true }]);
  return { peerDependencies, peerDependenciesMeta: Object.fromEntries(optional) };
}

/**
 * The README for users, without the guide to the sources. A link into the repository would lead
 * nowhere in a package, so it gives way to the file's path.
 */
function readmeOf(path) {
  const withPath = (_, text, target) => {
    const file = relative(ROOT, resolve(dirname(path), target)).replaceAll('\\', '/');
    return text === file ? `\`${file}\`` : `${text} (\`${file}\`)`;
  };
  return readFileSync(path, 'utf8')
    .replace(/^## Where to start reading\n[\s\S]*?(?=^## |(?![\s\S]))/m, '')
    .replaceAll(/\[([^\]]+)\]\((?!https?:|#)([^)#]+)[^)]*\)/g, withPath);
}

const unique = (names) => [...new Set(names)].toSorted((a, b) => a.localeCompare(b));

function run(program, args) {
  const { status, error } = spawnSync(program, args, { cwd: ROOT, stdio: ['ignore', 1, 2] });
  if (status !== 0)
    fail(`${program} ${args.join(' ')}: ${error?.message ?? `exit code ${status}`}`);
}

function fail(message) {
  process.stderr.write(`pack: ${message}\n`);
  process.exit(1);
}

await main();
