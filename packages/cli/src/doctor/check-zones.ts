/** Reports which partitions would become unavailable or lose data if an availability zone (rack) failed. */
import { brokerId } from '@relevo/base/ids';
import {
  meetsMinInSyncReplicasAndRacks,
  spansMinInSyncRacks,
  type MinInSyncRacksRule,
} from '@relevo/base/in-sync';
import { joinAsProseList } from '@relevo/base/list-text';
import { GROUPS_TOPIC, SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import type { QuorumVoter, TopicDescription } from '@relevo/rpc/gen/client/admin';
import type { PartitionMetadata } from '@relevo/rpc/gen/client/metadata';
import { formatCountWithNoun } from '../units.ts';
import { hasZones, nodesReachedByDoctor, type DoctorClusterFacts } from './facts.ts';
import { problemFinding, okFinding, type DoctorFinding, type ProblemAndFix } from './findings.ts';
import { isVoterResponsive, majorityOf, partitionNamesText } from './check-cluster.ts';

const USUAL_REPLICAS = 3;
const COORDINATORS: ReadonlyMap<string, string> = new Map([
  [GROUPS_TOPIC, 'groups'],
  [TRANSACTIONS_TOPIC, 'transactions'],
  [SHARE_STATE_TOPIC, 'queues'],
  ['__relevo_schedules', 'schedules'],
  ['__relevo_mqtt_sessions', 'MQTT sessions'],
  ['__relevo_mqtt_retained', 'retained MQTT messages'],
  ['__relevo_idempotency', 'idempotency keys'],
]);

interface Partition extends PartitionMetadata, MinInSyncRacksRule {
  readonly name: string;
  readonly topic: string;
  /** The partition's `min.insync.replicas`, capped at its replication factor. */
  readonly minReplicas: number;
}

/** Returns the zone of a node, or an empty string if it is unknown. */
type ZoneOf = (node: number) => string;

export function diagnoseZones(facts: DoctorClusterFacts): DoctorFinding[] {
  const answers = facts.given.filter(({ zones }) => zones !== undefined);
  const { zones, cluster } = answers.find((one) => !one.zones?.failure) ?? answers[0] ?? {};
  if (zones === undefined || cluster === undefined) return [];
  const warn = (found: string, change: string): DoctorFinding =>
    problemFinding('warn', 'zones', 'cluster', { found, change });
  if (zones.failure !== undefined && hasZones(cluster)) {
    const found = `what the loss of a zone would do is unknown: ${zones.failure}`;
    return [warn(found, 'run this again, as a user who may describe the settings of all topics')];
  }
  const { brokers, voters, clusterId } = cluster;
  const nodes = [...zones.voters, ...nodesReachedByDoctor(facts).map(({ node }) => node)];
  const racks = new Map<number, string>();
  for (const node of nodes) if (node.clusterId === clusterId) racks.set(node.nodeId, node.rack);
  for (const { id, rack } of brokers) racks.set(id, rack);
  const zoneOf: ZoneOf = (id) => racks.get(id) ?? '';
  const ids = [...new Set([...brokers, ...voters].map(({ id }) => id))].sort((a, b) => a - b);
  const byId = new Map(brokers.map((broker) => [brokerId(broker.id), broker]));
  const partitions = zones.topics.flatMap((topic) => partitionsOf(topic, byId));
  const shortages = riskTo(
    partitions.filter(
      (each) => each.leader >= 0 && !spansMinInSyncRacks(each.isr.map(brokerId), each),
    ),
    'fewer zones are in sync than min.insync.racks, so writes with acks=all are rejected by',
    'start the brokers of the other zones, check their broker.rack, or lower min.insync.racks for now',
  ).map((shortage) => problemFinding('fail', 'zones', 'cluster', shortage));
  if (!hasZones(cluster)) return shortages;
  const verdicts = [...new Set(ids.map(zoneOf))].sort().flatMap((zone) => {
    const members = `node ${ids.filter((id) => zoneOf(id) === zone).join(', ')}`;
    if (zone === '') {
      return warn(
        `the zone of ${members} is unknown; the next lines assume that it is none of theirs`,
        'set broker.rack on every node, and add the nodes that are only controllers to --bootstrap',
      );
    }
    const subject = `zone ${zone} (${members})`;
    const risks = [
      ...quorumRisk(voters, zone, zoneOf),
      ...partitionRisks(partitions, zone, zoneOf),
    ];
    if (risks.length > 0)
      return risks.map((risk) => problemFinding('warn', 'zones', subject, risk));
    const left = brokers.filter(({ rack, fenced }) => rack !== zone && !fenced).length;
    return okFinding('zones', subject, safeZoneText(left, partitions));
  });
  return [...shortages, ...verdicts];
}

/** Returns the message for a zone that can fail without data loss. It notes if topic creation could be blocked. */
function safeZoneText(brokersLeft: number, partitions: readonly Partition[]): string {
  const isEnough =
    brokersLeft >= USUAL_REPLICAS && partitions.every(({ isr }) => isr.length <= brokersLeft);
  return isEnough
    ? 'its loss would stop and lose nothing'
    : `its loss would lose nothing, and reads and writes would go on; only new topics with more than ${formatCountWithNoun(brokersLeft, 'replica')} ` +
        'would have to wait, also the internal ones of groups, transactions and queues if they do not exist yet';
}

function partitionsOf(
  { topic, config }: TopicDescription,
  brokers: MinInSyncRacksRule['brokers'],
): Partition[] {
  if (topic === undefined) return [];
  const setting = (key: string): number =>
    Number(config.find(({ name }) => name === key)?.value ?? 1);
  return topic.partitions.map((partition) => {
    const factor = partition.replicas.length - partition.adding.length;
    return {
      ...partition,
      topic: topic.name,
      name: `${topic.name}-${partition.partition}`,
      minReplicas: Math.min(setting('min.insync.replicas'), factor),
      minRacks: setting('min.insync.racks'),
      brokers,
    };
  });
}

function quorumRisk(voters: readonly QuorumVoter[], zone: string, zoneOf: ZoneOf): ProblemAndFix[] {
  const others = voters.filter(({ id }) => zoneOf(id) !== zone);
  const left = others.filter(isVoterResponsive).length;
  const majority = majorityOf(voters);
  if (left >= majority) return [];
  const loss = voters.length - others.length >= majority ? ', and could lose metadata' : '';
  const found = `its loss would stop the whole cluster${loss}: ${left} of ${formatCountWithNoun(voters.length, 'voter')} would be left, and the quorum needs ${majority}`;
  const change =
    others.length >= majority
      ? 'start the voters that are down (see quorum)'
      : 'spread the voters evenly over three zones: relevo cluster add-voter ID, relevo cluster remove-voter ID';
  return [{ found, change }];
}

function partitionRisks(
  partitions: readonly Partition[],
  zone: string,
  zoneOf: ZoneOf,
): ProblemAndFix[] {
  const isInside = (id: number): boolean => zoneOf(id) === zone;
  const suffice = (ids: readonly number[], partition: Partition): boolean =>
    meetsMinInSyncReplicasAndRacks(ids.map(brokerId), partition.minReplicas, partition);
  const lost: Partition[] = [];
  const stopped: Partition[] = [];
  const exposed: Partition[] = [];
  for (const partition of partitions) {
    const { isr, elr, replicas } = partition;
    const complete = [...isr, ...elr];
    if (complete.length > 0 && complete.every(isInside)) {
      lost.push(partition);
      continue;
    }
    const left = isr.filter((id) => !isInside(id));
    if (left.length < isr.length && !suffice(left, partition)) stopped.push(partition);
    if (suffice(replicas.filter(isInside), partition)) exposed.push(partition);
  }
  const spread =
    'give them in-sync replicas in more zones: start the brokers that are down, or use relevo topic alter TOPIC --replication-factor N or relevo cluster rebalance';
  return [
    ...riskTo(lost, 'its loss would take the only complete replicas of', spread),
    ...riskTo(stopped, 'its loss would stop writes with acks=all to', spread),
    ...riskTo(
      exposed,
      'it acknowledges alone while the other zones lag, so its loss could then lose records of',
      'set min.insync.racks to 2, for these topics or the cluster',
    ),
  ];
}

function riskTo(partitions: readonly Partition[], what: string, change: string): ProblemAndFix[] {
  if (partitions.length === 0) return [];
  const services = [...new Set(partitions.flatMap(({ topic }) => COORDINATORS.get(topic) ?? []))];
  const also =
    services.length === 0 ? '' : `, with coordinators of ${joinAsProseList(services, 'and')}`;
  const found = `${what} ${formatCountWithNoun(partitions.length, 'partition')}${also}: ${partitionNamesText(partitions)}`;
  return [{ found, change }];
}
