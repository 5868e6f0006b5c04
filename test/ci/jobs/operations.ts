/** Beyond the hour: what operators see, and brokers on ailing or overloaded machines. */
import type { Job } from '../job.ts';
import { ENGINE_AND_PORTS, WITH_CONSOLE, chaos, containers, suite, tests } from './rows.ts';

const FAILURE_DETECTION = [
  'packages/replicas/src/{lease,extended-leases}',
  'packages/controller/src/{leaders/elections,brokers/broker-commands}',
];
const MEMORY = [
  'packages/runtime/src/{heap-,memory,large-grpc-message}',
  'packages/services/src/core/{memory-pool,fetch-budget}',
];

const stress = (
  name: string,
  cost: [number, Job['cores']],
  options: string,
  extras: Partial<Job>,
) => suite(name, cost, `stress ${options}`, { ...extras, covers: ['test/faults/stress'] });

const MIRROR_COMMANDS = [
  'packages/mirrors/src/{mirrors.ts,handover/}',
  'packages/cli/src/{commands/mirror,mirror/,doctor/check-switches}',
];

export const OPERATIONS: readonly Job[] = [
  tests('long-operations', [190, 0.6], 'long test/cluster/operations/', {
    about: [
      'docs/operating/operations.md',
      'packages/cli/src/{doctor/,commands/topic-deletion}',
      'packages/controller/src/metadata/deleted-topic-ids',
    ],
  }),
  tests('long-mirror-mistakes', [80, 0.6], 'long test/cluster/mirror-commands/mistakes', {
    about: MIRROR_COMMANDS,
  }),
  tests('long-mirror-kills', [280, 0.7], 'long test/cluster/mirror-commands/kills', {
    about: MIRROR_COMMANDS,
  }),
  tests('long-operator-guides', [285, 0.6], 'long test/guides/{operators,console,deploying}', {
    about: [
      'docs/operating/{archive,console,erasure,failover,machines,production,security,zones}.md',
      'docs/reference/grpc.md',
      '{deploy,packages/cli}/README.md',
      'packages/cli/src/commands/',
    ],
    needs: ['go'],
  }),
  suite('tour', [300, 0.5], 'tour', {
    about: ['docs/start/tour.md', 'test/cluster/tour/', 'packages/cli/src/local-cluster/'],
    needs: ['go', 'kcat'],
    covers: ['test/cluster/tour'],
    occupies: ENGINE_AND_PORTS,
  }),
  suite('observability', [230, 0.6], 'observability', {
    about: ['{deploy,test/cluster}/observability/', 'packages/runtime/src/metrics'],
    needs: ['apt'],
    covers: ['test/cluster/observability', 'deploy/observability'],
  }),
  tests('console', [480, 1], 'console', {
    about: [
      'packages/{console,http-api}/',
      'packages/http-server/src/inspection/',
      'test/console/',
    ],
    needs: ['chromium'],
    // Chromium aborts its requests whenever the engine adds or removes a network interface.
    occupies: ENGINE_AND_PORTS,
    covers: WITH_CONSOLE,
    whyLong: 'Its files run side by side, and the longest alone takes over four minutes.',
  }),
  tests('long-security', [280, 0.8], 'long test/cluster/security/', {
    about: [
      'packages/{services,node,cli}/src/security/',
      'packages/runtime/src/{tls-,node-tls,jwt-verifier,proxy-header}',
    ],
    needs: ['java', 'micromamba'],
  }),

  // A broker must start and be healthy within 15 s, and on a busy machine its container gets little CPU time.
  containers(
    'kills',
    [140, 'all'],
    ['kill-leader,kill-controller,kill-both,kill-all', 'freeze-leader,restart-leader,empty-volume'],
    { about: ['deploy/Dockerfile', 'packages/runtime/src/{directory-lock,lock-socket}'] },
  ),
  containers('five', [100, 'all'], ['kill-both,freeze-leader,cut-off-controller,kill-all'], {
    options: '--brokers 5',
    about: ['packages/raft/src/', 'packages/node/src/lifecycle/controller-locator'],
  }),
  containers(
    'disks-clocks',
    [120, 1.2],
    [
      'disk-full-leader,disk-full-follower,disk-full-controller',
      'clock-ahead,clock-behind,clock-of-controller',
    ],
    {
      about: [
        'packages/runtime/src/{clock,disk,space-freer}',
        'packages/base/src/time-ports',
        'packages/replicas/src/full-disks',
      ],
      needs: ['apt'],
    },
  ),
  chaos('zones', [165, 1], '--zones', {
    about: [
      'packages/{replicas/src/follower-reads,controller/src/topics/plac}',
      'test/faults/chaos/zone',
    ],
    needs: ['java'],
  }),
  chaos('busy', [25, 1], '--busy --loops 8 --seconds 10', {
    about: [...FAILURE_DETECTION, 'test/faults/chaos/busy'],
  }),

  tests('long-producers', [240, 2], 'long test/cluster/limits/short-lived-producers', {
    about: ['packages/{log/src/producers/,replicas/src/known-producers,base/src/state-budgets}'],
  }),
  tests('long-limits', [220, 1.2], 'long test/cluster/limits/{largest,memory-cap}', {
    about: [...MEMORY, 'packages/{base/src/limits,services/src/core/request-limits}'],
  }),
  tests('long-shared-disk', [70, 'all'], 'long test/cluster/limits/shared-disk', {
    about: [
      'packages/controller/src/brokers/{broker-degradation-decider,latency-history}',
      'packages/node/src/{controller/slow-broker-detector,lifecycle/disk-health-check}',
      'test/cluster/limits/shared-disk',
    ],
    needs: ['cc'],
  }),
  stress('stress-idle', [25, 'all'], '--quick --only idle,followers', {
    about: ['packages/runtime/src/{client-limits,shared-port}', 'test/faults/stress/{main,idle}'],
  }),
  stress('stress-fuzz', [120, 'all'], '--quick --only idle-kafka,fuzz,fuzz-open', {
    about: [
      'packages/runtime/src/{grpc-frame,grpc-reader,shared-port}',
      'packages/{kafka-protocol/src/,kafka-server/src/connection}',
      'test/faults/stress/{main,fuzz,kafka-,idle-kafka}',
    ],
  }),
  stress('slow-readers', [445, 1], '--slow-readers --quick --shapes ordinary --routes leader', {
    about: [
      'packages/services/src/core/{memory-pool,fetch}',
      'packages/replicas/src/reading/read-cache',
      'test/faults/stress/slow-readers',
    ],
    whyLong: 'Each of ten kinds of reader gets a new cluster, so that peaks of memory are its own.',
  }),
];
