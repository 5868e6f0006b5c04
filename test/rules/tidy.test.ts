/**
 * Checks the structure of the workspace (scripts/layers.json) and its style, and that every rule can
 * fail.
 */
import { resolve } from 'node:path';
import { describe, expect, test } from 'vitest';
import { RULES, readWorkspace, type Files } from './tidy-rules.ts';

const files = readWorkspace(resolve(import.meta.dirname, '..', '..'));

describe('the workspace follows the rules', () => {
  for (const [name, rule] of Object.entries(RULES)) {
    test(words(name), () => {
      expect(rule(files)).toEqual([]);
    });
  }
});

/** For each rule, edits that break only that rule. */
const BREAKS: readonly (readonly [
  keyof typeof RULES,
  string,
  (files: Files) => [string, string],
])[] = [
  [
    'packagesAndLayersAgree',
    'a package that is missing in layers.json',
    () => ['packages/extra/package.json', '{}'],
  ],
  [
    'layersPointDown',
    'base uses log',
    edit('scripts/layers.json', '"uses": []', '"uses": ["log"]'),
  ],
  [
    'layersPointDown',
    'raft uses rpc',
    edit(
      'scripts/layers.json',
      '"raft": { "layer": 1, "pure": true, "uses": ["base"]',
      '"raft": { "layer": 1, "pure": true, "uses": ["rpc"]',
    ),
  ],
  [
    'dependenciesAreTheLayers',
    'raft depends on rpc',
    edit('packages/raft/package.json', '"@relevo/base"', '"@relevo/rpc"'),
  ],
  [
    'referencesAreTheLayers',
    'raft refers to rpc',
    edit('packages/raft/tsconfig.json', '../base', '../rpc'),
  ],
  [
    'referencesAreTheLayers',
    'a package is not built',
    edit('tsconfig.json', 'packages/raft', 'packages/gone'),
  ],
  [
    'purePackagesSeeNoPlatform',
    'raft has Node types',
    edit('packages/raft/tsconfig.json', '"rootDir"', '"types": ["node"], "rootDir"'),
  ],
  [
    'lintKnowsThePurePackages',
    'raft is not restricted',
    edit('.oxlintrc.json', 'packages/raft/src/**', 'packages/raft2/src/**'),
  ],
  [
    'importsStayInTheLayers',
    'base imports log',
    source('base', "import { x } from '@relevo/log/x';"),
  ],
  [
    'importsStayInTheLayers',
    'base imports a type of log',
    source('base', "import type {\n  X,\n} from '@relevo/log/x';"),
  ],
  [
    'importsStayInTheLayers',
    'base imports log dynamically',
    source('base', "const x = await import('@relevo/log/files/steps');"),
  ],
  [
    'importsStayInTheLayers',
    'base re-exports log',
    source('base', "export * from '@relevo/log/x';"),
  ],
  ['importsStayInTheLayers', 'base imports node:fs', source('base', "import 'node:fs';")],
  [
    'importsStayInTheLayers',
    'log reaches into record',
    source('log', "import { x } from '../../record/src/x.ts';"),
  ],
  ['importsStayInTheLayers', 'an import without .ts', source('log', "import { x } from './x';")],
  [
    'testsImportPackagesByName',
    'a test imports another package by path',
    () => ['packages/log/test/broken.test.ts', "import { x } from '../../record/src/x.ts';\n"],
  ],
  [
    'serverMeetsRuntimeInMain',
    'the node imports runtime',
    source('server', "import { x } from '@relevo/runtime/disk';"),
  ],
  ['topLevelIsKnown', 'a stray file', () => ['notes.md', 'notes']],
  ['packagesHaveReadmes', 'no README', () => ['packages/raft/README.md', '']],
  ['namesAreKebabCase', 'camel case', () => ['packages/log/src/partitionLog.ts', '']],
  [
    'nodeOnlyListsComponents',
    'a long node.ts',
    () => ['packages/server/src/node.ts', 'x;\n'.repeat(251)],
  ],
  [
    'onlyDoorsKnowClients',
    'a partition answers a Fetch message',
    source('server', "import type { FetchRequest } from '@relevo/rpc/gen/client/fetch';"),
  ],
  [
    'onlyDoorsKnowClients',
    'a partition answers a Kafka request',
    source(
      'server',
      "import type { FetchRequest } from '@relevo/kafka-protocol/gen/fetch-request';",
    ),
  ],
  ...[
    ['a service imports a door', 'mqtt/src/services', '../door/framer.ts'],
    ['a call imports a coordinator', 'node/src/peers', '../coordinators/group-coordinators.ts'],
    ['a coordinator avoids PartitionIo', 'queues/src/shares', '@relevo/replicas/partition-manager'],
    ['a coordinator calls a service', 'queues/src/shares', '@relevo/services/core/admin'],
    [
      'a door imports a coordinator',
      'kafka-server/src',
      '@relevo/node/coordinators/group-coordinators',
    ],
    ['a door imports share partitions', 'server/src/grpc', '@relevo/queues/shares/job-reader'],
    ['a door calls a broker', 'kafka-server/src/apis', '@relevo/node/peers/leaders'],
    ['a door reads the image', 'mqtt/src/door', '@relevo/controller/image'],
    ['a door authorizes', 'http-server/src/door', '@relevo/services/core/access'],
    ['a door reads a replica', 'server/src/grpc', '@relevo/replicas/partition-io'],
    ['a service builds a message', 'groups/src', '@relevo/rpc/gen/cluster/replication'],
    [
      'the metadata imports the controller',
      'node/src/metadata',
      '../controller/metadata-proposals.ts',
    ],
    ['a folder imports the top', 'server/src/grpc', '../node-types.ts'],
    ['a folder has no place in the order', 'node/src/misc', '../config/paths.ts'],
  ].map(([what, folder, target]) => [
    'brokerFoldersKeepTheirOrder',
    what,
    inFolder(folder, target),
  ]),
  [
    'callsAreDeclaredInOnePlace',
    'a service has its own schema',
    source(
      'server',
      "import { validateAgainstSchema, object } from '@relevo/node/peers/calls/schema';",
    ),
  ],
  [
    'packagesListTheirExports',
    'an unlisted module',
    inFolder('node/src/peers', '@relevo/replicas/partition-appender'),
  ],
  [
    'packagesListTheirExports',
    'a pattern',
    edit('packages/quorum/package.json', '"./raft-driver"', '"./*"'),
  ],
  [
    'importsFormNoCircle',
    'a late import of the importer',
    () => ['packages/replicas/src/lease.ts', `await import${"('./partition-appender.ts')"};`],
  ],
  ['logFoldersKeepTheirOrder', 'a file outside the folders', source('log', '')],
  [
    'logFoldersKeepTheirOrder',
    'a segment imports recovery',
    () => ['packages/log/src/segment/broken.ts', "import { x } from '../recovery/recovery.ts';\n"],
  ],
  ['noWaysAroundTheCompiler', 'an ignored error', source('log', `// @ts${'-ignore'}`)],
  ['noWaysAroundTheCompiler', 'a spread literal', source('log', 'f({\n  ...{ a, b },\n});')],
  ['noWaysAroundTheCompiler', 'a default export', source('log', `export ${'default'} 1;`)],
  [
    'testsDoNotLimitRealTime',
    'an upper limit for a duration',
    () => ['test/slow.test.ts', `expect(nowMs${'()'} - startMs).toBeLessThan(1500);\n`],
  ],
  [
    'testsDoNotLimitRealTime',
    'an upper limit for a named duration',
    () => [
      'test/slow.test.ts',
      `const tookMs = Date.now${'()'} - startMs;\nexpect(tookMs).toBeLessThan(1500);\n`,
    ],
  ],
];

describe('each rule can fail', () => {
  test.each(BREAKS)('%s: %s', (name, _, change) => {
    const [path, text] = change(files);
    const broken = new Map(files).set(path, text);
    const before = new Set(RULES[name]?.(files));
    const news = RULES[name]?.(broken).filter((violation) => !before.has(violation)) ?? [];
    expect(news).not.toEqual([]);
  });

  test('every rule has an edit that breaks it', () => {
    const broken = new Set(BREAKS.map(([name]) => name));
    expect(Object.keys(RULES).filter((name) => !broken.has(name))).toEqual([]);
  });
});

function edit(path: string, from: string, to: string) {
  return (all: Files): [string, string] => {
    const text = all.get(path) ?? '';
    expect(text).toContain(from);
    return [path, text.replace(from, to)];
  };
}

function source(name: string, text: string) {
  return (): [string, string] => [`packages/${name}/src/broken.ts`, `${text}\n`];
}

function inFolder(folder: string, specifier: string) {
  return (): [string, string] => [
    `packages/${folder}/broken.ts`,
    `import { x } from '${specifier}';\n`,
  ];
}

function words(name: string): string {
  return name.replaceAll(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
}
