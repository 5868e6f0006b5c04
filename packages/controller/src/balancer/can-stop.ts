/** What would become unavailable if a node stopped now. */
import { partitionName } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { describeRackShortage, isEnoughInSync } from '@relevo/base/in-sync';
import { registeredBroker } from '../broker-removal.ts';
import { isEligible } from '../image.ts';
import type { ClusterImage } from '../image.ts';
import { minInSyncOf } from '../moves.ts';
import { rackPolicyOf } from '../racks.ts';
import { topicSettings } from '../topic-config.ts';
import type { TopicSettings } from '../topic-config.ts';

const REASONS_MAX = 20;

export interface StopQuestion {
  readonly id: BrokerId;
  readonly voters: readonly { readonly id: number; readonly isUp: boolean }[];
  readonly topicDefaults: TopicSettings;
}

/**
 * Lists what would become unavailable if the node stopped now; an empty list means that it can
 * stop. Throws BROKER_ID_NOT_REGISTERED if the node is neither a broker nor a voter.
 */
export function reasonsNotToStop(image: ClusterImage, question: StopQuestion): string[] {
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
  for (const { name, config, partitions } of image.topicsById.values()) {
    const settings = topicSettings(config, topicDefaults);
    const racks = rackPolicyOf(image, settings);
    partitions.forEach((partition, number) => {
      const { isr, offline } = partition;
      if (!isr.includes(id)) return;
      const others = isr.filter(
        (one) => one !== id && isEligible(image, one) && !offline.includes(one),
      );
      const needed = minInSyncOf(settings, partition);
      if (isEnoughInSync(others, needed, racks)) return;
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
