import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import {
  METADATA_VERSION,
  SHARE_GROUPS_LEVEL,
  finalizedFeatureLevel,
} from '@relevo/controller/cluster/features';
import { checkShareGroupsLevel } from '@relevo/controller/settings/group-commands';
import type { ClusterImage } from '@relevo/controller/image';
import type { MetadataFreshness } from '../lifecycle/metadata-freshness.ts';

export interface ShareGroupSupportDeps {
  readonly image: () => ClusterImage;
  readonly freshness: Pick<MetadataFreshness, 'isCurrent'>;
}

/**
 * Throws UNSUPPORTED_VERSION if the cluster's feature level is too low for share groups. Clients do
 * not retry that error, so if this broker's metadata may be stale, it throws `retryCode` instead.
 */
export function checkShareGroupsSupported(
  { image, freshness }: ShareGroupSupportDeps,
  retryCode: ErrorCode = 'COORDINATOR_NOT_AVAILABLE',
): void {
  if (finalizedFeatureLevel(image().features, METADATA_VERSION) >= SHARE_GROUPS_LEVEL) return;
  if (freshness.isCurrent) return checkShareGroupsLevel(image());
  const message =
    'this broker is starting or fenced, and does not know whether the cluster has share groups: retry shortly';
  throw new ApiError(retryCode, message);
}
