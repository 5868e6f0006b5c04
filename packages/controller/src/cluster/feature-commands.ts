/** How the cluster moves to higher feature levels; see `features.ts`. */
import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type {
  BrokerStateChangedAnswer,
  ControllerDecision,
  FinalizeFeatures,
} from '../commands.ts';
import {
  UNSUPPORTED_FEATURE_UPGRADE_HINT,
  finalizedFeatureLevel,
  unsupportedFeatureMessage,
} from './features.ts';
import type { FeatureLevels, SupportedFeatures } from './features.ts';
import type { ClusterImage } from '../image.ts';
import type { FeatureLevelRecord } from '../parts/cluster.ts';

/** Throws UNSUPPORTED_VERSION if a broker cannot work with the finalized levels. */
export function checkBrokerSupportsFeatureLevels(
  image: ClusterImage,
  brokerId: BrokerId,
  supported: SupportedFeatures,
): void {
  const unsupported = unsupportedFeatureMessage(image.features, supported);
  if (unsupported === undefined) return;
  throw new ApiError(
    'UNSUPPORTED_VERSION',
    `broker ${brokerId}: ${unsupported}: ${UNSUPPORTED_FEATURE_UPGRADE_HINT}`,
  );
}

/** Records for all feature levels that are higher than the finalized ones. */
export const featureLevelUpgradeRecords = (
  image: ClusterImage,
  levels: FeatureLevels,
): readonly FeatureLevelRecord[] =>
  [...levels]
    .filter(([name, level]) => level > finalizedFeatureLevel(image.features, name))
    .map(([name, level]) => ({ kind: 'featureLevel', name, level }));

/**
 * The brokers that must support a feature level before it is finalized. Fenced brokers without
 * replicas are left out, because they are probably gone for good. If such a broker returns, it has
 * to register again, and may be refused then.
 */
export function brokersToUpgrade(image: ClusterImage): ReadonlySet<BrokerId> {
  const ids = new Set<BrokerId>();
  for (const { id, fenced } of image.brokers.values()) if (!fenced) ids.add(id);
  for (const { partitions } of image.storedTopics.values()) {
    for (const { replicas } of partitions) for (const id of replicas) ids.add(id);
  }
  return ids;
}

/**
 * Raises the cluster's feature levels. `brokers` lists the brokers that were asked which levels
 * they support; if a broker has registered since then, nothing changes.
 */
export function decideFinalizeFeatures(
  image: ClusterImage,
  { levels, brokers }: FinalizeFeatures,
): ControllerDecision<BrokerStateChangedAnswer> {
  const epochs = new Map(brokers.map(({ brokerId, brokerEpoch }) => [brokerId, brokerEpoch]));
  const isComplete = [...brokersToUpgrade(image)].every(
    (id) => epochs.get(id) === image.brokers.get(id)?.epoch,
  );
  const records = isComplete ? featureLevelUpgradeRecords(image, levels) : [];
  return { records, atomic: true, response: { changed: records.length > 0 } };
}
