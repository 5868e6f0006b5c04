/**
 * The plan of a randomized ("swarm") run, as plain data. It stays valid if any entry of `topics`,
 * `workloads`, `steps` or `settings` is removed, so a failing plan can be reduced.
 */
import type { MirrorPhase } from '@relevo/controller/parts/mirrors';
import type { ClientLoadPlan, SimulatedTopicPlan } from '../workloads/topic-plan.ts';
import type { SimulatedDnsChurnSettings } from '../world/simulated-dns.ts';
import type { NetworkLinkProfile } from '../world/simulated-connection.ts';
import type { DiskLatency } from '../world/simulated-disk.ts';

export const PROCESS_FAULTS = [
  'kill',
  'powerCut',
  'silentPowerCut',
  'powerCutAll',
  'pause',
  'slowCpu',
  'clockJump',
  'clientFault',
] as const;
export const NETWORK_FAULTS = [
  'isolate',
  'oneWay',
  'partition',
  'permanentOneWay',
  'clog',
  'packetLoss',
  'brokenConnections',
] as const;
export const DISK_FAULTS = ['slowDisk', 'hungDisk', 'fullDisk'] as const;
export const OBJECT_STORE_FAULTS = ['storeOutage', 'flakyStore', 'garbledReads'] as const;
/** The faults that destroy data. A run limits them to so few nodes that an intact copy always remains. */
export const DISK_DAMAGE_FAULTS = [
  'bitFlip',
  'zeroedSector',
  'lostTail',
  'vanishedFile',
  'misdirectedWrite',
  'vanishedDirectory',
  'wipedDisk',
  'olderDisk',
  'failingSync',
  'failingReads',
  'failingWrites',
] as const;
export const SWARM_ADMIN_STEPS = [
  'create',
  'delete',
  'recreate',
  'grow',
  'alter',
  'deleteRecords',
  'electLeaders',
  'addBroker',
  'removeBroker',
  'rollingRestart',
  'rollingUpgrade',
] as const;
/** The admin operations that change the quorum's voters. */
export const VOTER_CHANGES = ['addVoter', 'removeVoter'] as const;
/** The admin operations that reassign partitions. */
export const PARTITION_MOVE_STEPS = [
  'move',
  'redirectMove',
  'cancelMove',
  'emptyBroker',
  'changeFactor',
] as const;
export const BALANCER_STEPS = ['rebalance', 'decommission', 'decommissionDead'] as const;
/** Only plans with `rackDistanceMs` have these steps. */
export const RACK_FAULT_STEPS = ['cutRack', 'loseRack', 'alterRackSettings'] as const;
/** The moments that a fault can wait for. */
export const SWARM_FAULT_TRIGGERS = [
  'truncation',
  'snapshot',
  'snapshotInstall',
  'swap',
  'segmentRoll',
  'handBack',
  'registration',
  'election',
  'controllerElection',
  'isrGrown',
  'voterChange',
  'coordinatorWrite',
  'logDeletion',
  'upload',
  'pointUpload',
  'collection',
] as const;
export const SWARM_WORKLOAD_NAMES = [
  'sdk',
  'kafka',
  'plain',
  'probes',
  'outsider',
  'compaction',
  'groups',
  'transactions',
  'queues',
  'receipts',
  'lossy',
  'security',
  'mqtt',
  'http',
  'undo',
  'archive',
  'quiet',
] as const;

export type ProcessFault = (typeof PROCESS_FAULTS)[number];
export type NetworkFault = (typeof NETWORK_FAULTS)[number] | 'stalledMetadata';
export type DiskFault =
  | (typeof DISK_FAULTS)[number]
  | (typeof DISK_DAMAGE_FAULTS)[number]
  | 'damagedRestart'
  | 'quietDamage'
  | 'failingOpens';
export type ObjectStoreFault = (typeof OBJECT_STORE_FAULTS)[number];
export type SwarmAdminStepKind = (typeof SWARM_ADMIN_STEPS)[number];
export type VoterChangeStepKind = (typeof VOTER_CHANGES)[number];
export type PartitionMoveStepKind = (typeof PARTITION_MOVE_STEPS)[number];
export type BalancerStepKind = (typeof BALANCER_STEPS)[number];
export type RackFaultStepKind = (typeof RACK_FAULT_STEPS)[number];
export type SwarmStepKind =
  | RackFaultStepKind
  | ProcessFault
  | NetworkFault
  | DiskFault
  | ObjectStoreFault
  | SwarmAdminStepKind
  | VoterChangeStepKind
  | PartitionMoveStepKind
  | BalancerStepKind
  | 'uncleanElection';
export type SwarmFaultTrigger = (typeof SWARM_FAULT_TRIGGERS)[number];
export type WorkloadName = (typeof SWARM_WORKLOAD_NAMES)[number];

/** A fault or an admin operation. Steps may overlap. */
export interface SwarmStep {
  readonly kind: SwarmStepKind;
  /** When the step begins, counted from the start of the workloads. */
  readonly atMs: number;
  readonly lastsMs: number;
  /** The node to hit: an id modulo the node count, a random partition's leader, or the active controller. */
  readonly node: number | 'leader' | 'controller';
  /** An event, such as an election, that the fault waits for from `atMs` on. It then hits the node concerned. */
  readonly trigger?: SwarmFaultTrigger;
  /** The seed for the random choices within this fault or operation. */
  readonly seed: number;
  /** In runs with two mirrored clusters: the switchover or failover that the fault disturbs, and when and where. */
  readonly during?: {
    readonly round: number;
    readonly phase: FailoverRoundPhase;
    readonly place: 'old site' | 'new site' | 'link';
  };
}

/** The phases of a standby cluster's takeover: normal load, the handover, and the old cluster rejoining as a mirror. */
export type FailoverRoundPhase = 'load' | 'handover' | 'rejoin' | MirrorPhase;

/** One takeover by the standby cluster. A `switch` is planned, and a `drill` is a trial failover that is undone. */
export interface FailoverRound {
  readonly kind: 'switch' | 'failover' | 'drill';
  readonly loadMs: number;
  /** The fault that hits the active cluster before the failover. */
  readonly disaster: 'none' | 'cut off' | 'power cut';
  /** Whether half of `delete.retention.ms` passes before the old cluster becomes a mirror of the new one. */
  readonly isLate: boolean;
}

/** A power cut of a whole cluster, the mirror's source or its copy, while an operator's mirror command runs. */
export interface SitePowerCutPlan {
  readonly round: number;
  readonly command: 'create' | 'switch' | 'failover' | 'rejoin';
  readonly site: 'source' | 'copy';
  /** The power cut comes `atMs` after a mirrored topic enters this phase. Default: after the command starts. */
  readonly phase?: MirrorPhase | undefined;
  readonly atMs: number;
}

export const SITE_APPLICATION_NAMES = [
  'schemas',
  'transactions',
  'table',
  'pipeline',
  'group',
  'queue',
  'residents',
] as const;
export type SiteApplicationName = (typeof SITE_APPLICATION_NAMES)[number];

export interface TwoSiteFailoverPlan {
  /** The one-way network delay between the two clusters. */
  readonly distanceMs: number;
  readonly applications: readonly SiteApplicationName[];
  readonly rounds: readonly FailoverRound[];
  readonly losses: readonly SitePowerCutPlan[];
}

/** The first `brokers` nodes are brokers, and the last `voters` nodes are controllers at the start. */
export interface ClusterLayout {
  readonly nodes: number;
  readonly brokers: number;
  readonly voters: number;
}

export interface SwarmPlan extends ClusterLayout {
  /** The workloads run at least this long, and until all steps have ended. */
  readonly durationMs: number;
  readonly network: NetworkLinkProfile;
  readonly diskLatency: DiskLatency;
  readonly clockDrift: number;
  /** How far a clock fault moves a node's wall clock. */
  readonly clockJumpMs: number;
  readonly snapshotEntries: number;
  /** The broker settings that all nodes get. */
  readonly settings: Readonly<Record<string, string>>;
  /** What the workloads `sdk` and `kafka` write to `topics`. */
  readonly load: ClientLoadPlan;
  readonly topics: readonly SimulatedTopicPlan[];
  /** The workloads to run. A plan has at most one of `transactions`, `queues` and `mqtt`, unless it has `http`. */
  readonly workloads: readonly WorkloadName[];
  readonly steps: readonly SwarmStep[];
  /** How many nodes the faults may damage. Default: 1. */
  readonly damagedMax?: number;
  /** Whether the final checks also cover damaged disks, and require a clean shutdown of all nodes. */
  readonly isInspected?: boolean;
  /** Whether faults begin only after new logs have moved from the shared journal to their own files. Default: false. */
  readonly isSettled?: boolean;
  /** For upgrade runs: the index of the saved data set of an earlier release that the nodes start on. */
  readonly recording?: number;
  /** The nodes are in `SIMULATED_RACK_NAMES`, with this delay each way between two racks. Default: there are no racks. */
  readonly rackDistanceMs?: number;
  /** Whether the timeouts of nodes and workloads grow with `rackDistanceMs`. Default: false. */
  readonly isDistant?: boolean;
  /** How the addresses of the nodes change at restarts. Default: they stay. */
  readonly addresses?: SimulatedDnsChurnSettings;
  /** There are two clusters of this layout, and one mirrors the other. Default: there is one. */
  readonly sites?: TwoSiteFailoverPlan;
}

export const SIMULATED_RACK_NAMES: readonly string[] = ['rack-0', 'rack-1', 'rack-2'];
export const simulatedRackOfNode = (id: number): string =>
  `rack-${id % SIMULATED_RACK_NAMES.length}`;
/** The lowest `min.insync.racks` that any topic has in a run with racks. */
export const LOWEST_MIN_INSYNC_RACKS = 2;

/** The cluster layouts that plans are drawn from, smallest first. */
export const CLUSTER_LAYOUTS: readonly ClusterLayout[] = [
  { nodes: 3, brokers: 3, voters: 3 },
  { nodes: 5, brokers: 3, voters: 3 },
  { nodes: 5, brokers: 5, voters: 3 },
  { nodes: 5, brokers: 5, voters: 5 },
  { nodes: 7, brokers: 4, voters: 3 },
  { nodes: 7, brokers: 5, voters: 5 },
  { nodes: 7, brokers: 7, voters: 7 },
];

/** A cluster with five voters, which keeps its quorum when two nodes are damaged. */
export const FIVE_NODE_LAYOUT: ClusterLayout = { nodes: 5, brokers: 5, voters: 5 };
/** The layout for upgrade runs, in which nodes 1 to 3 get the recorded data directories. */
export const OLD_RELEASE_CLUSTER_LAYOUT: ClusterLayout = { nodes: 4, brokers: 4, voters: 3 };

export const isDataDamageStep = (kind: SwarmStepKind): boolean =>
  kind === 'damagedRestart' ||
  kind === 'quietDamage' ||
  kind === 'loseRack' ||
  kind === 'decommissionDead' ||
  DISK_DAMAGE_FAULTS.some((each) => each === kind);

export const isDecommissionStep = (kind: SwarmStepKind): boolean =>
  kind === 'decommission' || kind === 'decommissionDead';

export const isVoterChangeStep = (kind: SwarmStepKind): boolean =>
  VOTER_CHANGES.some((each) => each === kind);

export const swarmStepCategory = (kind: SwarmStepKind): 'admin' | 'fault' =>
  [
    ...SWARM_ADMIN_STEPS,
    ...VOTER_CHANGES,
    ...PARTITION_MOVE_STEPS,
    ...BALANCER_STEPS,
    'alterRackSettings',
  ].some((each) => each === kind)
    ? 'admin'
    : 'fault';

/** The same plan on fewer nodes, smallest first. */
export const plansWithFewerNodes = (plan: SwarmPlan): SwarmPlan[] =>
  CLUSTER_LAYOUTS.filter(
    ({ nodes }) =>
      nodes < plan.nodes && plan.recording === undefined && plan.damagedMax === undefined,
  ).map((layout) => ({ ...plan, ...layout }));

export const describeClusterLayout = ({ nodes, brokers, voters }: ClusterLayout): string =>
  `${nodes} nodes (${brokers} brokers, ${voters} voters)`;

export const describeSwarmPlan = (plan: SwarmPlan): string[] => [
  `${describeClusterLayout(plan)}, ${plan.durationMs} ms, workloads: ${plan.workloads.join(', ') || 'none'}`,
  ...plan.topics.map((topic) => `topic ${JSON.stringify(topic)}`),
  ...(plan.addresses ? [`addresses ${JSON.stringify(plan.addresses)}`] : []),
  ...(plan.sites ? [`sites ${JSON.stringify(plan.sites)}`] : []),
  ...plan.steps.map(({ kind, atMs, lastsMs, node, trigger, during }) => {
    const phase = during ? `round ${during.round}, ${during.phase}, ${during.place}, ` : '';
    const where = trigger === undefined ? `node: ${node}` : `at the next ${trigger}`;
    return `${phase}at ${atMs} ms: ${kind}${swarmStepCategory(kind) === 'admin' ? '' : ` for ${lastsMs} ms, ${where}`}`;
  }),
];
