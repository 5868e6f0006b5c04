/** What would become unavailable if a node stopped now. */
import { partitionName } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { describeRackShortage, meetsMinInSyncReplicasAndRacks } from '@relevo/base/in-sync';
import { registeredBroker } from '../brokers/broker-removal.ts';
import { degradedBrokers, describeDegradation } from '../brokers/degradation.ts';
import { isBrokerEligibleToLead } from '../image.ts';
import type { ClusterImage, PartitionImage } from '../image.ts';
import { minInSyncOf } from '../moves/moves.ts';
import { rackPolicyOf } from '../topics/racks.ts';
import { topicSettings } from '../settings/topic-config.ts';
import type { TopicSettings } from '../settings/topic-config.ts';

const REASONS_MAX = 20;

export interface CanStopBrokerQuery {
  readonly id: BrokerId;
  readonly voters: readonly { readonly id: number; readonly isUp: boolean }[];
  readonly topicDefaults: TopicSettings;
}

/**
 * Lists what would become unavailable if the node stopped now; an empty list means that it can
 * stop. Throws BROKER_ID_NOT_REGISTERED if the node is neither a broker nor a voter.
 */
export function reasonsNotToStopBroker(
  image: ClusterImage,
  question: CanStopBrokerQuery,
): string[] {
  const { id, voters, topicDefaults } = question;
  const voter = voters.find((one) => one.id === id);
  if (voter === undefined) registeredBroker(image, id);
  const reasons: string[] = [];
  const left = voters.filter((one) => one.isUp && one.id !== id).length;
  if (voter !== undefined && left <= voters.length / 2) {
    reasons.push(
      `the controllers would lose their majority: ${left} of ${voters.length} would be up`,
    );
  }
  // A fenced broker serves nothing, so stopping it affects no partition.
  if (image.brokers.get(id)?.fenced !== false) return reasons;
  let more = 0;
  const unmentioned = new Set(degradedBrokers(image));
  for (const { name, config, partitions } of image.topicsById.values()) {
    const settings = topicSettings(config, topicDefaults);
    const racks = rackPolicyOf(image, settings);
    partitions.forEach((partition, number) => {
      if (!partition.isr.includes(id)) return;
      const others = othersInSync(image, partition, id);
      const needed = minInSyncOf(settings, partition);
      if (meetsMinInSyncReplicasAndRacks(others, needed, racks)) return;
      for (const broker of unmentioned) {
        const isMissed =
          partition.replicas.includes(broker.id) && !partition.isr.includes(broker.id);
        if (!isMissed || reasons.length >= REASONS_MAX - 1) continue;
        unmentioned.delete(broker);
        reasons.push(`broker ${broker.id} is degraded: ${describeDegradation(broker)}`);
      }
      const shortage =
        others.length < needed
          ? `${others.length} in sync, and min.insync.replicas is ${needed}`
          : `in sync in ${describeRackShortage(others, racks)}`;
      const effect =
        others.length === 0
          ? 'would lose its leader: no other replica is in sync'
          : `would refuse writes with acks=all: ${shortage}`;
      if (reasons.length < REASONS_MAX - 1)
        reasons.push(`${partitionName(name, number)} ${effect}`);
      else more++;
    });
  }
  return more === 0 ? reasons : [...reasons, `and ${more} more`];
}

/** Whether any of this broker's partitions would have too few in-sync replicas for acks=all without the broker. */
export function isBrokerNeededForWrites(
  image: ClusterImage,
  id: BrokerId,
  defaults: TopicSettings,
): boolean {
  return [...image.topicsById.values()].some(({ config, partitions }) => {
    const settings = topicSettings(config, defaults);
    const racks = rackPolicyOf(image, settings);
    return partitions.some(
      (partition) =>
        partition.replicas.includes(id) &&
        !meetsMinInSyncReplicasAndRacks(
          othersInSync(image, partition, id),
          minInSyncOf(settings, partition),
          racks,
        ),
    );
  });
}

const othersInSync = (
  image: ClusterImage,
  { isr, offline }: PartitionImage,
  id: BrokerId,
): BrokerId[] =>
  isr.filter((one) => one !== id && isBrokerEligibleToLead(image, one) && !offline.includes(one));
