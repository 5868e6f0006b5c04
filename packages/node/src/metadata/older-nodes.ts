/**
 * Refuses a rolling upgrade from below `OLDEST_RUNNING_LEVEL`. This node would raise the cluster's
 * level, and so stop the older nodes for good. A silent node is no obstacle: it may be gone, and if it
 * comes back, it refuses that level.
 */
import { OLDEST_RUNNING_LEVEL, METADATA_VERSION } from '@relevo/controller/cluster/features';
import { StartError } from '../start-error.ts';
import { askSupportedFeatures } from './supported-features.ts';
import type { FeatureQuestionDeps } from './supported-features.ts';

/** Rejects with a StartError if a node at one of these addresses answers that it cannot run at that level. */
export async function refuseOlderNodes(
  deps: FeatureQuestionDeps,
  addresses: readonly string[],
): Promise<void> {
  const answers = await Promise.all(addresses.map((one) => askSupportedFeatures(deps, one)));
  const older = answers.flatMap((supported, at) => {
    const level = supported?.get(METADATA_VERSION)?.max ?? 0;
    return supported && level < OLDEST_RUNNING_LEVEL ? `${addresses[at]} runs at ${level}` : [];
  });
  if (older.length === 0) return;
  throw new StartError(
    'configuration',
    `a rolling upgrade needs Relevo 0.5 with ${METADATA_VERSION} ${OLDEST_RUNNING_LEVEL}, but ${older.join(', and ')}. ` +
      'Upgrade to 0.5 first, and remove metadata.version.max; or stop all nodes, and then start them with this version',
  );
}
