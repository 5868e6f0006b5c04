/** A profile lists the faults, workloads and cluster layouts from which a seed's random plan is chosen. */
import {
  DISK_DAMAGE_FAULTS,
  DISK_FAULTS,
  CLUSTER_LAYOUTS,
  NETWORK_FAULTS,
  SWARM_ADMIN_STEPS,
  PROCESS_FAULTS,
  RACK_FAULT_STEPS,
} from './swarm-plan.ts';
import type { ClusterLayout, SwarmStepKind, WorkloadName } from './swarm-plan.ts';

export type SwarmProfileName =
  | 'mixed'
  | 'replication'
  | 'quorum'
  | 'voters'
  | 'moves'
  | 'disks'
  | 'descriptors'
  | 'tails'
  | 'minority'
  | 'power-cuts'
  | 'admin'
  | 'upgrades'
  | 'compaction'
  | 'groups'
  | 'transactions'
  | 'queues'
  | 'services'
  | 'receipts'
  | 'lossy'
  | 'security'
  | 'mqtt'
  | 'undo'
  | 'archive'
  | 'zones'
  | 'regions'
  | 'sites'
  | 'hostile'
  | 'quiet'
  | 'addresses'
  | 'idle';

export interface SwarmProfile {
  readonly description: string;
  /** The kinds of faults and operations that this profile allows. Each seed enables a few of them. */
  readonly kinds: readonly SwarmStepKind[];
  /** The chance that a run has each workload. `http` brings `transactions` and `queues` with it. */
  readonly workloads: Readonly<Partial<Record<WorkloadName, number>>>;
  /** The chance that voters are added or removed in a run. Default: 0. */
  readonly voterChanges?: number;
  /** The chance that replicas are moved in a run. Default: 0. */
  readonly moves?: number;
  /** The chance that a run's faults wait until new logs have moved from the journal to their own files. Default: 0. */
  readonly settled?: number;
  /** Whether the nodes start on an earlier release's data directories, and get upgraded. Default: false. */
  readonly isUpgrade?: boolean;
  /** Whether two of five nodes may be damaged, instead of one. All topics then have five replicas. Default: false. */
  readonly damagesTwo?: boolean;
  /** Whether the nodes are in three racks. Default: false. */
  readonly hasRacks?: boolean;
  /** Whether the round trip between racks takes 400 ms, the longest that Relevo supports. Default: false. */
  readonly isDistant?: boolean;
  /** Whether there are two clusters, which take over from each other. Default: false. */
  readonly hasSites?: boolean;
  /** Whether nodes return from a restart at other IP addresses. Default: false. */
  readonly changesAddresses?: boolean;
  /** Whether the final checks also cover damaged disks, and require a clean shutdown of all nodes. Default: false. */
  readonly isInspected?: boolean;
  /** The cluster layouts to pick from. Default: all, with the smallest picked most often. */
  readonly layouts?: readonly ClusterLayout[];
  /** How long the workloads run. Default: a few seconds. */
  readonly durationMs?: number;
}

const OUTAGES = [...PROCESS_FAULTS, ...NETWORK_FAULTS];
const ALL = [...OUTAGES, ...DISK_FAULTS, ...DISK_DAMAGE_FAULTS, ...SWARM_ADMIN_STEPS];
const TOPIC_CHANGES = ['create', 'delete', 'grow', 'alter'] as const;
const RECORDS = { sdk: 1, kafka: 0.3, plain: 0.15, probes: 0.5 };

const ZONES: SwarmProfile = {
  description: 'three distant racks, of which one is cut off or loses its disks',
  kinds: [
    ...OUTAGES,
    ...DISK_FAULTS,
    ...RACK_FAULT_STEPS,
    'create',
    'grow',
    'electLeaders',
    'deleteRecords',
  ],
  workloads: {
    ...RECORDS,
    kafka: 0.5,
    groups: 0.1,
    transactions: 0.2,
    compaction: 0.1,
    archive: 0.1,
  },
  moves: 0.25,
  hasRacks: true,
  // Three voters, so that each of the three racks has one.
  layouts: [4, 5, 6].map((nodes) => ({ nodes, brokers: nodes, voters: 3 })),
};

export const SWARM_PROFILES: Readonly<Record<SwarmProfileName, SwarmProfile>> = {
  mixed: {
    description: 'all faults, admin operations and workloads',
    kinds: ALL,
    workloads: {
      ...RECORDS,
      outsider: 0.05,
      compaction: 0.1,
      groups: 0.12,
      transactions: 0.1,
      queues: 0.1,
      receipts: 0.1,
      lossy: 0.2,
      mqtt: 0.08,
      http: 0.05,
      undo: 0.05,
      archive: 0.05,
    },
    settled: 0.2,
    voterChanges: 0.05,
    moves: 0.25,
  },
  replication: {
    description: 'records, while processes and the network fail',
    kinds: [...OUTAGES, 'slowDisk', 'hungDisk'],
    workloads: RECORDS,
  },
  quorum: {
    description: 'changes of the metadata, while voters fail and are replaced',
    kinds: [...OUTAGES, 'wipedDisk', 'olderDisk', 'slowDisk', 'create', 'recreate', 'alter'],
    workloads: { sdk: 0.3, outsider: 0.2 },
  },
  voters: {
    description: 'voters are added and removed, under all faults',
    kinds: ALL,
    workloads: { sdk: 0.5, probes: 0.5 },
    voterChanges: 1,
  },
  moves: {
    description: 'replicas move and brokers leave, under all faults and workloads',
    kinds: ALL,
    workloads: {
      ...RECORDS,
      compaction: 0.15,
      groups: 0.2,
      transactions: 0.2,
      queues: 0.2,
      receipts: 0.1,
      lossy: 0.15,
    },
    moves: 1,
  },
  disks: {
    description: 'records on slow, full, failing and damaged disks',
    kinds: [...DISK_FAULTS, ...DISK_DAMAGE_FAULTS, 'powerCut', 'powerCutAll'],
    workloads: RECORDS,
  },
  descriptors: {
    description: 'records, services and admin operations, while opens fail with EMFILE',
    kinds: [
      ...Array.from({ length: 12 }, () => 'failingOpens' as const),
      ...TOPIC_CHANGES,
      'recreate',
      'deleteRecords',
      'kill',
      'powerCut',
      'isolate',
    ],
    workloads: { ...RECORDS, compaction: 0.2, groups: 0.1, transactions: 0.1, queues: 0.1 },
    settled: 0.5,
    moves: 0.2,
    layouts: CLUSTER_LAYOUTS.slice(0, 2),
  },
  tails: {
    description: 'all faults, while the latest records are only in memory and in the journal',
    kinds: [...ALL, ...DISK_FAULTS, 'kill', 'kill', 'powerCut', 'powerCutAll', 'fullDisk'],
    workloads: { ...RECORDS, compaction: 0.05, transactions: 0.04, receipts: 0.1, lossy: 0.2 },
    settled: 1,
    moves: 0.1,
    layouts: CLUSTER_LAYOUTS.slice(0, 1),
  },
  minority: {
    description: 'records with five replicas, while two nodes are damaged',
    kinds: [
      ...DISK_DAMAGE_FAULTS,
      'damagedRestart',
      'kill',
      'powerCut',
      'powerCutAll',
      'isolate',
      'slowDisk',
    ],
    workloads: RECORDS,
    damagesTwo: true,
  },
  'power-cuts': {
    description: 'records, while the whole cluster loses power',
    kinds: ['powerCutAll'],
    workloads: RECORDS,
  },
  admin: {
    description: 'admin operations, while nodes fail',
    kinds: [...SWARM_ADMIN_STEPS, 'powerCut', 'pause', 'isolate'],
    workloads: RECORDS,
  },
  upgrades: {
    description:
      'a rolling upgrade from the data directories of an earlier version, while nodes fail',
    // No fault may destroy data, because one topic in the old data directories has a single
    // replica.
    kinds: [...OUTAGES, ...DISK_FAULTS, ...SWARM_ADMIN_STEPS],
    workloads: RECORDS,
    isUpgrade: true,
  },
  compaction: {
    description: 'a compacted topic under all faults',
    kinds: ALL,
    workloads: { compaction: 1 },
  },
  groups: {
    description: 'a consumer group under all faults',
    kinds: ALL,
    workloads: { groups: 1 },
  },
  transactions: {
    description: 'transactions under all faults',
    kinds: ALL,
    workloads: { transactions: 1 },
  },
  queues: { description: 'a queue under all faults', kinds: ALL, workloads: { queues: 1 } },
  services: {
    description:
      'transactions, a queue, and the leases and idempotency keys of HTTP, under all faults',
    kinds: ALL,
    workloads: { http: 1 },
    moves: 0.25,
  },
  receipts: {
    description: 'receipts under all faults',
    kinds: ALL,
    workloads: { receipts: 1, compaction: 0.5 },
  },
  lossy: {
    description: 'acks=1 and unclean elections on one topic, and acks=all on the others',
    kinds: [...OUTAGES, ...DISK_FAULTS, 'electLeaders', 'rollingRestart'],
    workloads: { lossy: 1, sdk: 0.5, probes: 0.5 },
  },
  security: {
    description: 'users, passwords, rights and roles change, while nodes fail',
    kinds: [
      ...OUTAGES,
      ...DISK_FAULTS,
      'wipedDisk',
      'olderDisk',
      'rollingRestart',
      ...Array<SwarmStepKind>(4).fill('stalledMetadata'),
    ],
    workloads: { security: 1, sdk: 0.2 },
    layouts: CLUSTER_LAYOUTS.slice(0, 3),
  },
  mqtt: {
    description: 'MQTT devices under all faults',
    kinds: [...ALL, ...OUTAGES],
    workloads: { mqtt: 1 },
    moves: 0.15,
  },
  undo: {
    description: 'topics are deleted, restored and purged, under all faults',
    kinds: ALL,
    workloads: { undo: 1, transactions: 0.15, queues: 0.15, mqtt: 0.15 },
    moves: 0.25,
  },
  archive: {
    description:
      'tiered topics, restore points and restores, under all faults and those of the store',
    kinds: [...ALL, 'deleteRecords', 'alter'],
    workloads: {
      ...RECORDS,
      archive: 1,
      compaction: 0.15,
      groups: 0.1,
      transactions: 0.3,
      queues: 0.12,
      receipts: 0.1,
      lossy: 0.25,
      mqtt: 0.1,
      undo: 0.1,
    },
    moves: 0.25,
    layouts: [
      ...CLUSTER_LAYOUTS.slice(0, 1),
      ...CLUSTER_LAYOUTS.slice(0, 1),
      ...CLUSTER_LAYOUTS.slice(0, 3),
    ],
  },
  zones: ZONES,
  regions: {
    ...ZONES,
    description: 'the same at the longest supported round trip, 400 ms',
    isDistant: true,
    // The run is long, because noticing a fault takes several slow round trips.
    durationMs: 10_000,
  },
  sites: {
    description:
      'two clusters with a mirror: switches, failovers and rejoins, under faults at both',
    kinds: [
      // Leave out clock jumps, because the checks compare wall-clock times from different hosts.
      ...OUTAGES.filter((kind) => kind !== 'clockJump' && kind !== 'permanentOneWay'),
      'slowDisk',
      'hungDisk',
      'wipedDisk',
    ],
    workloads: { archive: 0.25, probes: 0.1 },
    hasSites: true,
    layouts: CLUSTER_LAYOUTS.slice(0, 1),
  },
  hostile: {
    description: 'records of all kinds of clients, while a disk is damaged and topics change',
    kinds: [
      ...PROCESS_FAULTS,
      'isolate',
      'oneWay',
      ...DISK_FAULTS,
      ...DISK_DAMAGE_FAULTS,
      ...TOPIC_CHANGES,
      'addBroker',
    ],
    workloads: { sdk: 1, plain: 1, kafka: 0.3, outsider: 0.15 },
    isInspected: true,
  },
  quiet: {
    description: 'partitions fall quiet, are damaged while their files are closed, and wake',
    kinds: [...OUTAGES, ...DISK_FAULTS, 'failingReads', 'electLeaders', 'rollingRestart'],
    workloads: { quiet: 1, probes: 0.1, archive: 0.03 },
    moves: 0.1,
    layouts: CLUSTER_LAYOUTS.slice(0, 1),
  },
  addresses: {
    description:
      "nodes return at new addresses or at each other's, also with an empty disk, while DNS is stale",
    kinds: [
      ...OUTAGES,
      'kill',
      'silentPowerCut',
      'wipedDisk',
      'wipedDisk',
      'rollingRestart',
      'electLeaders',
      'create',
    ],
    workloads: {
      ...RECORDS,
      kafka: 0.15,
      probes: 0.2,
      groups: 0.05,
      transactions: 0.03,
      queues: 0.03,
    },
    changesAddresses: true,
    layouts: [
      ...CLUSTER_LAYOUTS.slice(0, 1),
      ...CLUSTER_LAYOUTS.slice(0, 1),
      ...CLUSTER_LAYOUTS.slice(0, 3),
    ],
  },
  idle: {
    description: 'five minutes without load or faults',
    kinds: [],
    workloads: {},
    durationMs: 300_000,
  },
};

const isProfile = (name: string): name is SwarmProfileName => Object.hasOwn(SWARM_PROFILES, name);

/** Throws if there is no such profile. */
export function swarmProfileNamed(name = 'mixed'): SwarmProfileName {
  if (isProfile(name)) return name;
  throw new Error(`unknown profile ${name}; use one of: ${Object.keys(SWARM_PROFILES).join(', ')}`);
}
