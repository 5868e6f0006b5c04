import {
  KEPT_WORK_LEVEL,
  METADATA_VERSION,
  finalizedFeatureLevel,
} from '@relevo/controller/cluster/features';
import type { ClusterImage } from '@relevo/controller/image';

/** Whether all brokers keep the outcomes of jobs beyond their errors, and know deleted jobs. */
export const keepsJobOutcomes = ({ features }: ClusterImage): boolean =>
  finalizedFeatureLevel(features, METADATA_VERSION) >= KEPT_WORK_LEVEL;
