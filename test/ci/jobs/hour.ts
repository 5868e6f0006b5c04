/**
 * What `.ci/run hour` runs after the gate. A job that comes in must push another one out, because
 * `test/rules/jobs.test.ts` holds the sum at 60 minutes.
 */
import type { Job } from '../job.ts';
import { seededTests } from '../seeded-tests.ts';
import {
  ALL,
  CLIENTS,
  RECORDINGS,
  TARBALLS,
  TRANSACTIONS,
  WITH_CONSOLE,
  WITH_EXAMPLES,
  chaos,
  disks,
  freshTests,
  job,
  simulate,
  suite,
  tests,
} from './rows.ts';

/** The property and model tests of the gate. Its other tests would only repeat themselves with fresh seeds. */
const SEEDED_IN_GATE = seededTests().filter((path) =>
  /^(packages\/.*|test\/schemas\/.*)(?<!\.long)\.test/.test(path),
);

const newSeeds = (name: string, seconds: number, options: string): Job =>
  simulate(name, [seconds, 0.8], `${options} --from $FRESH_SEED`);

const NEW_SEEDS = [
  newSeeds('fresh-seeds', 285, '--all --minutes 4'),
  newSeeds('fresh-swarm', 205, '--scenario swarm --minutes 3'),
  newSeeds('two-sites', 150, '--profile sites --minutes 2'),
  newSeeds('new-addresses', 80, '--profile addresses --minutes 1'),
  newSeeds('long-jobs', 70, '--scenario long-jobs --minutes 1'),
  newSeeds('wrong-clocks', 70, '--scenario wrong-clocks --minutes 1'),
  newSeeds('lost-quorum', 70, '--scenario lost-quorum --minutes 1'),
  newSeeds('schedules', 50, '--scenario schedules --minutes 0.5'),
  newSeeds('planned-restarts', 50, '--scenario planned-restarts --minutes 0.5'),
  newSeeds('rate-limit', 50, '--scenario rate-limit --minutes 0.5'),
  newSeeds('degraded-brokers', 50, '--scenario degraded-brokers --minutes 0.5'),
  newSeeds('open-files', 40, '--scenario open-files --minutes 0.5'),
  newSeeds('record-ids', 40, '--scenario record-ids --minutes 0.5'),
  newSeeds('turns', 30, '--scenario turns --minutes 0.3'),
  newSeeds('job-retries', 40, '--scenario job-retries --minutes 0.5'),
  newSeeds('progress', 40, '--scenario progress --minutes 0.5'),
  newSeeds('weeks', 40, '--scenario weeks --minutes 0.5'),
  newSeeds('forks', 40, '--scenario forks --minutes 0.5'),
  freshTests('fresh-properties', [125, 1.9], ['unit,integration,simulations', ...SEEDED_IN_GATE]),
  freshTests(
    'long-models',
    [220, 0.8],
    'long packages/{client,controller,log,quorum,replicas,schema}',
    { covers: [], guardsData: true },
  ),
  freshTests('long-simulations', [290, 1], 'long packages/simulation', {
    covers: [],
    guardsData: true,
  }),
];

const FIXED_SEEDS = [
  tests(
    'more-simulations',
    [115, 2],
    'simulations packages/simulation/test/{archive,host,mirrors,mqtt,operators-year,topics}',
    { covers: RECORDINGS },
  ),
  simulate('some-mutations', [28, 'spare'], '--mutations --every 20'),
];

const CHAOS = [
  chaos('brokers', [180, 0.8], '--kills 3 --rate 600', { guardsData: true }),
  chaos('groups', [265, 1], '--groups --rate 150'),
  chaos('transactions', [35, 0.8], `${TRANSACTIONS} sdk`),
  chaos('transactions-librdkafka', [40, 0.7], `${TRANSACTIONS} librdkafka`),
  chaos('queues', [140, 0.7], '--queues --jobs 3000 --faults 5 --client sdk'),
  chaos(
    'streams',
    [125, 0.9],
    '--streams --records 20000 --faults 8 --seed $((FRESH_SEED % 1000000 + 1))',
  ),
  chaos('mqtt', [90, 0.6], '--mqtt --devices 40 --records 4000 --faults 4'),
  chaos('failover', [75, 1.5], '--failover', { guardsData: true }),
  job('history-checker', [5, 'spare'], 'python3 -B test/faults/history/test_check.py', {
    needs: ['python'],
    covers: ['test/faults/history'],
  }),
];

const REAL_CLUSTERS = [
  tests(
    'operators',
    [120, 1.6],
    'operations test/cluster/{testing/,operations/,outages/,clients/bad-input,limits/many-topics}',
    {
      covers: [
        ...WITH_CONSOLE,
        'packages/testing',
        'packages/testing/README.md',
        'packages/testing/examples/vitest.test.ts',
      ],
    },
  ),
  freshTests(
    'doors',
    [115, 1.9],
    [
      'operations test/cluster/{http/,mqtt/,kafka/,limits/slow-readers,limits/large}',
      'test/cluster/clients/{foreign,wrong-port,waiting,codec}',
    ],
    { covers: WITH_CONSOLE },
  ),
  freshTests(
    'applications',
    [135, 1.5],
    'operations test/cluster/{streams,schemas/,connect/,clients/examples}',
    { needs: ['postgresql', 'history'], covers: WITH_EXAMPLES },
  ),
  tests('security', [80, 0.8], 'operations test/cluster/security/'),
  freshTests('two-teams', [160, 1.2], 'operations,long test/cluster/teams/'),
];

const UPGRADES = [
  tests('long-upgrade-under-load', [295, 1.3], 'long test/cluster/upgrades/upgrade-under-load', {
    needs: ['history', 'java', 'python'],
    guardsData: true,
  }),
  tests('long-last-release', [250, 0.5], 'long test/cluster/upgrades/{previous,streams}', {
    needs: ['history'],
    guardsData: true,
  }),
];

const OTHER_CLIENTS = [
  tests('kafka-clients', [140, 2], 'interop test/interop/{java.,confluent,kafkajs}', {
    needs: ['java', 'python'],
  }),
  tests('go-clients', [120, 1], 'interop test/interop/{go,sarama}', { needs: ['go'] }),
  tests(
    'other-clients',
    [120, 1.7],
    'interop test/interop/{aiokafka,kafka-python,kcat,platformatic}',
    { needs: ['python', 'apt'] },
  ),
  tests('kafka-tools-mqtt', [60, 1.8], 'interop test/interop/{java-shares,kafka-tools,mqtt/}', {
    needs: [...CLIENTS, 'micromamba'],
  }),
];

const DISK_FAULTS = '--only ignored-syncs,power-cuts,failing,full --cuts 4 --faults 1';

const DISKS_AND_PACKAGES = [
  suite('injuries', [115, 0.6], 'injuries --count 8 --restarts 4 --seed $FRESH_SEED', {
    needs: ['python'],
    covers: ['test/faults/injuries'],
    guardsData: true,
  }),
  disks('disks', [345, 0.4], DISK_FAULTS, {
    command: `python3 -B test/faults/disks/fuse/test_disk.py && npm run suite -- disks ${DISK_FAULTS}`,
    guardsData: true,
    whyLong: 'It mostly waits for brokers to notice a disk and to recover, which holds up no job.',
  }),
  suite('packages', [245, 0.9], 'packages --no-git', {
    needs: ['micromamba'],
    covers: ALL,
    occupies: TARBALLS,
  }),
];

/** A mutation takes 4.4 s on average. */
const CHANGED_MUTATIONS = simulate(
  'changed-mutations',
  [160, 'spare'],
  '--mutations --since $SINCE --at-most 36',
  { needs: ['history'] },
);

export const HOUR: readonly Job[] = [
  ...FIXED_SEEDS,
  ...NEW_SEEDS,
  ...CHAOS,
  ...REAL_CLUSTERS,
  ...UPGRADES,
  ...OTHER_CLIENTS,
  ...DISKS_AND_PACKAGES,
  CHANGED_MUTATIONS,
];
