/** Checks the cluster as a whole: its id, its controllers, its partitions. */
import { TESTED_REPLICAS_PER_BROKER } from '@relevo/base/limits';
import type { DescribeClusterResponse, QuorumVoter } from '@relevo/rpc/gen/client/admin';
import type { ClusterMetadata, PartitionMetadata } from '@relevo/rpc/gen/client/metadata';
import { nodesReachedByDoctor, firstBootstrapMetadata, type DoctorClusterFacts } from './facts.ts';
import { problemFinding, okFinding, type DoctorFinding } from './findings.ts';
import { durationText, formatCountWithNoun } from '../units.ts';

/** A quorum voter counts as unresponsive after this time. It normally answers several times a second. */
const VOTER_SILENT_MS = 2000;
/** A node gets a warning if it is more metadata log entries behind than this. A small lag is normal. */
const BEHIND_WARN = 1000;
/** At most this many partitions are listed in one finding. */
const NAMED_MAX = 5;

// -------------------------------------------------------------------------------------- cluster id

export function diagnoseClusterId(facts: DoctorClusterFacts): DoctorFinding[] {
  const byId = new Map<string, string[]>();
  for (const { address, metadata } of facts.given) {
    const service = facts.addresses.get(address)?.service;
    const id = service?.kind === 'relevo' ? service.node.clusterId : metadata?.clusterId;
    if (id !== undefined) byId.set(id, [...(byId.get(id) ?? []), address]);
  }
  const [only] = byId.keys();
  if (only === undefined) return [];
  if (byId.size === 1) {
    const brokers = firstBootstrapMetadata(facts)?.brokers.map(({ id }) => id) ?? [];
    const listed = brokers.toSorted((a, b) => a - b).join(', ');
    const found = brokers.length === 0 ? only : `${only}, brokers ${listed}`;
    return [okFinding('cluster-id', 'cluster', found)];
  }
  const told = [...byId].map(([id, addresses]) => `${id} (${addresses.join(', ')})`).join(', ');
  const found = `the given addresses belong to different clusters: ${told}`;
  const change = 'use the brokers of one cluster; see cluster.id of each broker';
  return [problemFinding('fail', 'cluster-id', 'cluster', { found, change })];
}

// ------------------------------------------------------------------------------------------ quorum

export function diagnoseQuorum(facts: DoctorClusterFacts): DoctorFinding[] {
  const cluster = facts.given.find((given) => given.cluster !== undefined)?.cluster;
  if (cluster !== undefined && cluster.controllerId >= 0) return judgeVoters(cluster);
  const refusal = facts.given.find((given) => given.clusterRefusal !== undefined)?.clusterRefusal;
  if (cluster === undefined && refusal === undefined) return [];
  const nodes = nodesReachedByDoctor(facts).map(({ node }) => node);
  const voters = [...new Set(nodes.flatMap((node) => node.voters))].sort();
  const seen = nodes.find(({ controllerId }) => controllerId >= 0)?.controllerId;
  if (cluster === undefined && seen !== undefined) {
    const address = voters.find((voter) => voter.startsWith(`${seen}@`)) ?? seen;
    const found = `controller ${seen} is active, but a request to it failed: ${refusal}`;
    const change =
      `check that the brokers can reach it at ${address} (controller.quorum.voters), and see its log; if it ` +
      'has just stopped, another controller takes over within seconds: run this again';
    return [problemFinding('fail', 'quorum', 'cluster', { found, change })];
  }
  const found = `no active controller: ${refusal ?? 'none was elected'}`;
  const change =
    `start a majority of the controllers` +
    (voters.length === 0 ? '' : ` (controller.quorum.voters: ${voters.join(', ')})`);
  return [problemFinding('fail', 'quorum', 'cluster', { found, change })];
}

export const isVoterResponsive = ({ silentForMs }: QuorumVoter): boolean =>
  silentForMs >= 0 && silentForMs <= VOTER_SILENT_MS;

export const majorityOf = (voters: readonly QuorumVoter[]): number =>
  Math.floor(voters.length / 2) + 1;

/** Without a controller majority, cluster metadata is no longer updated. */
function hasNoMajority(facts: DoctorClusterFacts): boolean {
  const cluster = facts.given.find((given) => given.cluster !== undefined)?.cluster;
  if (cluster !== undefined && cluster.controllerId >= 0) {
    return cluster.voters.filter(isVoterResponsive).length < majorityOf(cluster.voters);
  }
  const refused = facts.given.some(({ clusterRefusal }) => clusterRefusal !== undefined);
  const seen = nodesReachedByDoctor(facts).some(({ node }) => node.controllerId >= 0);
  return cluster !== undefined || (refused && !seen);
}

function judgeVoters({
  voters,
  vacantVotes,
  controllerId,
  committedIndex,
}: DescribeClusterResponse): DoctorFinding[] {
  const heard = voters.filter(isVoterResponsive);
  const majority = majorityOf(voters);
  const spare = heard.length - majority;
  const found =
    `controller ${controllerId} leads, ${heard.length} of ${formatCountWithNoun(voters.length, 'voter')} respond, ` +
    (spare < 0
      ? `a majority needs ${majority}`
      : `the quorum survives ${formatCountWithNoun(spare, 'more failure', 'more failures')}`);
  const silent = voters.filter((voter) => !isVoterResponsive(voter));
  const quorum = judgeMajority(voters.length, silent, found, spare);
  const behind = heard
    .map(({ id, matchIndex }) => ({ id, entries: committedIndex - matchIndex }))
    .filter(({ entries }) => entries > BEHIND_WARN);
  const lags = behind.map(({ id, entries }) =>
    problemFinding('warn', 'quorum', `controller ${id}`, {
      found: `${formatCountWithNoun(entries, 'entry', 'entries')} behind in the controller log`,
      change:
        'see its log, its disk and its network connection: it cannot take over until it has caught up',
    }),
  );
  const vacancies = vacantVotes.map((id) =>
    problemFinding('warn', 'quorum', `controller ${id}`, {
      found: `it was decommissioned, and no node has taken its vote: the quorum has shrunk to ${formatCountWithNoun(voters.length, 'voter')}`,
      change:
        'start a node with controller in process.roles, which then gets the vote; or keep the smaller quorum ' +
        `with "relevo cluster remove-voter ${id}"`,
    }),
  );
  return [quorum, ...vacancies, ...lags];
}

function judgeMajority(
  count: number,
  silent: readonly QuorumVoter[],
  found: string,
  spare: number,
): DoctorFinding {
  if (silent.length > 0) {
    const named = silent
      .map(({ id, address, silentForMs }) => {
        const since =
          silentForMs < 0 ? 'never heard from' : `last heard from ${durationText(silentForMs)} ago`;
        return `${id} at ${address} (${since})`;
      })
      .join(', ');
    const change = `start controller ${named}, or correct its address in controller.quorum.voters`;
    return problemFinding(spare < 0 ? 'fail' : 'warn', 'quorum', 'cluster', { found, change });
  }
  if (count % 2 === 0) {
    const change =
      `an even number of voters tolerates no more failures than ${count - 1}: run ` +
      '"relevo cluster remove-voter ID" or "relevo cluster add-voter ID"';
    return problemFinding('warn', 'quorum', 'cluster', { found, change });
  }
  return okFinding('quorum', 'cluster', found);
}

// -------------------------------------------------------------------------------------- controller

/** Checks that all nodes agree on the controller and on the voters, and have current metadata. */
export function diagnoseController(facts: DoctorClusterFacts): DoctorFinding[] {
  const nodes = nodesReachedByDoctor(facts);
  if (nodes.length === 0) return [];
  const views = grouped(
    nodes.map(({ node: { nodeId, controllerId } }) => [
      nodeId,
      controllerId < 0 ? 'none' : `${controllerId}`,
    ]),
  );
  const findings: DoctorFinding[] = [];
  if (views.size > 1) {
    findings.push(
      problemFinding('warn', 'controller', 'cluster', {
        found: `the nodes see different controllers: ${viewsText(views)}`,
        change:
          'run this again: an election takes about a second; if this persists, some nodes cannot reach the ' +
          'controllers: see the logs of those that see none or an old one',
      }),
    );
  } else {
    const [seen = 'none'] = views.keys();
    const who =
      nodes.length === 1 ? `node ${nodes[0]?.node.nodeId}` : `all ${nodes.length} reachable nodes`;
    const found = `controller ${seen} is active according to ${who}`;
    if (seen !== 'none') findings.push(okFinding('controller', 'cluster', found));
  }
  const voters = grouped(nodes.map(({ node }) => [node.nodeId, node.voters.toSorted().join(', ')]));
  if (voters.size > 1) {
    findings.push(
      problemFinding('warn', 'controller', 'cluster', {
        found: `the nodes know different voters: ${viewsText(voters)}`,
        change:
          'run this again: the voters may be changing; if this persists, correct the addresses in controller.quorum.voters',
      }),
    );
  }
  return [...findings, ...judgeLag(facts)];
}

function judgeLag(facts: DoctorClusterFacts): DoctorFinding[] {
  const nodes = nodesReachedByDoctor(facts);
  const newest = Math.max(...nodes.map(({ node }) => node.metadataIndex));
  return nodes
    .filter(({ node }) => newest - node.metadataIndex > BEHIND_WARN)
    .map(({ node }) =>
      problemFinding('warn', 'controller', `broker ${node.nodeId}`, {
        found: `its cluster metadata is ${formatCountWithNoun(newest - node.metadataIndex, 'entry', 'entries')} behind`,
        change: 'see its log: it may send clients to brokers that no longer lead',
      }),
    );
}

/** Takes pairs of a node id and a value that the node has reported, and groups the ids by value. */
function grouped(views: readonly (readonly [number, string])[]): Map<string, number[]> {
  const groups = new Map<string, number[]>();
  for (const [id, view] of views) groups.set(view, [...(groups.get(view) ?? []), id]);
  return groups;
}

const viewsText = (views: ReadonlyMap<string, readonly number[]>): string =>
  [...views].map(([view, ids]) => `${view} (on node ${ids.join(', ')})`).join('; ');

// -------------------------------------------------------------------------------------- partitions

interface NamedPartition extends PartitionMetadata {
  readonly name: string;
  readonly topic: string;
}

export function diagnosePartitions(facts: DoctorClusterFacts): DoctorFinding[] {
  const metadata = firstBootstrapMetadata(facts);
  if (metadata === undefined) return [];
  const partitions = metadata.topics.flatMap((topic) =>
    topic.partitions.map((partition) => ({
      topic: topic.name,
      name: `${topic.name}-${partition.partition}`,
      ...partition,
    })),
  );
  const all = `${formatCountWithNoun(metadata.topics.length, 'topic')}, ${formatCountWithNoun(partitions.length, 'partition')}`;
  const isRestricted = [...facts.addresses.values()].some(
    ({ service }) => service?.kind === 'restricted',
  );
  if (partitions.length === 0)
    return [
      okFinding(
        'partitions',
        'cluster',
        isRestricted ? 'no topics that this user may see' : 'no topics yet',
      ),
    ];
  const findings = [
    ...judgeAge(facts, metadata, all),
    ...judgeLeaders(facts, metadata, partitions),
    ...judgeDamage(facts, partitions),
    ...problems(facts, metadata, partitions),
    ...judgeReplicaCounts(partitions),
  ];
  if (findings.length > 0) return findings;
  return [okFinding('partitions', 'cluster', `${all}: all in sync, led by preferred leaders`)];
}

function judgeReplicaCounts(partitions: readonly PartitionMetadata[]): DoctorFinding[] {
  const counts = new Map<number, number>();
  for (const { replicas } of partitions)
    for (const id of replicas) counts.set(id, (counts.get(id) ?? 0) + 1);
  return [...counts]
    .filter(([, count]) => count > TESTED_REPLICAS_PER_BROKER)
    .map(([id, count]) =>
      problemFinding('warn', 'partitions', `broker ${id}`, {
        found: `${count} replicas, and Relevo is tested with up to ${TESTED_REPLICAS_PER_BROKER}: failovers and restarts may be slow`,
        change: 'add brokers, or delete topics; max.broker.partitions sets a hard limit',
      }),
    );
}

/** Warns that partition metadata is out of date if the controller quorum has lost its majority. */
function judgeAge(
  facts: DoctorClusterFacts,
  metadata: ClusterMetadata,
  all: string,
): DoctorFinding[] {
  if (!hasNoMajority(facts)) return [];
  const gone = goneBrokers(facts, metadata);
  const also = gone.length === 0 ? '' : `; broker ${gone.join(', ')} cannot be reached from here`;
  const found = `${all}: their metadata is outdated, because the controllers have no majority${also}`;
  const change =
    'start a majority of the controllers (see quorum), then run this again: until then no new leaders ' +
    'are elected, and acks=all waits for replicas that are down';
  return [problemFinding('warn', 'partitions', 'cluster', { found, change })];
}

/** Reports partitions whose leader, according to the metadata, is a broker that the doctor cannot reach. */
function judgeLeaders(
  facts: DoctorClusterFacts,
  metadata: ClusterMetadata,
  partitions: readonly NamedPartition[],
): DoctorFinding[] {
  const gone = goneBrokers(facts, metadata);
  const led = partitions.filter(({ leader }) => gone.includes(leader));
  if (led.length === 0) return [];
  const leaders = sorted(led.map(({ leader }) => leader)).join(', ');
  const found =
    `${led.length} of ${formatCountWithNoun(partitions.length, 'partition')} led by broker ${leaders}, which cannot be ` +
    `reached from here, so they cannot be written or read: ${partitionNamesText(led)}`;
  const change =
    `start broker ${leaders}, or correct its advertised address (see advertised); if the broker has just ` +
    'stopped, other replicas take over within seconds: run this again';
  return [problemFinding('fail', 'partitions', 'cluster', { found, change })];
}

/** Reports corrupt replicas that are still online. Only their brokers know them; the cluster metadata does not. */
const judgeDamage = (
  facts: DoctorClusterFacts,
  partitions: readonly NamedPartition[],
): DoctorFinding[] =>
  nodesReachedByDoctor(facts).flatMap(({ node: { nodeId, damagedReplicas } }) =>
    damagedReplicas.map((replica) => {
      const known = partitions.find(({ name }) => replica.startsWith(`${name}: `));
      const subject = `broker ${nodeId}`;
      if (known?.leader !== nodeId || known.isr.length > 1) {
        return problemFinding('warn', 'partitions', subject, {
          found: `it has a damaged replica of ${replica}`,
          change: 'check its disk, and run this again: it gets the records from another replica',
        });
      }
      return problemFinding('fail', 'partitions', subject, {
        found: `records cannot be read, because the only in-sync replica is damaged: ${replica}`,
        change:
          'check its disk, and start the brokers of the other replicas. If there are none, restore the ' +
          "partition's directory from a backup, or let consumers skip these offsets",
      });
    }),
  );

/** Brokers that the cluster sees as alive, but that did not answer at any address we tried. */
function goneBrokers(
  facts: DoctorClusterFacts,
  { brokers, clusterId }: ClusterMetadata,
): readonly number[] {
  const looks = [...facts.addresses.values()];
  const answering = new Set(
    looks.flatMap(({ service, answerers }) =>
      [...(service?.kind === 'relevo' ? [service.node] : []), ...answerers]
        .filter((one) => one.clusterId === clusterId)
        .map(({ nodeId }) => nodeId),
    ),
  );
  return brokers
    .filter(({ id, fenced, address }) => {
      const look = facts.addresses.get(address);
      const isUnnamed = look?.service?.kind === 'restricted';
      return !fenced && look !== undefined && !isUnnamed && !answering.has(id);
    })
    .map(({ id }) => id)
    .toSorted((a, b) => a - b);
}

const sorted = (ids: readonly number[]): readonly number[] =>
  [...new Set(ids)].toSorted((a, b) => a - b);

/** A problem with partitions: its severity, its description, the advice, and the affected partitions. */
type Problem = readonly ['warn' | 'fail', string, string, readonly NamedPartition[]];

function problems(
  facts: DoctorClusterFacts,
  metadata: ClusterMetadata,
  partitions: readonly NamedPartition[],
): DoctorFinding[] {
  const alive = metadata.brokers.filter(({ fenced }) => !fenced).length;
  // The replication factor excludes replicas that a reassignment is still adding.
  const factorOf = ({ replicas, adding }: NamedPartition): number =>
    replicas.length - adding.length;
  const underMin = (each: NamedPartition): boolean =>
    each.isr.length < Math.min(facts.minInSync.get(each.topic) ?? 1, factorOf(each));
  const leaderless = partitions.filter(({ leader }) => leader < 0);
  const damaged = partitions.filter(({ leader, offline }) => leader >= 0 && offline.length > 0);
  const under = partitions.filter(underMin);
  const lacking = partitions.filter((each) => each.isr.length < factorOf(each));
  const [toLead, toSuffice, toBeWhole] = [leaderless, under, lacking].map((ill) =>
    whoToStart(facts, metadata, ill),
  );
  const kinds: readonly Problem[] = [
    [
      'fail',
      'without a leader: they cannot be written or read',
      howToLead(leaderless, toLead),
      leaderless,
    ],
    [
      'warn',
      'with an offline replica',
      `see the log of broker ${sorted(damaged.flatMap(({ offline }) => offline)).join(', ')} for the reason ` +
        '("a replica is offline"); a damaged log is copied again automatically if another replica has all records',
      damaged,
    ],
    [
      'fail',
      'with fewer in-sync replicas than min.insync.replicas: writes with acks=all are rejected',
      `${toSuffice}, or lower min.insync.replicas of the topic for now`,
      under,
    ],
    [
      'warn',
      'with a replica that is not in sync',
      `${toBeWhole}; if all are running, wait, then see the logs of the followers; for a broker that is gone for good: relevo cluster decommission ID`,
      lacking,
    ],
    [
      'warn',
      `with more replicas than there are live brokers (${alive})`,
      'start or add brokers, or use relevo topic alter TOPIC --replication-factor N: until then these partitions stay under-replicated',
      partitions.filter((each) => factorOf(each) > alive),
    ],
    [
      'warn',
      'not led by the preferred leader',
      'the preferred leader takes over automatically when it is in sync; relevo cluster elect-preferred does it now',
      partitions.filter(
        ({ leader, replicas, adding }) =>
          leader >= 0 && leader !== replicas[0] && adding.length === 0,
      ),
    ],
  ];
  return kinds
    .filter(([, , , ill]) => ill.length > 0)
    .map(([status, what, change, ill]) =>
      problemFinding(status, 'partitions', 'cluster', {
        found: `${ill.length} of ${formatCountWithNoun(partitions.length, 'partition')} ${what}: ${partitionNamesText(ill)}`,
        change,
      }),
    );
}

/** Returns advice for leaderless partitions: how to bring back a replica that has all acknowledged records. */
function howToLead(leaderless: readonly NamedPartition[], toLead: string | undefined): string {
  const unusable = leaderless.filter(({ isr, elr, offline }) =>
    [...isr, ...elr].every((id) => offline.includes(id)),
  );
  if (unusable.length === 0) return `${toLead}: a replica with all records must come back`;
  const ids = sorted(unusable.flatMap(({ offline }) => offline)).join(', ');
  const others = unusable.length < leaderless.length ? `; for the others: ${toLead}` : '';
  return (
    `${partitionNamesText(unusable)}: every replica that is known to have all records is offline; the log of broker ` +
    `${ids} says why and what to do ("a replica is offline")${others}`
  );
}

/** Returns advice on which brokers to start, so that these unhealthy partitions can recover. */
function whoToStart(
  facts: DoctorClusterFacts,
  metadata: ClusterMetadata,
  partitions: readonly NamedPartition[],
): string {
  const gone = goneBrokers(facts, metadata);
  const running = metadata.brokers
    .filter(({ id, fenced }) => !fenced && !gone.includes(id))
    .map(({ id }) => id);
  // A leaderless partition needs a broker from its ISR or its eligible leader replicas (ELR).
  const wanted = partitions.flatMap(({ leader, isr, elr, replicas }) =>
    leader < 0 && isr.length + elr.length > 0
      ? [...isr, ...elr]
      : replicas.filter((id) => !isr.includes(id)),
  );
  const down = sorted(wanted.filter((id) => !running.includes(id)));
  if (down.length > 0) return `start broker ${down.join(', ')}`;
  return `see the log of broker ${sorted(wanted).join(', ')}, which is running`;
}

export const partitionNamesText = (partitions: readonly { readonly name: string }[]): string => {
  const first = partitions.slice(0, NAMED_MAX).map(({ name }) => name);
  const more = partitions.length - first.length;
  return more > 0 ? `${first.join(', ')} and ${more} more` : first.join(', ');
};
