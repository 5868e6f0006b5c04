/**
 * Rules for the structure of the workspace. A rule takes the files as a map, so that tests can
 * break it on purpose, and returns the violations as text.
 */
import { readFileSync, readdirSync } from 'node:fs';
import { join, posix } from 'node:path';

/** Path from the root (separated by '/') → text. */
export type Files = ReadonlyMap<string, string>;
export type Rule = (files: Files) => string[];

interface Layer {
  readonly layer: number | 'none';
  readonly pure: boolean;
  readonly uses: readonly string[];
}

/** The allowed names at the top level. Add a new one here only on purpose. */
const TOP_LEVEL = new Set([
  ...['.ci', '.editorconfig', '.gitattributes', '.gitignore', '.npmrc', '.oxlintrc.json'],
  ...[
    '.dockerignore',
    '.github',
    'docker-compose.yml',
    '.oxfmtrc.json',
    '.python-version',
    'ARCHITECTURE.md',
    'CHANGELOG.md',
    'CONTRIBUTING.md',
    'LICENSE',
    'README.md',
    'SECURITY.md',
  ],
  ...['deploy', 'docs', 'knip.json', 'package-lock.json', 'package.json', 'packages', 'proto'],
  ...['scripts', 'test', 'tsconfig.base.json', 'tsconfig.json', 'vitest.config.ts'],
]);
/** The packages of a broker above its replicas, as part of a regular expression. */
const BROKER = 'node|services|groups|transactions|queues|mqtt|kafka-server|http-server|server';
const BROKER_SOURCE = new RegExp(`^packages/(${BROKER})/src/`);

/** Foreign or generated files, which no rule looks at. */
const LEFT_OUT = new Set(['node_modules', 'dist', 'coverage', '.git', 'data', 'data-archive']);

export function readWorkspace(
  root: string,
  names: RegExp = /\.(tsx?|mjs|json|md|proto)$|^[^.]+$|^\.[^.]+(\.json)?$/,
): Files {
  const files = new Map<string, string>();
  const walk = (folder: string): void => {
    for (const entry of readdirSync(join(root, folder), { withFileTypes: true })) {
      const path = posix.join(folder, entry.name);
      if (LEFT_OUT.has(entry.name) || entry.isSymbolicLink()) continue;
      if (entry.isDirectory()) walk(path);
      else if (names.test(entry.name)) {
        files.set(path, readFileSync(join(root, path), 'utf8'));
      }
    }
  };
  walk('.');
  return files;
}

// ---------------------------------------------------------------------------------------- the rules

const packagesAndLayersAgree: Rule = (files) => {
  const named = Object.keys(layersOf(files)).toSorted();
  const present = [...files.keys()]
    .flatMap((path) => /^packages\/([^/]+)\/package\.json$/.exec(path)?.[1] ?? [])
    .toSorted();
  return [
    ...present
      .filter((name) => !named.includes(name))
      .map((name) => `${name}: missing in layers.json`),
    ...named
      .filter((name) => !present.includes(name))
      .map((name) => `${name}: in layers.json, but there is no such package`),
  ];
};

const layersPointDown: Rule = (files) => {
  const layers = layersOf(files);
  return Object.entries(layers).flatMap(([name, { layer, uses, pure }]) =>
    uses.flatMap((used) => {
      const below = layers[used];
      if (below === undefined) return [`${name} uses ${used}, which is not in layers.json`];
      const up = typeof layer === 'number' && typeof below.layer === 'number';
      return [
        ...(up && below.layer >= layer ? [`${name} uses ${used}, which is not below it`] : []),
        ...(pure && !below.pure ? [`${name} is pure and uses ${used}, which is not`] : []),
        ...(below.uses.includes(name) ? [`${name} and ${used} use each other`] : []),
      ];
    }),
  );
};

const dependenciesAreTheLayers: Rule = (files) =>
  eachPackage(files, (name, layer) => {
    const manifest = json<{ dependencies?: Record<string, string> }>(
      files,
      `packages/${name}/package.json`,
    );
    const found = Object.keys(manifest.dependencies ?? {})
      .filter((dependency) => dependency.startsWith('@relevo/'))
      .map((dependency) => dependency.slice('@relevo/'.length));
    return differ(`packages/${name}/package.json dependencies`, found, layer.uses);
  });

interface TsConfig {
  readonly compilerOptions?: { readonly types?: string[]; readonly lib?: string[] };
  readonly references?: readonly { readonly path: string }[];
}

const referencesAreTheLayers: Rule = (files) => {
  const referenced = (path: string): string[] =>
    (json<TsConfig>(files, path).references ?? []).map((reference) =>
      posix.basename(reference.path),
    );
  const all = Object.keys(layersOf(files));
  return [
    ...eachPackage(files, (name, layer) =>
      differ(
        `packages/${name}/tsconfig.json references`,
        referenced(`packages/${name}/tsconfig.json`),
        layer.uses,
      ),
    ),
    ...differ('tsconfig.json references', referenced('tsconfig.json'), all),
    ...differ('test/tsconfig.json references', referenced('test/tsconfig.json'), all),
  ];
};

const purePackagesSeeNoPlatform: Rule = (files) => [
  ...eachPackage(files, (name, layer) => {
    const path = `packages/${name}/tsconfig.json`;
    const { types = [], lib } = json<TsConfig>(files, path).compilerOptions ?? {};
    const wrong = layer.pure && (types.length > 0 || lib !== undefined);
    return wrong
      ? [`${path}: a pure package needs types [] and the lib of tsconfig.base.json`]
      : [];
  }),
  ...(json<TsConfig>(files, 'tsconfig.base.json').compilerOptions?.types?.length === 0
    ? []
    : ['tsconfig.base.json: types must be []']),
];

const lintKnowsThePurePackages: Rule = (files) => {
  const lint = json<{ overrides: { files: string[]; rules?: Record<string, unknown> }[] }>(
    files,
    '.oxlintrc.json',
  );
  const banned = lint.overrides
    .filter(({ rules }) => Array.isArray(rules?.['no-restricted-globals']))
    .flatMap((override) => override.files);
  return eachPackage(files, (name, layer) =>
    layer.pure && !banned.includes(`packages/${name}/src/**`)
      ? [`.oxlintrc.json: packages/${name}/src/** is pure, so its globals must be restricted there`]
      : [],
  );
};

const importsStayInTheLayers: Rule = (files) =>
  eachSource(files, /^packages\/[^/]+\/src\//, (path, text) => {
    const name = path.split('/')[1] ?? '';
    const layer = layersOf(files)[name];
    if (layer === undefined) return [];
    return importsOf(text).flatMap((specifier) => {
      const used = /^@relevo\/([^/]+)/.exec(specifier)?.[1];
      if (used !== undefined && used !== name && !layer.uses.includes(used)) {
        return [`${path}: imports ${specifier}; ${name} may not use ${used}`];
      }
      const platform = specifier.startsWith('node:');
      if (layer.pure && platform) return [`${path}: imports ${specifier}; ${name} is pure`];
      return relativeFault(path, specifier, `packages/${name}/src/`);
    });
  });

/**
 * The contract tests of a port are next to the port. Every implementation runs them. The coordinator without a network is
 * next to what it runs, and doors are tested with it. So is the quorum's world. All random histories take their seeds from
 * one place, and tests of object stores their buckets and directories.
 */
const SHARED =
  /\/test\/[a-z-]+-contract\.ts$|\/coordination\/test\/coordinator\.ts$|\/quorum-world\.ts$|\/test\/lib\/(history-seeds|store-directory|servers\/fake-bucket)\.ts$/;

/** Tests of a broker's parts often need the other parts too, so they share their simulated brokers and clients. */
const USES_BROKER_WORLDS = new RegExp(`^packages/(replicas|${BROKER})/`);
const BROKER_WORLDS = new RegExp(String.raw`/(${BROKER})/test/[a-z/-]+\.ts$`);

const testsImportPackagesByName: Rule = (files) =>
  eachSource(files, /^packages\/[^/]+\/(test|[^/]+\.ts)/, (path, text) =>
    importsOf(text)
      .filter((specifier) => !SHARED.test(specifier))
      .filter((specifier) => !(USES_BROKER_WORLDS.test(path) && BROKER_WORLDS.test(specifier)))
      .flatMap((specifier) => relativeFault(path, specifier, `packages/${path.split('/')[1]}/`)),
  );

/** Libraries of small, independent modules, and programs that nothing imports. */
const EXPORT_EVERYTHING = [
  'base',
  'domain',
  'record',
  'rpc',
  'kafka-protocol',
  'http-api',
  'runtime',
  'client-core',
  'client-connection',
  'examples',
];

/** A package's own tests reach its other modules as `#compiled/…`. */
const packagesListTheirExports: Rule = (files) => {
  const listed = eachPackage(files, (name) =>
    Object.keys(
      json<{ exports?: object }>(files, `packages/${name}/package.json`).exports ?? {},
    ).map((path) => posix.join('@relevo', name, path)),
  );
  const needsEntry = (specifier: string): boolean =>
    specifier.startsWith('@relevo/') && !EXPORT_EVERYTHING.includes(specifier.split('/')[1] ?? '');
  return [
    ...listed
      .filter((entry) => needsEntry(entry) && entry.includes('*'))
      .map((entry) => `${entry}: list the modules`),
    ...eachSource(files, /./, (path, text) =>
      importsOf(text)
        .filter((specifier) =>
          needsEntry(specifier)
            ? !listed.includes(specifier)
            : specifier.startsWith('#') && path.includes('/src/'),
        )
        .map((specifier) => `${path}: imports ${specifier}, which its package does not export`),
    ),
  ];
};

/** Imports of types count, and so does `import()`. */
const importsFormNoCircle: Rule = (files) => {
  const done = new Set<string>();
  const visit = (path: string, trail: readonly string[]): string[] => {
    if (trail.includes(path)) return [[...trail.slice(trail.indexOf(path)), path].join(' → ')];
    if (done.has(path)) return [];
    done.add(path);
    return importsOf(files.get(path) ?? '')
      .filter((specifier) => specifier.startsWith('.'))
      .flatMap((specifier) => visit(posix.join(posix.dirname(path), specifier), [...trail, path]));
  };
  return eachSource(files, /^packages\/[^/]+\/src\//, (path) => visit(path, []));
};

const serverMeetsRuntimeInMain: Rule = (files) =>
  eachSource(files, /^packages\/server\/src\//, (path, text) =>
    !/^packages\/server\/src\/(main|machine-setup)\.ts$/.test(path) &&
    importsOf(text).some((specifier) => specifier.startsWith('@relevo/runtime'))
      ? [`${path}: only main.ts of the server may import @relevo/runtime`]
      : [],
  );

const topLevelIsKnown: Rule = (files) => {
  const names = new Set([...files.keys()].map((path) => path.split('/')[0] ?? path));
  return [...names]
    .filter((name) => !TOP_LEVEL.has(name))
    .map((name) => `${name}: unexpected at the top level; add it to TOP_LEVEL if it belongs here`);
};

const packagesHaveReadmes: Rule = (files) =>
  eachPackage(files, (name) => {
    const readme = files.get(`packages/${name}/README.md`);
    return (readme ?? '').length > 200 ? [] : [`packages/${name}/README.md: missing or empty`];
  });

const FILE_NAME = /^[a-z0-9]+(-[a-z0-9]+)*(\.(test|long\.test|config|subject|d))?\.(tsx?|mjs)$/;
const FOLDER_NAME = /^\.?[a-z0-9]+(-[a-z0-9]+)*$/;

const namesAreKebabCase: Rule = (files) =>
  [...files.keys()]
    .filter((path) => /\.(tsx?|mjs)$/.test(path) && !isGenerated(path))
    .filter((path) => {
      const folders = path.split('/');
      const file = folders.pop() ?? '';
      return !FILE_NAME.test(file) || !folders.every((folder) => FOLDER_NAME.test(folder));
    })
    .map((path) => `${path}: use a kebab-case name`);

const NODE_LINES_MAX = 250;

const nodeOnlyListsComponents: Rule = (files) => {
  const lines = (files.get('packages/server/src/node.ts') ?? '').split('\n').length - 1;
  return lines <= NODE_LINES_MAX
    ? []
    : [`packages/server/src/node.ts: ${lines} lines; move logic into its component`];
};

/** The folders that speak a client's protocol. Paths in this part are relative to `packages/`. */
const DOORS = 'server/src/grpc|kafka-server/src|(http-server|mqtt)/src/door';
const SERVICES =
  '(services|groups)/src|(transactions|queues|mqtt)/src/services|queues/src/schedules|http-server/src/(stateless|inspection)|server/src/mirrors';
const COORDINATORS = 'node/src/coordinators|transactions/src/coordinator|queues/src/shares';

const within = (...folders: string[]): RegExp => new RegExp(`^(${folders.join('|')})/`);

/** Besides the doors, admin calls and some calls between brokers use clients' messages. */
const CLIENT_MESSAGES = /^@relevo\/(rpc\/gen\/client|kafka-protocol)\//;
const MAY_KNOW_CLIENT_MESSAGES = new RegExp(
  `^packages/((${DOORS}|node/src/peers)/|node/src/(controller|lifecycle)/admin-)`,
);

const onlyDoorsKnowClients: Rule = (files) =>
  eachSource(
    files,
    new RegExp(`^packages/(${BROKER}|replicas|quorum|log|replication|controller)/src/`),
    (path, text) =>
      MAY_KNOW_CLIENT_MESSAGES.test(path)
        ? []
        : importsOf(text)
            .filter((specifier) => CLIENT_MESSAGES.test(specifier))
            .map((specifier) => `${path}: imports ${specifier}; only doors may`),
  );

/** Within each of these packages, a folder imports only those before it. */
const BROKER_FOLDERS: Readonly<Record<string, readonly string[]>> = {
  node: [
    ...['config', 'metadata', 'security', 'controller'],
    ...['lifecycle', 'peers', 'time', 'coordinators', 'archive'],
  ],
  services: ['core', 'security', 'schemas', 'relay'],
  transactions: ['coordinator', 'services'],
  queues: ['rate', 'shares', 'services', 'names', 'schedules'],
  mqtt: ['services', 'door'],
  'http-server': ['stateless', 'inspection', 'door'],
  server: ['mirrors', 'grpc'],
};

interface ForbiddenImport {
  readonly from: RegExp;
  /** Matches the path of the imported module, without `.ts`. */
  readonly to: RegExp;
  readonly why: string;
  readonly exceptFrom?: RegExp;
}

const FORBIDDEN_IMPORTS: readonly ForbiddenImport[] = [
  {
    from: /^server\/src\/.+\//,
    to: /^server\/src\/[^/]+$/,
    why: 'that file puts the node together',
  },
  {
    from: within(DOORS),
    to: within(COORDINATORS, 'node/src/(?!config|peers)[^/]+', 'replicas', 'quorum'),
    why: 'doors call services',
  },
  {
    from: within(DOORS),
    exceptFrom: within('kafka-server/src/proxy'),
    to: /^node\/src\/peers\/(?!calls\/)/,
    why: 'only the proxy calls other brokers',
  },
  { from: within(DOORS), to: /^mirrors\/src\/(?!create-mirrors$)/, why: 'doors call services' },
  {
    from: within(DOORS),
    to: /^controller\/src\/image$/,
    why: 'use services/src/core/topic-metadata-service.ts',
  },
  { from: within(DOORS), to: /^services\/src\/core\/access$/, why: 'services authorize' },
  { from: within(SERVICES), to: within('rpc/src/gen', DOORS), why: 'services use domain types' },
  { from: within(COORDINATORS), to: within(SERVICES), why: 'services are above coordinators' },
  {
    from: within(COORDINATORS, SERVICES),
    exceptFrom: /^services\/src\/core\/log-dir-usage-service\.ts$/,
    to: /^replicas\/src\/(?!(partition-io|refusals)$)/,
    why: 'use PartitionIo',
  },
];

const brokerFoldersKeepTheirOrder: Rule = (files) =>
  eachSource(files, BROKER_SOURCE, (path, text) => {
    const source = posix.relative('packages', path);
    const [name = '', , ...rest] = source.split('/');
    const folders = rest.length > 1 ? BROKER_FOLDERS[name] : undefined;
    const rankOf = (file: string): number =>
      folders?.findIndex((folder) => file.startsWith(`${name}/src/${folder}/`)) ?? 0;
    if (rankOf(source) < 0) return [`${path}: give its folder a place in BROKER_FOLDERS`];
    const rules = FORBIDDEN_IMPORTS.filter(
      ({ from, exceptFrom }) => from.test(source) && exceptFrom?.test(source) !== true,
    );
    return importsOf(text)
      .map((specifier) =>
        specifier.startsWith('.')
          ? posix.join(posix.dirname(source), specifier.replace(/\.ts$/, ''))
          : specifier.replace(/^@relevo\/([^/]+)/, '$1/src'),
      )
      .flatMap((target) =>
        [
          ...(rankOf(target) > rankOf(source) ? [{ why: 'that folder is above this one' }] : []),
          ...rules.filter(({ to }) => to.test(target)),
        ].map(({ why }) => `${path}: imports ${target}; ${why}`),
      );
  });

/** Each folder of log/src imports only those before it. */
const LOG_FOLDERS = [
  ...['files', 'journal', 'segment', 'producers', 'recovery'],
  ...['compaction', 'repair', 'partition', 'directory', 'tools'],
];

const logFoldersKeepTheirOrder: Rule = (files) =>
  eachSource(files, /^packages\/log\/src\//, (path, text) => {
    const rankOf = (file: string): number => LOG_FOLDERS.indexOf(file.split('/')[3] ?? '');
    if (rankOf(path) < 0) return [`${path}: belongs in one of ${LOG_FOLDERS.join(', ')}`];
    return importsOf(text)
      .map((specifier) => specifier.replace('@relevo/log/', '../'))
      .filter((specifier) => specifier.startsWith('.'))
      .filter((specifier) => rankOf(posix.join(posix.dirname(path), specifier)) > rankOf(path))
      .map((specifier) => `${path}: imports ${specifier}, which is in a later folder`);
  });

const callsAreDeclaredInOnePlace: Rule = (files) =>
  eachSource(files, BROKER_SOURCE, (path, text) =>
    !path.startsWith('packages/node/src/peers/calls/') &&
    /import \{(?!\s*(?:(?:validate\w*|parseBrokerCallJson|MalformedMessage),?\s*)+\})[^}]*\} from '[^']*calls\/(schema|shard-call)(\.ts)?'/.test(
      text,
    )
      ? [`${path}: builds a schema; declare the call in peers/calls`]
      : [],
  );

const HIDDEN_ERRORS = new RegExp(`@ts-${'(ignore|nocheck)'}\\b`);

const noWaysAroundTheCompiler: Rule = (files) =>
  eachSource(files, /./, (path, text) => [
    ...(/^ +\.{3}\{ (?!\[\w+ in ).* \},$/m.test(text)
      ? [`${path}: spreads an object literal, which hides unknown fields; list them directly`]
      : []),
    ...(HIDDEN_ERRORS.test(text) ? [`${path}: suppresses compiler errors with a comment`] : []),
    ...(/^export default\b/m.test(text) && !path.endsWith('.config.ts')
      ? [`${path}: use a named export, not a default export`]
      : []),
  ]);

const REAL_TIME = String.raw`\b(?:nowMs|performance\.now|Date\.now)\(\)`;
const UPPER_LIMIT = new RegExp(String.raw`expect\(([^;]*?)\)\s*\.toBeLess`, 'g');
/** `const tookMs = nowMs() - startMs;` */
const DURATION = new RegExp(String.raw`\b(?:const|let) (\w+) = [^;]*${REAL_TIME} - `, 'g');

/** A busy machine may take any time. Simulated time is exact, and long tests may measure. */
const testsDoNotLimitRealTime: Rule = (files) =>
  eachSource(files, /(?<!\.long)\.test\.ts$/, (path, text) => {
    const durations = new Set([...text.matchAll(DURATION)].map((match) => match[1]));
    const isReal = (expected: string): boolean =>
      new RegExp(REAL_TIME).test(expected) || durations.has(expected);
    return [...text.matchAll(UPPER_LIMIT)]
      .filter((match) => isReal(match[1] ?? ''))
      .map((match) => `${path}: "${match[1]}" depends on the load; wait for what should happen`);
  });

export const RULES: Readonly<Record<string, Rule>> = {
  packagesAndLayersAgree,
  layersPointDown,
  dependenciesAreTheLayers,
  referencesAreTheLayers,
  purePackagesSeeNoPlatform,
  lintKnowsThePurePackages,
  importsStayInTheLayers,
  testsImportPackagesByName,
  packagesListTheirExports,
  importsFormNoCircle,
  serverMeetsRuntimeInMain,
  topLevelIsKnown,
  packagesHaveReadmes,
  namesAreKebabCase,
  nodeOnlyListsComponents,
  onlyDoorsKnowClients,
  brokerFoldersKeepTheirOrder,
  logFoldersKeepTheirOrder,
  callsAreDeclaredInOnePlace,
  noWaysAroundTheCompiler,
  testsDoNotLimitRealTime,
};

// -------------------------------------------------------------------------------------------- tools

function json<Value>(files: Files, path: string): Value {
  const text = files.get(path);
  if (text === undefined) throw new Error(`${path} is missing`);
  return JSON.parse(text) as Value;
}

const layersOf = (files: Files): Readonly<Record<string, Layer>> =>
  json<{ packages: Record<string, Layer> }>(files, 'scripts/layers.json').packages;

const eachPackage = (files: Files, look: (name: string, layer: Layer) => string[]): string[] =>
  Object.entries(layersOf(files)).flatMap(([name, layer]) =>
    files.has(`packages/${name}/package.json`) ? look(name, layer) : [],
  );

const isGenerated = (path: string): boolean => path.includes('/gen/');

/** Checks every hand-written TypeScript file whose path matches. */
const eachSource = (
  files: Files,
  where: RegExp,
  look: (path: string, text: string) => string[],
): string[] =>
  [...files]
    .filter(([path]) => /\.tsx?$/.test(path) && where.test(path) && !isGenerated(path))
    .flatMap(([path, text]) => look(path, text));

const IMPORT =
  /(?:^|\n)\s*(?:import|export)\s(?:[^'";]*?\sfrom\s+)?'([^']+)'|\bimport\('([^']+)'\)/g;

const importsOf = (text: string): string[] =>
  [...text.matchAll(IMPORT)].map((match) => match[1] ?? match[2] ?? '');

function relativeFault(path: string, specifier: string, home: string): string[] {
  if (!specifier.startsWith('.')) return [];
  if (!posix.join(posix.dirname(path), specifier).startsWith(home)) {
    return [`${path}: imports ${specifier}; import other packages by their names`];
  }
  return /\.(tsx?|json|css|svg)$/.test(specifier)
    ? []
    : [`${path}: imports ${specifier} without its .ts`];
}

function differ(what: string, found: readonly string[], wanted: readonly string[]): string[] {
  const missing = wanted.filter((name) => !found.includes(name));
  const extra = found.filter((name) => !wanted.includes(name));
  return [
    ...missing.map((name) => `${what}: ${name} is missing`),
    ...extra.map((name) => `${what}: ${name} is not allowed by layers.json`),
  ];
}
