/** Checks the source's Kafka API versions: can this cluster mirror it, and with which limitations? */
import { ZERO_UUID } from '@relevo/base/ids';
import { apiVersionsRequest } from '@relevo/kafka-protocol/gen/api-versions-request';
import { ApiVersionsApi, FetchApi } from '@relevo/kafka-protocol/gen/apis';
import type { MirrorValidationFindings, MirrorLink } from '../mirror-link.ts';
import { supportsApiVersion } from '../source/connection.ts';
import type { SourceTopic } from '../source/source.ts';

export async function checkMirrorSourceApiVersions(
  { name, source }: MirrorLink,
  topics: readonly SourceTopic[],
): Promise<MirrorValidationFindings> {
  const { apiKeys } = await source.call('any', ApiVersionsApi, () => apiVersionsRequest(), 0);
  const checksEpochs = supportsApiVersion(apiKeys, FetchApi, 12);
  const warnings: string[] = [];
  if (topics.some(({ id }) => id === ZERO_UUID))
    warnings.push(
      'the source has no topic ids: a topic that is created again there is noticed only by its records, and an upgrade that brings ids needs a resync',
    );
  if (!checksEpochs)
    warnings.push(
      `the source reports no diverging epoch (Fetch 12): a log that is rewritten there is noticed only by its records, so run "relevo mirror verify ${name}" before the promotion`,
    );
  return {
    warnings,
    blockers: [],
  };
}
