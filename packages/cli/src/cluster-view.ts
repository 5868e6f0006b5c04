/** Shows a cluster as tables, for `cluster status` and `start`. */
import { escapeControlCharacters } from '@relevo/base/printable';
import { VERSION } from '@relevo/base/version';
import type { DescribedCluster } from '@relevo/client';
import type { NodeDescription } from '@relevo/rpc/gen/client/metadata';
import { moveActivityLines, type ReplicaMoveActivity } from './moves/activity.ts';
import { formatTable } from './cli-output.ts';
import type { TerminalStyle } from './style.ts';
import { bytesText, durationText, formatCountWithNoun } from './units.ts';

/** Each reachable broker's description of itself, such as its version and disk space, by broker id. */
export type NodeDescriptions = ReadonlyMap<number, NodeDescription>;

/** Formats the table of brokers for `cluster status`, with each one's state and its leader and replica counts. */
const brokersTable = (
  cluster: DescribedCluster,
  nodes: NodeDescriptions,
  leaving: readonly number[],
  style: TerminalStyle,
): string =>
  formatTable(
    [
      'broker',
      'address',
      'rack',
      'state',
      'leads',
      'preferred',
      'replicas',
      'in sync',
      'epoch',
      'disk free',
      'version',
    ],
    cluster.brokers
      .toSorted((a, b) => a.id - b.id)
      .map((broker) => [
        broker.id,
        broker.address,
        broker.rack === '' ? '-' : broker.rack,
        brokerState(broker, cluster.controllerId >= 0 || nodes.has(broker.id), style) +
          (broker.degradation === '' ? '' : style.yellow(', degraded')) +
          (leaving.includes(broker.id) ? style.yellow(', leaving') : ''),
        broker.leaders,
        broker.preferredLeaders,
        broker.replicas,
        broker.inSync,
        broker.brokerEpoch,
        diskText(nodes.get(broker.id)?.disk, style),
        nodes.get(broker.id)?.version,
      ]),
    style,
  );

function diskText(disk: NodeDescription['disk'], style: TerminalStyle): string | undefined {
  if (disk === undefined) return undefined;
  const free = bytesText(disk.freeBytes);
  return disk.shortage === '' ? free : style.red(`${free}, full`);
}

type BrokerFacts = DescribedCluster['brokers'][number];

/** Formats a broker's state for the table: "serving", "fenced", "stopping" or "no answer". */
const brokerState = (
  { fenced, shuttingDown }: BrokerFacts,
  answers: boolean,
  style: TerminalStyle,
): string => {
  if (!answers) return style.red('no answer');
  if (shuttingDown) return style.yellow('stopping');
  return fenced ? style.red('fenced') : style.green('serving');
};

export const degradedBrokerLines = ({ brokers }: DescribedCluster): string[] =>
  brokers
    .filter(({ degradation }) => degradation !== '')
    .map(({ id, degradation }) => `broker ${id} is degraded: ${degradation}`);

/** Returns the table of the controllers, with the role and the log position of each. */
const quorumTable = (cluster: DescribedCluster, style: TerminalStyle): string =>
  formatTable(
    ['controller', 'address', 'role', 'log index', 'behind', 'last heard from'],
    [...cluster.voters.toSorted((a, b) => a.id - b.id), ...cluster.observers].map((voter) => {
      // Roles and log positions come from the active controller, so they are unknown if there is
      // none.
      if (cluster.controllerId < 0) return [voter.id, voter.address, '-', '-', '-', '-'];
      const leads = voter.id === cluster.controllerId;
      const role = cluster.voters.includes(voter) ? 'follower' : 'observer';
      return [
        voter.id,
        voter.address,
        leads ? 'leader' : role,
        voter.matchIndex,
        Math.max(0, cluster.committedIndex - voter.matchIndex),
        leads ? '-' : heardOf(voter.silentForMs),
      ];
    }),
    style,
  );

const heardOf = (silentForMs: number): string =>
  silentForMs < 0 ? 'never' : `${durationText(silentForMs)} ago`;

/** Summary of the partitions' health, in one line. */
export function partitionHealthLine(cluster: DescribedCluster): string {
  const problems = (
    [
      ['without a leader', cluster.offline],
      [underMinIsrText(cluster), cluster.underMinIsr],
      ['under-replicated', cluster.underReplicated],
      ['not led by the preferred leader', cluster.notPreferred],
    ] as const
  )
    .filter(([, number]) => number > 0)
    .map(([what, number]) => `${number} ${what}`);
  if (cluster.offlineReplicas > 0) {
    problems.push(`${formatCountWithNoun(cluster.offlineReplicas, 'replica')} offline`);
  }
  const health =
    problems.length === 0 ? 'all in sync, led by preferred leaders' : problems.join(', ');
  const { topics, partitions } = cluster;
  if (topics === 0) return 'no topics yet';
  return `${formatCountWithNoun(topics, 'topic')}, ${formatCountWithNoun(partitions, 'partition')}: ${health}`;
}

/** One line per partition that has no leader or an offline replica, with the reason. */
function offlineLines({ ailing }: DescribedCluster): string[] {
  return ailing.map(({ topic, partition, offline, why }) => {
    const name = `${topic}-${partition}`;
    if (why !== '') return `${name} has no leader: ${why}`;
    const who = `broker ${offline.join(', ')}`;
    return `${name}: the replica on ${who} is offline; a damaged log is copied again from the leader automatically, otherwise see the log of ${who}`;
  });
}

/** Returns one line of text for each replica that is still online although its log is corrupt. */
export const corruptReplicaLines = (nodes: NodeDescriptions): string[] =>
  [...nodes].flatMap(([id, { damagedReplicas }]) =>
    damagedReplicas.map((replica) => `broker ${id} has a damaged replica of ${replica}`),
  );

/** One line per broker whose disk is full. */
export const fullDiskLines = (nodes: NodeDescriptions): string[] =>
  [...nodes].flatMap(([id, { disk }]) =>
    disk === undefined || disk.shortage === ''
      ? []
      : `broker ${id} refuses records: ${escapeControlCharacters(disk.shortage)}`,
  );

const repairLines = (nodes: NodeDescriptions): string[] =>
  [...nodes]
    .filter(([, node]) => node.repairedSegments > 0)
    .map(
      ([id, node]) =>
        `broker ${id} has repaired ${formatCountWithNoun(node.repairedSegments, 'damaged segment')} since its start: check its disk`,
    );

/** One line per feature whose latest level is not in use yet. */
const upgradeLines = ({ features }: DescribedCluster): string[] =>
  features
    .filter(({ level, supported }) => level < supported)
    .map(
      ({ name, level, supported, waitingFor }) =>
        `${name} is ${level}; ${supported} follows when all nodes support it${waitingFor === '' ? '' : `: ${waitingFor}`}`,
    );

export const clusterText = (
  cluster: DescribedCluster,
  nodes: NodeDescriptions,
  activity: ReplicaMoveActivity,
  style: TerminalStyle,
): string =>
  [
    `cluster ${style.bold(cluster.clusterId)}, ${quorumLine(cluster)}`,
    `version of this program: ${VERSION}`,
    '',
    brokersTable(
      cluster,
      nodes,
      activity.listed?.decommissions.map(({ brokerId }) => brokerId) ?? [],
      style,
    ),
    '',
    quorumTable(cluster, style),
    '',
    (cluster.controllerId < 0 ? 'last known: ' : '') + partitionHealthLine(cluster),
    ...moveActivityLines(activity),
    ...degradedBrokerLines(cluster),
    ...offlineLines(cluster),
    ...fullDiskLines(nodes),
    ...corruptReplicaLines(nodes),
    ...repairLines(nodes),
    ...upgradeLines(cluster),
  ].join('\n');

export const quorumLine = ({
  controllerId,
  controllerTerm,
  committedIndex,
}: DescribedCluster): string =>
  controllerId < 0
    ? 'no active controller'
    : `controller ${controllerId} (term ${controllerTerm}, committed index ${committedIndex})`;

/** Returns the label for partitions with too few in-sync replicas. It mentions racks only if brokers have them. */
export const underMinIsrText = ({ brokers }: DescribedCluster): string =>
  `under min.insync.replicas${brokers.some(({ rack }) => rack) ? ' or min.insync.racks' : ''}`;
