/** ApiVersions: the first request of most clients. They use the highest versions that both sides know. */
import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import { KAFKA_4_4_LEVEL } from '@relevo/controller/cluster/features';
import { responseFrame } from '@relevo/kafka-protocol/frames';
import type { ApiVersionsRequest } from '@relevo/kafka-protocol/gen/api-versions-request';
import {
  apiVersion,
  apiVersionsResponse,
  finalizedFeatureKey,
  supportedFeatureKey,
} from '@relevo/kafka-protocol/gen/api-versions-response';
import type { ApiVersion } from '@relevo/kafka-protocol/gen/api-versions-response';
import {
  ApiVersionsApi,
  DeleteGroupsApi,
  TxnOffsetCommitApi,
} from '@relevo/kafka-protocol/gen/apis';
import {
  MIRROR_CLIENT_ID,
  MirrorSourceKafkaExtensionApi,
} from '@relevo/kafka-protocol/mirror-source-api';
import type { TopicMetadataService } from '@relevo/services/core/topic-metadata-service';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi, KafkaCall } from '../api.ts';
import { kafkaErrorCode } from '../error-numbers.ts';
import type { ClientWorkarounds } from '../workarounds.ts';

/**
 * The Kafka feature flags that ApiVersions reports. Each is enabled (finalized) at its `level`.
 * One that `isFixed` has no lower level.
 */
const FEATURES = [
  // Enables the consumer group protocol of KIP-848.
  { name: 'group.version', level: 1 },
  // Enables the transaction protocol of KIP-890, which bumps the producer epoch in each
  // transaction.
  { name: 'transaction.version', level: 2 },
  // Enables share groups (KIP-932).
  { name: 'share.version', level: 1 },
  // Tools such as Kafbat UI take this for the version of Kafka. It is on Kafka's scale, not on that
  // of Relevo's own `metadata.version`: 28 is 4.2-IV0, with share groups. 29 adds streams groups.
  { name: 'metadata.version', level: 28, isFixed: true },
];

/** The first ApiVersions version in which clients send their software's name and version. */
const NAMED_FROM = 3;
const SOFTWARE = /^[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?$/;

function checkSoftware({ clientSoftwareName, clientSoftwareVersion }: ApiVersionsRequest): void {
  for (const text of [clientSoftwareName, clientSoftwareVersion]) {
    if (SOFTWARE.test(text)) continue;
    const hint = 'use letters, digits, - and . (not at the ends)';
    throw new ApiError(
      'INVALID_REQUEST',
      `"${text}" is not a valid client name or version: ${hint}`,
    );
  }
}

/** Tells a client that it has reached another broker than it meant to (KIP-1242). */
const REBOOTSTRAP_REQUIRED = 129;

function isForAnother(
  { clusterId, nodeId }: ApiVersionsRequest,
  { client }: KafkaCall,
  { topics, brokerId }: ApiVersionsDeps,
): boolean {
  if ((clusterId === null) !== (nodeId === -1))
    throw new ApiError('INVALID_REQUEST', 'name both the cluster and the node, or neither');
  const ownId = client.onlyBroker?.nodeId ?? brokerId;
  return clusterId !== null && (clusterId !== topics.stamp.clusterId || nodeId !== ownId);
}

/** The highest versions that `kafka.proxy` can forward below `KAFKA_4_4_LEVEL`, by API key. */
const FORWARDED_MAX: ReadonlyMap<number, number> = new Map([
  [TxnOffsetCommitApi.key, 5],
  [DeleteGroupsApi.key, 2],
]);

const forwardable = (api: ApiVersion): ApiVersion => ({
  ...api,
  maxVersion: FORWARDED_MAX.get(api.apiKey) ?? api.maxVersion,
});

const announced = (apis: Iterable<KafkaApi>, clientId?: string): readonly ApiVersion[] =>
  [...apis]
    .filter(({ key }) => key !== MirrorSourceKafkaExtensionApi.key || clientId === MIRROR_CLIENT_ID)
    .map(({ key: apiKey, announced: told, request }) => {
      const [minVersion, maxVersion] = told ?? request.versions;
      return apiVersion({ apiKey, minVersion, maxVersion });
    })
    .toSorted((a, b) => a.apiKey - b.apiKey);

export interface ApiVersionsDeps {
  readonly logger: Logger;
  readonly workarounds: ClientWorkarounds;
  readonly brokerId: BrokerId;
  readonly topics: Pick<TopicMetadataService, 'metadataVersion' | 'stamp'>;
  /** Returns all APIs that the broker serves, including ApiVersions itself. */
  readonly apis: () => Iterable<KafkaApi>;
}

export const kafkaApiVersionsApi = (deps: ApiVersionsDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...ApiVersionsApi,
    handle: (request, call) => {
      if (call.version >= NAMED_FROM) checkSoftware(request);
      if (isForAnother(request, call, deps))
        return apiVersionsResponse({ errorCode: REBOOTSTRAP_REQUIRED });
      deps.workarounds.identify(request, call);
      const { metadataVersion } = deps.topics;
      const minVersion = deps.workarounds.featureLevelMin(call);
      const apiKeys = announced(deps.apis(), call.caller.clientId);
      const mayReachOlder =
        call.client.onlyBroker !== undefined && metadataVersion < KAFKA_4_4_LEVEL;
      return apiVersionsResponse({
        apiKeys: mayReachOlder ? apiKeys.map(forwardable) : apiKeys,
        supportedFeatures: FEATURES.map(({ name, level, isFixed = false }) =>
          supportedFeatureKey({
            name,
            minVersion: isFixed ? level : minVersion,
            maxVersion: level,
          }),
        ),
        // This epoch must rise when features change, because clients trust the highest one they
        // see.
        finalizedFeaturesEpoch: metadataVersion,
        finalizedFeatures: FEATURES.map(({ name, level }) =>
          finalizedFeatureKey({ name, minVersionLevel: level, maxVersionLevel: level }),
        ),
      });
    },
    refuse: ({ errorCode }) => apiVersionsResponse({ errorCode }),
  });

/**
 * The response to an ApiVersions request that is newer than this broker supports. It lists the
 * supported versions, so that the client can retry with one of them (KIP-511).
 */
export const apiVersionsFallbackResponse = (
  apis: Iterable<KafkaApi>,
  correlationId: number,
): readonly Uint8Array[] => {
  const errorCode = kafkaErrorCode('UNSUPPORTED_VERSION');
  const message = apiVersionsResponse({ errorCode, apiKeys: announced(apis) });
  return responseFrame(ApiVersionsApi.response, message, 0, correlationId, true);
};
