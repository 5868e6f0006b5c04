import { defineConfig } from 'vitest/config';
import { BriefReporter } from './test/lib/brief-reporter.ts';
import { SlowFirst } from './test/lib/slow-first.ts';

/** Minutes rather than seconds: real failovers and random faults at length. `npm run suite -- long`. */
const LONG = '**/*.long.test.ts';

/** Whole simulated clusters, and models with many random histories. `npm run suite -- simulations`. */
const SIMULATIONS = [
  'packages/simulation/test/**/*.test.ts',
  'packages/*/test/**/*-{chaos,model,property}.test.ts',
];

/** The packages whose tests take longest, and the rules of the repository. `npm run suite -- integration`. */
const INTEGRATION = [
  'packages/{cli,kafka-protocol,log,mirrors,quorum,rpc,runtime}/test/**/*.test.ts',
  'packages/{node,services,groups,transactions,queues,mqtt,kafka-server,http-server,server}/test/**/*.test.ts',
  'packages/replicas/test/partitions/*.test.ts',
  'packages/client/test/{group,handlers,queue,receipts,transactions}/*.test.ts',
  'test/{ci,rules,schemas,simulate,faults/chaos}/*.test.ts',
];

/** One file for each feature of the README. `npm test` runs these and the unit tests, and they need nothing but npm. */
const FEATURES = Object.values({
  'failover and groups': 'test/cluster/clients/groups.test.ts',
  'the SDK, gRPC and the console': 'test/cluster/clients/one-port.test.ts',
  "Kafka's clients": 'test/cluster/kafka/kafka-groups.test.ts',
  HTTP: 'test/cluster/http/writes.test.ts',
  MQTT: 'test/cluster/mqtt/door.test.ts',
  jobs: 'packages/client/test/queue/workers.test.ts',
  transactions: 'packages/client/test/transactions/transaction.test.ts',
  'streams and typed topics': 'test/cluster/streams/streams-typed.test.ts',
  connectors: 'test/cluster/connect/http.test.ts',
  'TLS, logins and ACLs': 'test/cluster/security/revocations.test.ts',
  backups: 'test/cluster/backup/commands.test.ts',
  'tiered storage': 'packages/simulation/test/archive/archive-readers.test.ts',
  zones: 'packages/simulation/test/clients/follower-reads.test.ts',
  mirrors: 'test/cluster/operations/mirror-command.test.ts',
  'a cluster inside a test': 'packages/testing/examples/vitest.test.ts',
});

/** Simulated clusters create many short-lived objects, so a larger young generation saves CPU time. */
const COLLECT_LESS_OFTEN = '--max-semi-space-size=64';

const project = (name: string, include: string[], exclude: string[], options: object = {}) => ({
  test: {
    name,
    include,
    exclude: ['**/node_modules/**', ...exclude],
    setupFiles: ['test/lib/property-seed.ts', 'test/lib/real-paths.ts'],
    testTimeout: 120_000,
    hookTimeout: 120_000,
    // Tests wait much of the time, so there are more workers than cores.
    maxWorkers: 3,
    execArgv: [COLLECT_LESS_OFTEN],
    // Node.js loads the compiled packages itself. Through Vite they would take half as long again.
    server: { deps: { external: [/\/packages\/[^/]+\/dist\//] } },
    ...options,
  },
});

/** Half of the time of a small file is loading what the file before it has loaded. */
const shared = { isolate: false };
const alone = { fileParallelism: false, maxWorkers: 1, sequence: { groupOrder: 1 } };
const elsewhere = [LONG, ...FEATURES];

export default defineConfig({
  test: {
    pool: 'forks',
    reporters: [new BriefReporter()],
    sequence: { sequencer: SlowFirst },
    globalSetup: ['test/lib/compile.ts'],
    projects: [
      project(
        'unit',
        ['packages/*/test/**/*.test.ts'],
        [...elsewhere, ...SIMULATIONS, ...INTEGRATION],
        shared,
      ),
      project('features', FEATURES, []),
      project('integration', INTEGRATION, [...elsewhere, ...SIMULATIONS], shared),
      project('simulations', SIMULATIONS, elsewhere, shared),
      // Real clusters that are used, upgraded, damaged, secured or connected to other systems.
      project('operations', ['test/cluster/**/*.test.ts'], elsewhere),
      project('interop', ['test/interop/**/*.test.ts'], [LONG], { testTimeout: 180_000 }),
      // These need Chromium.
      project('console', ['test/console/*.test.ts'], [LONG]),
      // These need an engine and an image.
      project('containers', ['test/faults/containers/**/*.test.ts'], [LONG], alone),
      project('long', [LONG], [], alone),
    ],
  },
});
