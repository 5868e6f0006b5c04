/** The feature levels that this node supports; see `controller/src/cluster/features.ts`. */
import { createRpcRoute } from '@relevo/base/ports';
import {
  METADATA_VERSION,
  SUPPORTED_FEATURES,
  UNSUPPORTED_FEATURE_UPGRADE_HINT,
  unsupportedFeatureMessage,
} from '@relevo/controller/cluster/features';
import type { FeatureLevelRange, SupportedFeatures } from '@relevo/controller/cluster/features';
import { FeaturesService } from '@relevo/rpc/gen/cluster/features';
import type { SupportedFeature } from '@relevo/rpc/gen/cluster/features';
import type { NodeComponent } from '../component.ts';
import type { NodeConfig } from '../config/node-config.ts';
import { StartError } from '../start-error.ts';

/**
 * The feature levels that this node supports: those that this version knows (`known`), capped by
 * `metadata.version.max`.
 */
export function supportedFeatures(
  config: Pick<NodeConfig, 'metadata.version.max'>,
  known: SupportedFeatures = SUPPORTED_FEATURES,
): SupportedFeatures {
  const limit = config['metadata.version.max'];
  const { min, max } = known.get(METADATA_VERSION) ?? { min: 0, max: 0 };
  return new Map([...known, [METADATA_VERSION, { min, max: Math.min(max, limit ?? max) }]]);
}

export const featuresToWire = (supported: SupportedFeatures): SupportedFeature[] =>
  [...supported].map(([name, range]) => ({ name, ...range }));

export const featuresFromWire = (features: readonly SupportedFeature[]): SupportedFeatures =>
  new Map(features.map(({ name, min, max }): [string, FeatureLevelRange] => [name, { min, max }]));

/**
 * Tells other nodes which feature levels this node supports, and stops this node if the cluster
 * uses an unsupported one.
 */
export const featureCheckComponent = (
  supported: SupportedFeatures,
  { onFatal }: { readonly onFatal: (reason: StartError) => void },
): NodeComponent => ({
  name: 'feature levels',
  routes: () => [
    createRpcRoute(FeaturesService.getSupportedFeatures, () =>
      Promise.resolve({ features: featuresToWire(supported) }),
    ),
  ],
  imageChanged: (_, { features }) => {
    const unsupported = unsupportedFeatureMessage(features, supported);
    if (unsupported === undefined) return;
    onFatal(new StartError('configuration', `${unsupported}: ${UNSUPPORTED_FEATURE_UPGRADE_HINT}`));
  },
});
