/** Preferred leader elections, which a user requests or the controller schedules by itself. */
import { ApiError } from '@relevo/base/errors';
import { NO_BROKER, partitionName } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type {
  ClusterDefaults,
  ControllerDecision,
  ElectPreferred,
  ElectPreferredAnswer,
  ElectionOutcome,
  ReturnToPreferredLeadersCommand,
  ReturnToPreferredLeadersAnswer,
} from '../commands.ts';
import {
  buildPartitionChangeRecord,
  brokerLeaderEligibilityLookupOf,
  isLedByPreferred,
  electionRulesOf,
} from './elections.ts';
import type { BrokerLeaderEligibilityLookup } from './elections.ts';
import type { ClusterImage, PartitionImage, LiveTopic, LiveOrSoftDeletedTopic } from '../image.ts';
import { isBrokerDegraded, preferredLeader } from '../image.ts';
import type { PartitionChangeRecord } from '../parts/partitions.ts';
import { topicNamed } from '../refusals.ts';

export function decideElectPreferred(
  image: ClusterImage,
  command: ElectPreferred,
  defaults: ClusterDefaults,
): ControllerDecision<ElectPreferredAnswer> {
  const all = command.topic === '';
  if (all && command.partitions.length > 0) {
    throw new ApiError('INVALID_REQUEST', 'partitions were given without a topic: add the topic');
  }
  const topics = all ? [...image.topicsById.values()] : [topicNamed(image, command.topic)];
  const conditions = brokerLeaderEligibilityLookupOf(image);
  const records: PartitionChangeRecord[] = [];
  const results: ElectionOutcome[] = [];
  for (const topic of topics) {
    const wanted = command.partitions.length > 0 ? command.partitions : topic.partitions.keys();
    for (const partition of new Set(wanted)) {
      const known = topic.partitions[partition];
      const outcome = { topic: topic.name, partition };
      if (known === undefined) {
        results.push({ ...outcome, ...noSuchPartition(topic, partition) });
        continue;
      }
      if (isLedByPreferred(known)) continue;
      const preferred = preferredLeader(known);
      const change = towardsPreferred(image, topic, partition, defaults);
      if (change?.leader === preferred) {
        records.push(change);
        results.push({ ...outcome, error: 'NONE', message: '', leader: preferred });
      } else {
        const name = partitionName(topic.name, partition);
        const why = isBrokerDegraded(image, preferred)
          ? 'is degraded'
          : notYet(known, preferred, conditions);
        const message = `broker ${preferred}, the preferred leader of ${name}, ${why}`;
        const error = 'PREFERRED_LEADER_NOT_AVAILABLE';
        results.push({ ...outcome, error, message, leader: known.leader });
      }
    }
  }
  return { records, atomic: false, response: { results } };
}

/** Why the preferred replica cannot lead. */
function notYet(
  partition: PartitionImage,
  preferred: BrokerId,
  conditions: BrokerLeaderEligibilityLookup,
): string {
  if (conditions(preferred) !== 'eligible') return 'is not live';
  if (!partition.offline.includes(preferred)) return 'is not in sync';
  return 'cannot use its copy of the log: see the broker log or run "relevo doctor"';
}

function noSuchPartition(
  topic: LiveTopic,
  partition: number,
): Pick<ElectionOutcome, 'error' | 'message' | 'leader'> {
  return {
    error: 'UNKNOWN_TOPIC_OR_PARTITION',
    message: `"${topic.name}" has no partition ${partition}, only 0 to ${topic.partitions.length - 1}`,
    leader: NO_BROKER,
  };
}

export function decideHandBackLeadership(
  image: ClusterImage,
  command: ReturnToPreferredLeadersCommand,
  defaults: ClusterDefaults,
): ControllerDecision<ReturnToPreferredLeadersAnswer> {
  const records: PartitionChangeRecord[] = [];
  for (const { topicId, partition } of command.partitions) {
    const topic = image.storedTopics.get(topicId);
    if (topic === undefined) continue;
    const change = towardsPreferred(image, topic, partition, defaults);
    if (change !== undefined) records.push(change);
  }
  return { records, atomic: false, response: { moved: records.length } };
}

function towardsPreferred(
  image: ClusterImage,
  topic: LiveOrSoftDeletedTopic,
  partition: number,
  defaults: ClusterDefaults,
): PartitionChangeRecord | undefined {
  const known = topic.partitions[partition];
  if (known === undefined) return undefined;
  return buildPartitionChangeRecord({
    topicId: topic.id,
    partition,
    image: known,
    conditions: brokerLeaderEligibilityLookupOf(image),
    rules: electionRulesOf(image, topic.config, defaults.topic),
    wantPreferred: true,
  });
}
