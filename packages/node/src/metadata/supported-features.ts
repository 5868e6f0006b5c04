/** The feature levels that this node supports; see `controller/src/cluster/features.ts`. */
import { timeoutPlusConnectLatency } from '@relevo/base/connect-latency';
import type { RoundTripTimeDeps } from '@relevo/base/connect-latency';
import type { BrokerEpoch, BrokerId } from '@relevo/base/ids';
import { RpcError, createRpcRoute } from '@relevo/base/ports';
import type { Transport } from '@relevo/base/ports';
import {
  METADATA_VERSION,
  OLDEST_RUNNING_LEVEL,
  SUPPORTED_FEATURES,
  finalizedFeatureLevel,
  UNSUPPORTED_FEATURE_UPGRADE_HINT,
  unsupportedFeatureMessage,
} from '@relevo/controller/cluster/features';
import type { FeatureLevelRange, SupportedFeatures } from '@relevo/controller/cluster/features';
import { FeaturesService } from '@relevo/rpc/gen/cluster/features';
import type { SupportedFeature } from '@relevo/rpc/gen/cluster/features';
import type { NodeComponent } from '../component.ts';
import type { NodeConfig } from '../config/node-config.ts';
import { StartError } from '../start-error.ts';

const ANSWER_MS = 1000;

export interface FeatureQuestionDeps extends RoundTripTimeDeps {
  readonly transport: Transport;
}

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

/** Asks a node which levels it supports. Returns undefined if it does not answer. */
export async function askSupportedFeatures(
  deps: FeatureQuestionDeps,
  address: string,
): Promise<SupportedFeatures | undefined> {
  const channel = deps.transport.dial(address);
  try {
    const options = { deadlineMs: timeoutPlusConnectLatency(deps, ANSWER_MS) };
    const answer = await channel.call(FeaturesService.getSupportedFeatures, {}, options);
    return featuresFromWire(answer.features);
  } catch (error) {
    // The first release has no levels.
    return error instanceof RpcError && error.status === 'UNIMPLEMENTED' ? new Map() : undefined;
  } finally {
    channel.close();
  }
}

/**
 * Tells other nodes which feature levels this node supports, and stops this node if the cluster
 * uses an unsupported one. A level that is too low counts only once the `broker` is registered,
 * because the metadata log of an upgraded cluster begins with older levels.
 */
export const featureCheckComponent = (
  supported: SupportedFeatures,
  { onFatal }: { readonly onFatal: (reason: StartError) => void },
  broker:
    | { readonly brokerId: BrokerId; readonly brokerEpoch: BrokerEpoch | undefined }
    | undefined,
): NodeComponent => ({
  name: 'feature levels',
  routes: () => [
    createRpcRoute(FeaturesService.getSupportedFeatures, () =>
      Promise.resolve({ features: featuresToWire(supported) }),
    ),
  ],
  imageChanged: (_, image) => {
    const level = finalizedFeatureLevel(image.features, METADATA_VERSION);
    const epoch = broker && image.brokers.get(broker.brokerId)?.epoch;
    const isRegistered = epoch !== undefined && epoch === broker?.brokerEpoch;
    if (level < OLDEST_RUNNING_LEVEL && !isRegistered) return;
    const levels = new Map([[METADATA_VERSION, level], ...image.features]);
    const unsupported = unsupportedFeatureMessage(levels, supported);
    if (unsupported === undefined) return;
    onFatal(new StartError('configuration', `${unsupported}: ${UNSUPPORTED_FEATURE_UPGRADE_HINT}`));
  },
});
