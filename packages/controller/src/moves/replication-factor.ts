/**
 * Changes the replication factor of a topic by reassigning its partitions. Existing replicas stay
 * as far as possible, so raising the factor copies data only to the added replicas, and lowering it
 * copies nothing.
 */
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type {
  ClusterDefaults,
  ControllerDecision,
  SetReplicationFactor,
  SetReplicationFactorAnswer,
} from '../commands.ts';
import type { ClusterImage, LiveTopic } from '../image.ts';
import { decideAlterReassignments } from './move-commands.ts';
import { targetReplicasOf } from './moves.ts';
import { placeReplicasForReplicationFactor } from '../topics/placement.ts';
import { rackPolicyOf } from '../topics/racks.ts';
import { topicNamed } from '../refusals.ts';
import { REPLICATION_FACTOR_MAX, brokersEligibleForNewReplicas } from '../topics/topic-commands.ts';
import { topicSettings } from '../settings/topic-config.ts';

export function decideSetReplicationFactor(
  image: ClusterImage,
  command: SetReplicationFactor,
  defaults: ClusterDefaults,
): ControllerDecision<SetReplicationFactorAnswer> {
  const { replicationFactor, limit, seed } = command;
  const topic = topicNamed(image, command.topic);
  const brokers = brokersEligibleForNewReplicas(image);
  checkFactor(image, topic, replicationFactor);
  if (!command.force) checkMinInSync(topic, replicationFactor, defaults);
  const existing = topic.partitions;
  const reason = 'replication-factor';
  const racks = rackPolicyOf(image, topicSettings(topic.config, defaults.topic));
  const moves = placeReplicasForReplicationFactor(image, {
    existing,
    replicationFactor,
    brokers,
    seed,
    racks,
    replicasMax: defaults.replicasPerBrokerMax,
  }).flatMap((to, partition) => {
    const known = defined(existing[partition], 'a partition');
    // Skip a partition that has the wanted number of replicas, or will have it after its running
    // reassignment. Exception: a reassignment from an earlier change of the replication factor is
    // started again, so that it gets this call's rate limit.
    if (to.length === targetReplicasOf(known).length && known.move?.reason !== reason) return [];
    return [{ topic: topic.name, partition, from: known.move?.from ?? known.replicas, to }];
  });
  const partitions = moves.map((move) => ({ ...move, replicas: move.to, reason }) as const);
  const decided = decideAlterReassignments(
    image,
    { kind: 'alterMoves', partitions, limit },
    defaults,
  );
  const refused = decided.response.results.find(({ error }) => error !== 'NONE');
  if (refused !== undefined) throw new ApiError(refused.error, refused.message);
  return { ...decided, response: { moves } };
}

function checkFactor(image: ClusterImage, { partitions }: LiveTopic, wanted: number): void {
  const live = new Set(brokersEligibleForNewReplicas(image).map(({ id }) => id));
  const isAway = (id: BrokerId): boolean => !live.has(id) && !image.decommissioning.has(id);
  const most = partitions.reduce(
    (least, each) => Math.min(least, live.size + targetReplicasOf(each).filter(isAway).length),
    REPLICATION_FACTOR_MAX,
  );
  if (Number.isInteger(wanted) && wanted >= 1 && wanted <= most) return;
  throw new ApiError(
    'INVALID_REPLICATION_FACTOR',
    wanted > most && wanted <= REPLICATION_FACTOR_MAX
      ? `replication factor ${wanted} needs more live brokers than the ${live.size} there are: start more, or use a replication factor up to ${most}`
      : `replication factor ${wanted} is not valid: use 1 to ${most}`,
  );
}

/**
 * Refuses to lower the replication factor below min.insync.replicas. The effective minimum is
 * capped at the factor (`effectiveMinInSyncReplicas`), so writes would then be acknowledged with fewer copies than
 * the setting asks for.
 */
function checkMinInSync(topic: LiveTopic, wanted: number, defaults: ClusterDefaults): void {
  const least = topicSettings(topic.config, defaults.topic).minInsyncReplicas;
  if (wanted >= least || topic.partitions.every((each) => targetReplicasOf(each).length <= wanted))
    return;
  throw new ApiError(
    'INVALID_REPLICATION_FACTOR',
    `replication factor ${wanted} is below min.insync.replicas of "${topic.name}" (${least}), so writes would be ` +
      'acknowledged with fewer copies: lower that setting first, or use --force (`force` in the SDK)',
  );
}
