import {
  JOB_CONTROL_FEATURE_LEVEL,
  KEPT_WORK_LEVEL,
  METADATA_VERSION,
  finalizedFeatureLevel,
} from '@relevo/controller/cluster/features';
import type { ClusterImage } from '@relevo/controller/image';
import type { Refusal } from '@relevo/replicas/partition-io';

/** Whether all brokers let jobs be claimed, postponed and cancelled. */
export const supportsJobControl = ({ features }: ClusterImage): boolean =>
  finalizedFeatureLevel(features, METADATA_VERSION) >= JOB_CONTROL_FEATURE_LEVEL;

/** Whether all brokers keep the outcomes of jobs beyond their errors, and know deleted jobs. */
export const keepsJobOutcomes = ({ features }: ClusterImage): boolean =>
  finalizedFeatureLevel(features, METADATA_VERSION) >= KEPT_WORK_LEVEL;

/** Returns an error if the cluster's feature level is too low for `action`, such as "cancelling a job". */
export function jobControlUnsupportedError(
  image: ClusterImage,
  action: string,
): Refusal | undefined {
  if (supportsJobControl(image)) return undefined;
  const message = `${action} needs ${METADATA_VERSION} ${JOB_CONTROL_FEATURE_LEVEL}: upgrade all nodes first`;
  return { code: 'UNSUPPORTED_VERSION', message };
}
