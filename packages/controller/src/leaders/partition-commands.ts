/**
 * Changes of in-sync sets.
 *
 * Leaders propose them (Kafka's AlterPartition, KIP-497). A proposal must match the current
 * metadata (invariant K7): it must come from the leader, with the current leader epoch and
 * partition epoch, and with the current broker epoch of each member. A member that has registered
 * again may have lost records that the leader saw on it (KIP-903).
 *
 * A leader whose disk is full *resigns*: it proposes members of the in-sync set without itself, and
 * one of them is elected. It cannot add new members.
 *
 * A broker *reports* a replica that is damaged or on a failing disk, whether it leads or not. The
 * replica is then `offline`: it cannot lead, and leaves the in-sync set as soon as another member
 * has all acknowledged records. The last member stays, because no other replica is sure to have
 * them. The replica can be used again when its broker reports that the log is intact.
 *
 * A log that recovery truncated at start-up (a *cut* log) may or may not have lost synced records:
 * a power failure and a disk that loses sectors look the same. While another in-sync replica may be
 * intact, the truncated replica is `offline`. It still stays in the ISR or among the eligible
 * leader replicas (ELR), in case the other replica is damaged. Its broker reports it as usable:
 *
 *   - when another replica leads. If the truncated replica has caught up, it stays a member. If it
 *     lacks committed records (`mayLack`), it leaves the ISR and ELR, and catches up as a follower.
 *   - when all other members are offline too. No replica is then sure to have more records, so the
 *     truncated replica leads with what it has.
 */
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { NO_BROKER, NO_LEADER_EPOCH, partitionEpoch } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import type {
  AlterPartitions,
  AlterPartitionsAnswer,
  ClusterDefaults,
  ControllerDecision,
  IsrProposalOutcome,
  PartitionIsrProposal,
  ReportOfflineReplicas,
  ReportOfflineReplicasAnswer,
} from '../commands.ts';
import {
  buildPartitionChangeRecord,
  brokerLeaderEligibilityLookupOf,
  electionRulesOf,
} from './elections.ts';
import type { ClusterImage, PartitionImage } from '../image.ts';
import type { PartitionChangeRecord } from '../parts/partitions.ts';
import { checkBrokerRegistration } from '../refusals.ts';

/** The most partitions that a broker may list in one request to change ISRs or report offline replicas. */
export const ISR_PROPOSALS_MAX = 100_000;

export function decideAlterPartitions(
  image: ClusterImage,
  command: AlterPartitions,
  defaults: ClusterDefaults,
): ControllerDecision<AlterPartitionsAnswer> {
  checkBrokerRegistration(image, command);
  if (command.partitions.length > ISR_PROPOSALS_MAX) {
    throw new ApiError(
      'INVALID_REQUEST',
      `too many proposals in one request: ${command.partitions.length}, the limit is ${ISR_PROPOSALS_MAX}`,
    );
  }
  const conditions = brokerLeaderEligibilityLookupOf(image);
  const records: PartitionChangeRecord[] = [];
  const seen = new Set<string>();
  const partitions = command.partitions.map((proposal): IsrProposalOutcome => {
    const topic = image.storedTopics.get(proposal.topicId);
    const known = topic?.partitions[proposal.partition];
    const key = `${proposal.topicId}-${proposal.partition}`;
    const error = seen.has(key) ? 'INVALID_REQUEST' : refusal(image, command.brokerId, proposal);
    seen.add(key);
    if (topic === undefined || known === undefined || error !== 'NONE') return refused(error);
    const change = buildPartitionChangeRecord({
      topicId: topic.id,
      partition: proposal.partition,
      image: known,
      isr: proposal.isr.map((member) => member.brokerId),
      // An offline replica may have lost records, so it must not become an eligible leader replica
      // (ELR) when it leaves the ISR.
      lost: known.offline,
      isHandOver: proposal.keepsMove !== true,
      conditions,
      rules: electionRulesOf(image, topic.config, defaults.topic),
    });
    const record = change ?? unchanged(topic.id, proposal.partition, known);
    records.push(record);
    // Tell the leader if its ISR change has started a new leader epoch. That happens if the change
    // completes a reassignment, or if the leader is resigning or shutting down.
    if (record.leader !== undefined) return refused('NEW_LEADER_ELECTED');
    return accepted(known, record);
  });
  return { records, atomic: false, response: { partitions } };
}

function refusal(
  image: ClusterImage,
  proposer: BrokerId,
  proposal: PartitionIsrProposal,
): ErrorCode {
  const topic = image.storedTopics.get(proposal.topicId);
  if (topic === undefined) return 'UNKNOWN_TOPIC_ID';
  const known = topic.partitions[proposal.partition];
  if (known === undefined) return 'UNKNOWN_TOPIC_OR_PARTITION';
  if (proposal.leaderEpoch < known.leaderEpoch) return 'FENCED_LEADER_EPOCH';
  if (proposal.leaderEpoch > known.leaderEpoch) return 'UNKNOWN_LEADER_EPOCH';
  if (proposer !== known.leader) return 'NOT_LEADER_OR_FOLLOWER';
  if (proposal.partitionEpoch !== known.partitionEpoch) return 'INVALID_UPDATE_VERSION';
  const members = proposal.isr.map((member) => member.brokerId);
  const resigns = members.length > 0 && members.every((member) => known.isr.includes(member));
  const possible =
    (members.includes(proposer) || resigns) &&
    members.every((member) => known.replicas.includes(member)) &&
    new Set(members).size === members.length;
  if (!possible) return 'INVALID_REQUEST';
  return proposal.isr.every((member) => mayBeInSync(image, known, member))
    ? 'NONE'
    : 'INELIGIBLE_REPLICA';
}

function mayBeInSync(
  image: ClusterImage,
  known: PartitionImage,
  member: PartitionIsrProposal['isr'][number],
): boolean {
  const broker = image.brokers.get(member.brokerId);
  if (broker?.epoch !== member.brokerEpoch) return false;
  // The checks below apply only to brokers that join the ISR, not to those that are in it already.
  if (known.isr.includes(broker.id)) return true;
  return !broker.fenced && !broker.shuttingDown && !known.offline.includes(broker.id);
}

/**
 * Builds a metadata record that keeps the ISR as it is, and only increments the partition epoch. A
 * leader asks for this when an earlier ISR request got no answer: the new epoch ensures that the
 * earlier request cannot take effect later.
 */
const unchanged = (
  topicId: Uuid,
  partition: number,
  { isr }: PartitionImage,
): PartitionChangeRecord => ({
  kind: 'partitionChange',
  topicId,
  partition,
  leader: undefined,
  isr,
  elr: undefined,
  offline: undefined,
  unclean: false,
});

const accepted = (
  known: PartitionImage,
  change: Pick<PartitionChangeRecord, 'isr' | 'elr'>,
): IsrProposalOutcome => ({
  error: 'NONE',
  isr: change.isr ?? known.isr,
  elr: change.elr ?? known.elr,
  leaderEpoch: known.leaderEpoch,
  partitionEpoch: partitionEpoch(known.partitionEpoch + 1),
});

const refused = (error: ErrorCode): IsrProposalOutcome => ({
  error,
  isr: [],
  elr: [],
  leaderEpoch: NO_LEADER_EPOCH,
  partitionEpoch: partitionEpoch(-1),
});

/** Marks a broker's replicas as offline, or as usable again. A report is safe to repeat. */
export function decideReportOfflineReplicas(
  image: ClusterImage,
  command: ReportOfflineReplicas,
  defaults: ClusterDefaults,
): ControllerDecision<ReportOfflineReplicasAnswer> {
  checkBrokerRegistration(image, command);
  const { brokerId, replicas } = command;
  if (replicas.length > ISR_PROPOSALS_MAX) {
    throw new ApiError(
      'INVALID_REQUEST',
      `too many replicas in one report: ${replicas.length}, the limit is ${ISR_PROPOSALS_MAX}`,
    );
  }
  const conditions = brokerLeaderEligibilityLookupOf(image);
  const records = new Map<string, PartitionChangeRecord>();
  for (const { topicId, partition, offline, mayLack, leaderEpoch } of replicas) {
    const topic = image.storedTopics.get(topicId);
    const known = topic?.partitions[partition];
    const key = `${topicId}-${partition}`;
    // Ignore the report if the topic was deleted, or the replica has moved to another broker.
    if (topic === undefined || known?.replicas.includes(brokerId) !== true) continue;
    // Ignore a report about a truncated log (`mayLack`) from another leader epoch. The broker based
    // the report on who led the partition at the time, which may have changed.
    if (mayLack && leaderEpoch !== undefined && leaderEpoch !== known.leaderEpoch) continue;
    const isOffline = known.offline.includes(brokerId);
    if (records.has(key) || !(isOffline || offline || mayLack)) continue;
    const leaves = offline ? !mayLack : mayLack && othersMayServe(known, brokerId);
    // An offline replica outside the sets becomes usable by setting its log aside.
    const isMember = known.isr.includes(brokerId) || known.elr.includes(brokerId);
    const change = buildPartitionChangeRecord({
      topicId,
      partition,
      image: known,
      hasNewCopy: !offline && !mayLack && !isMember && known.leader !== NO_BROKER,
      ...(leaves ? isrWithoutReplica(known, brokerId) : {}),
      offline: offline
        ? [...new Set([...known.offline, brokerId])]
        : known.offline.filter((other) => other !== brokerId),
      conditions,
      rules: electionRulesOf(image, topic.config, defaults.topic),
    });
    if (change !== undefined) records.set(key, change);
  }
  const changed = records.size;
  return { records: [...records.values()], atomic: false, response: { changed } };
}

/** Whether the ISR or the eligible leader replicas include a replica other than `replica` that is not offline. */
const othersMayServe = ({ isr, elr, offline }: PartitionImage, replica: BrokerId): boolean =>
  [...isr, ...elr].some((id) => id !== replica && !offline.includes(id));

/**
 * Removes a replica that may have lost records from the in-sync set. It stays if no other replica
 * is in sync or an eligible leader.
 */
export function isrWithoutReplica(
  partition: PartitionImage,
  replica: BrokerId,
): { readonly isr: readonly BrokerId[]; readonly lost: readonly BrokerId[] } {
  const others = partition.isr.filter((member) => member !== replica);
  const isLast = others.length === 0 && partition.elr.every((member) => member === replica);
  return { isr: isLast ? partition.isr : others, lost: [replica] };
}
