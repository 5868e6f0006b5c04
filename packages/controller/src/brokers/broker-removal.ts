/**
 * Removes the registration of a broker. Only a broker that is gone and has no replicas can be removed, so
 * nothing is lost: if it starts again, it registers like a new one, unless it was being decommissioned.
 */
import { ApiError } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import type { ControllerDecision, EmptyAnswer, RemoveBroker } from '../commands.ts';
import type { BrokerImage, ClusterImage } from '../image.ts';
import type { MetadataRecord } from '../records.ts';
import { replayMetadataRecords } from '../replay.ts';
import { topicLabelOf } from '../metadata/topic-image.ts';

/** The most partitions or brokers that an error message lists. */
const NAMES_MAX = 5;

export function decideBrokerRemoval(
  image: ClusterImage,
  { brokerId, isGone }: RemoveBroker,
): ControllerDecision<EmptyAnswer> {
  const broker = registeredBroker(image, brokerId);
  if (!broker.fenced || !isGone) {
    throw new ApiError(
      'INVALID_REQUEST',
      `broker ${brokerId} is running at ${broker.peerAddress}: stop it first, or it would register again`,
    );
  }
  // Deleted topics keep their replicas for a while, so that the deletion can be undone. Purge those
  // that have a replica on this broker, because a broker with replicas cannot be removed.
  const purges = [...image.hiddenTopics.values()]
    .filter(({ partitions }) => partitions.some(({ replicas }) => replicas.includes(brokerId)))
    .map(({ id }): MetadataRecord => ({ kind: 'topicRemoval', topicId: id }));
  const removal = brokerRemovalRecords(replayMetadataRecords(image, purges, image).image, broker);
  return { records: [...purges, ...removal], atomic: true, response: {} };
}

/** Returns the broker with this id, or throws BROKER_ID_NOT_REGISTERED. */
export function registeredBroker(image: ClusterImage, id: BrokerId): BrokerImage {
  const broker = image.brokers.get(id);
  if (broker !== undefined) return broker;
  const known = [...image.brokers.keys()].sort((a, b) => a - b);
  throw new ApiError(
    'BROKER_ID_NOT_REGISTERED',
    `broker ${id} is not registered (registered: ${named(known.map(String))})`,
  );
}

/**
 * The records that remove a broker, which must share one log entry. Throws if the broker has
 * replicas.
 */
export function brokerRemovalRecords(image: ClusterImage, broker: BrokerImage): MetadataRecord[] {
  const { id: brokerId, epoch: brokerEpoch, directoryId } = broker;
  const partitions = partitionsOn(image, brokerId);
  if (partitions.length > 0) {
    throw new ApiError(
      'INVALID_REQUEST',
      `broker ${brokerId} has replicas of ${partitions.length} partitions (${named(partitions)}): ` +
        `start it again, or move them away with "relevo cluster decommission ${brokerId}"`,
    );
  }
  const removal = { kind: 'brokerRemoval', brokerId, brokerEpoch } as const;
  if (!image.decommissioning.has(brokerId)) return [removal];
  return [
    { kind: 'brokerState', brokerId, brokerEpoch, fenced: true, shuttingDown: false },
    { kind: 'brokerDecommission', brokerId, isActive: false },
    { kind: 'directoryRetirement', brokerId, directoryId },
    removal,
  ];
}

function partitionsOn(image: ClusterImage, id: BrokerId): readonly string[] {
  const found: string[] = [];
  for (const topic of image.storedTopics.values()) {
    const { partitions } = topic;
    const name = topicLabelOf(topic);
    partitions.forEach(({ replicas }, partition) => {
      if (replicas.includes(id)) found.push(partitionName(name, partition));
    });
  }
  return found;
}

const named = (names: readonly string[]): string =>
  names.length <= NAMES_MAX ? names.join(', ') : `${names.slice(0, NAMES_MAX).join(', ')}, …`;
