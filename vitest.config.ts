import { defineConfig } from 'vitest/config';
import { BriefReporter } from './test/lib/brief-reporter.ts';
import { SlowFirst } from './test/lib/slow-first.ts';

/** Minutes rather than seconds: real failovers and random faults at length. `npm run test:long`. */
const LONG = '**/*.long.test.ts';

/** Whole simulated clusters, and models with many random histories. `npm run test:simulations`. */
const SIMULATIONS = [
  'packages/simulation/test/**/*.test.ts',
  'packages/*/test/**/*-{chaos,model,property}.test.ts',
];

/** Real clusters that are upgraded, damaged, secured or connected to other systems. `npm run test:operations`. */
const OPERATIONS = [
  'test/cluster/{upgrade,groups,kafka-habits,bad-input,doctor,slow-readers}.test.ts',
  'test/cluster/{testing,streams-command}.test.ts',
  'test/cluster/streams-{operations,steps}.test.ts',
  'test/cluster/{connect,http,mqtt,security,streams-backlog}/*.test.ts',
];

const project = (name: string, include: string[], options: object = {}) => ({
  test: {
    name,
    include,
    exclude: ['**/node_modules/**', LONG],
    setupFiles: ['test/lib/property-seed.ts', 'test/lib/real-paths.ts'],
    testTimeout: 120_000,
    hookTimeout: 120_000,
    // Tests wait much of the time, so there are more workers than cores.
    maxWorkers: 3,
    // Node.js loads the compiled packages itself. Through Vite they would take half as long again.
    server: { deps: { external: [/\/packages\/[^/]+\/dist\//] } },
    ...options,
  },
});

/** Half of the time of a small file is loading what the file before it has loaded. */
const shared = { isolate: false };
const alone = { fileParallelism: false, maxWorkers: 1, sequence: { groupOrder: 1 } };

export default defineConfig({
  test: {
    pool: 'forks',
    reporters: [new BriefReporter()],
    sequence: { sequencer: SlowFirst },
    globalSetup: ['test/lib/compile.ts'],
    projects: [
      project(
        'unit',
        ['packages/*/test/**/*.test.ts', 'test/*.test.ts', 'test/{rules,faults/chaos}/*.test.ts'],
        {
          ...shared,
          exclude: [LONG, ...SIMULATIONS],
        },
      ),
      project(
        'cluster',
        ['test/cluster/**/*.test.ts', 'packages/testing/examples/vitest.test.ts'],
        { exclude: [LONG, ...OPERATIONS] },
      ),
      project('operations', OPERATIONS),
      project('simulations', SIMULATIONS, shared),
      project('interop', ['test/interop/**/*.test.ts'], {
        testTimeout: 180_000,
      }),
      // These need Chromium.
      project('console', ['test/console/*.test.ts']),
      // These need an engine and an image.
      project('containers', ['test/faults/containers/**/*.test.ts'], alone),
      project('long', [LONG], { ...alone, exclude: ['**/node_modules/**'] }),
    ],
  },
});
