/**
 * Beyond the hour, the jobs that guard data. All are about the log, replicas, Raft and the
 * controller, so `about` has only their further paths.
 */
import type { Job } from '../job.ts';
import { BROKERS, RECORDINGS, chaos, containers, disks, tests } from './rows.ts';

const guardsData = true;

const STORED_FORMATS = [
  'test/upgrade/',
  'packages/coordination/src/',
  'packages/node/src/metadata/record-codec',
  'packages/server/src/data-directory',
];
const ARCHIVE = ['packages/{archive/src,node/src/archive,runtime/src/stores,cli/src/backup}/'];
const MOVES = ['packages/cli/src/moves/', 'packages/node/src/controller/{admin-moves,balancer}'];
const TRANSPORT = ['packages/runtime/src/grpc-', 'packages/node/src/peers/'];

const POINTS = '--records 6000 --faults 10 --points 3';
const SCALE = '--scale --mib 64 --partitions 12 --rate 60 --client';

/** The heavy ones stand first, because light ones would overtake them until the time is up. */
export const DATA: readonly Job[] = [
  // A restore point needs an answer from every broker within half a second.
  chaos('archive', [110, 'all'], `--archive ${POINTS}`, {
    guardsData,
    about: [...ARCHIVE, 'test/faults/chaos/archive'],
    needs: ['micromamba'],
  }),
  tests('long-archive', [810, 0.5], 'long test/cluster/{archive/s3,backup/}', {
    whyLong: 'Each command is killed at each of its steps, and a copy must outlast real waits.',
    guardsData,
    about: [...ARCHIVE, 'packages/cli/src/commands/backup'],
    needs: ['micromamba'],
  }),

  chaos('scale', [340, 1.5], `${SCALE} sdk`, {
    guardsData,
    about: [...MOVES, 'test/faults/chaos/{scale,move-kills}'],
    whyLong: 'It replaces all three brokers twice, without and with kills.',
  }),
  tests('long-membership', [170, 0.6], 'long test/cluster/membership/', {
    guardsData,
    about: [
      ...MOVES,
      'packages/node/src/{controller/voter-changes,lifecycle/decommission-marker}',
      'packages/raft/src/relocations',
    ],
  }),

  chaos('mirror', [475, 1.3], '--mirror', {
    guardsData,
    about: ['packages/{mirrors/src,server/src/mirrors}/', 'test/faults/chaos/{mirror,shop}'],
    needs: ['java'],
    whyLong: 'It is one move between two clusters, and each step builds on the last.',
  }),

  // Its bars are failover times, and a controller that other jobs starve waits longer on purpose.
  containers(
    'network',
    [170, 'all'],
    [
      'cut-off-leader,cut-off-follower,cut-off-controller',
      'leader-hears-nobody,leader-is-not-heard',
      'lossy-leader,narrow-leader,slow-leader',
    ],
    { guardsData, about: TRANSPORT, needs: ['go'] },
  ),
  tests('long-outages', [180, 0.4], 'long test/cluster/outages/{ailing,no-quorum,outage,waiting}', {
    guardsData,
    about: [...TRANSPORT, 'packages/{node/src/lifecycle,client-connection/src}/'],
  }),
  tests('long-slow-links', [180, 0.3], 'long test/cluster/outages/{narrow-link,slow}', {
    guardsData,
    about: TRANSPORT,
  }),

  tests('long-clocks', [300, 0.5], 'long test/cluster/clocks/', {
    guardsData,
    about: [
      'packages/base/src/{time-ports,expiry-clock,future-dates}',
      'packages/node/src/{time/,archive/,metadata/retention-clock}',
      '{packages/runtime/src/clock,test/cluster/clocks/}',
    ],
    needs: ['cc'],
  }),
  tests('long-host', [240, 0.6], 'long test/cluster/host/', {
    guardsData,
    about: [
      'packages/runtime/src/{logger,disk,directory-lock,descriptor-budget,heap-limit,memory}',
      'packages/{server/src/main,server/src/machine-setup,cli/src/commands/broker}',
      'test/cluster/host/',
    ],
    needs: ['history', 'python'],
  }),
  tests('long-stored-data', [300, 0.8], 'long test/cluster/upgrades/upgrade.', {
    guardsData,
    about: STORED_FORMATS,
    covers: [...BROKERS, ...RECORDINGS],
  }),
  tests('long-older-releases', [230, 0.7], 'long test/cluster/{upgrades/older,archive/upgrade}', {
    guardsData,
    about: [...STORED_FORMATS, 'proto/'],
    needs: ['history'],
  }),
  tests('long-survival', [290, 0.8], 'long test/cluster/survival/', {
    guardsData,
    about: ['test/cluster/survival/', 'packages/{coordination,mirrors}/src/', ...ARCHIVE],
    needs: ['postgresql', 'history'],
  }),
  tests('long-commands', [260, 0.5], 'long packages/cli/', {
    guardsData,
    about: ['packages/cli/src/{local-cluster/,commands/start,commands/log}', ...MOVES],
  }),
  disks('disks-degraded', [90, 0.6], '--only degraded-power-cuts --cuts 4', {
    guardsData,
    about: ['test/faults/disks/', 'packages/runtime/src/disk'],
  }),
];

/** These test one store or one client on paths that the jobs above guard already. */
export const DATA_VARIANTS: readonly Job[] = [
  tests('long-azure', [60, 1], 'long test/cluster/archive/azure', {
    about: ['packages/runtime/src/stores/', 'test/lib/servers/azurite'],
  }),
  chaos('archive-azure', [130, 'all'], `--archive --store azurite ${POINTS}`, {
    about: ['packages/runtime/src/stores/', 'test/lib/servers/azurite'],
  }),
  disks('disks-tiered', [810, 0.6], '--only tiered', {
    about: ['packages/{archive/src,replicas/src/archive}/', 'test/faults/disks/tiered'],
    needs: ['java', 'kcat'],
    whyLong: 'The topic must outgrow the disks tenfold: 5 GiB, which three clients read.',
  }),
  chaos('scale-java', [95, 1.5], `${SCALE} java --only calm`, {
    about: ['packages/kafka-server/src/{partition-view,retried-codes}', 'test/faults/chaos/scale'],
    needs: ['java'],
  }),
];
