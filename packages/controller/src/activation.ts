/**
 * The first metadata change of a newly active controller. It re-runs the leader election rules on
 * all partitions, because the previous controller may have failed halfway through a change, or may
 * have had other topic defaults. Partitions that never had a leader get one later
 * (`first-elections.ts`).
 */
import { ApiError } from '@relevo/base/errors';
import type { Uuid } from '@relevo/base/ids';
import type {
  ActivateControllerCommand,
  ClusterDefaults,
  ControllerDecision,
  EmptyAnswer,
} from './commands.ts';
import {
  buildPartitionChangeRecord,
  brokerLeaderEligibilityLookupOf,
  electionRulesOf,
} from './leaders/elections.ts';
import { featureLevelUpgradeRecords } from './cluster/feature-commands.ts';
import { METADATA_VERSION, OLDEST_RUNNING_LEVEL } from './cluster/features.ts';
import { hasNeverHadLeader } from './image.ts';
import type { ClusterImage, PartitionImage } from './image.ts';
import type { PartitionChangeRecord } from './parts/partitions.ts';
import type { MetadataRecord } from './records.ts';
import { collectPartitionIsrChanges } from './sweep.ts';
import type { PausableControllerPartitionPass } from './sweep.ts';

const OLDEST_RUNNING_LEVELS = new Map([[METADATA_VERSION, OLDEST_RUNNING_LEVEL]]);

export function* decideControllerActivation(
  image: ClusterImage,
  command: ActivateControllerCommand,
  defaults: ClusterDefaults,
): PausableControllerPartitionPass<ControllerDecision<EmptyAnswer>> {
  const records: MetadataRecord[] = [];
  if (image.clusterId === undefined) {
    records.push({ kind: 'clusterIdentity', clusterId: command.clusterId });
  } else if (image.clusterId !== command.clusterId) {
    throw new ApiError(
      'INCONSISTENT_CLUSTER_ID',
      `the metadata log belongs to cluster "${image.clusterId}", but this node is configured for ` +
        `"${command.clusterId}": correct cluster.id, or give the node an empty data directory`,
    );
  }
  // Set the feature levels at once, without first asking all nodes which levels they support. A new
  // cluster has no older nodes to ask. After --force-new-cluster, the leader epoch records below
  // cannot be written without the feature level. Any other cluster gets the oldest level that runs.
  const isNew = image.clusterId === undefined;
  const levels = isNew || command.mayLackEpochs === true ? command.features : undefined;
  records.push(...featureLevelUpgradeRecords(image, levels ?? OLDEST_RUNNING_LEVELS));
  // A cluster that an older version has created keeps that version's defaults.
  if (isNew)
    records.push(
      { kind: 'balancerChange', ...image.balancer, isAutoByDefault: true },
      { kind: 'undoDefault', isOn: true },
    );
  const conditions = brokerLeaderEligibilityLookupOf(image);
  if (command.mayLackEpochs !== true) {
    yield* collectPartitionIsrChanges(
      image,
      defaults,
      { conditions, wanted: ({ isr }) => ({ isr }) },
      records,
    );
    return { records, atomic: false, response: {} };
  }
  // Raise all leader epochs without yielding. A yield commits the records so far, and if this
  // controller then failed, the next one would not know that it must raise the remaining epochs.
  for (const topic of image.storedTopics.values()) {
    const rules = electionRulesOf(image, topic.config, defaults.topic);
    topic.partitions.forEach((partition, number) => {
      if (hasNeverHadLeader(partition)) return;
      const change = buildPartitionChangeRecord({
        topicId: topic.id,
        partition: number,
        image: partition,
        conditions,
        rules,
      });
      records.push({
        ...(change ?? emptyPartitionChange(topic.id, number)),
        ...laterEpoch(partition, change),
      });
    });
  }
  return { records, atomic: false, response: {} };
}

/** Added to leader epochs after --force-new-cluster, to exceed any epoch used in the metadata that was lost. */
const EPOCHS_PASSED = 1_000_000;

/**
 * Whether the cluster may have lost metadata through `--force-new-cluster` since leader epoch
 * `sinceEpoch`. That option makes leader epochs jump by `EPOCHS_PASSED`. Half that jump is enough
 * evidence, because the jump may have started from an outdated epoch below `sinceEpoch`.
 */
export const mayHaveForcedNewClusterSince = (
  { leaderEpoch }: PartitionImage,
  sinceEpoch = 0,
): boolean => leaderEpoch - sinceEpoch >= EPOCHS_PASSED / 2;

/**
 * Re-elects the leader after `--force-new-cluster`, with a leader epoch far above any that the lost
 * metadata may have used. Otherwise two leaders could write different records in the same epoch
 * (invariant P2).
 */
function laterEpoch(
  { leader, leaderEpoch }: PartitionImage,
  change: PartitionChangeRecord | undefined,
): Pick<PartitionChangeRecord, 'leader' | 'epochStep'> {
  const epochStep = Math.max(1, Math.min(EPOCHS_PASSED, 2 ** 30 - leaderEpoch));
  return { leader: change?.leader ?? leader, epochStep };
}

/** An empty partition change record, to which callers add the fields that they change. */
export const emptyPartitionChange = (topicId: Uuid, partition: number): PartitionChangeRecord => ({
  kind: 'partitionChange',
  topicId,
  partition,
  unclean: false,
  leader: undefined,
  isr: undefined,
  elr: undefined,
  offline: undefined,
});
