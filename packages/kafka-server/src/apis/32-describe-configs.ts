/** DescribeConfigs: the settings of topics, of this broker, and of groups. */
import { ApiError } from '@relevo/base/errors';
import { DescribeConfigsApi } from '@relevo/kafka-protocol/gen/apis';
import type { DescribeConfigsResource } from '@relevo/kafka-protocol/gen/describe-configs-request';
import {
  describeConfigsResponse,
  describeConfigsResult,
} from '@relevo/kafka-protocol/gen/describe-configs-response';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { Caller } from '@relevo/services/core/caller';
import type { ApiDeps } from '../api-deps.ts';
import type { KafkaApi } from '../api.ts';
import { brokerEntries, brokerNamed, clusterEntries, loggerEntry } from '../broker-settings.ts';
import { RESOURCE, SOURCE, TYPE, groupEntry, topicEntry } from '../config-entries.ts';
import type { ConfigEntry } from '../config-entries.ts';
import { resourceKey } from '../config-resources.ts';
import { entriesApi } from '../entries.ts';

export const describeConfigs = (deps: ApiDeps): KafkaApi =>
  entriesApi(deps, {
    ...DescribeConfigsApi,
    entriesOf: ({ resources }) => resources,
    handle: async (caller, resource, { includeSynonyms, includeDocumentation }) => {
      const { resourceType, resourceName, configurationKeys: names } = resource;
      const configs = (await entriesOf(deps, caller, resource))
        .filter(({ name }) => names === null || names.length === 0 || names.includes(name))
        .map((entry) => ({
          ...entry,
          synonyms: includeSynonyms ? entry.synonyms : [],
          documentation: includeDocumentation ? entry.documentation : null,
        }));
      return describeConfigsResult({ resourceType, resourceName, configs });
    },
    refuse: (error, resource) => describeConfigsResult({ ...resource, ...error }),
    responseOf: (results) => describeConfigsResponse({ results }),
  });

async function entriesOf(
  { admin, brokerSettings, queues, config, settings }: ApiDeps,
  caller: Caller,
  resource: DescribeConfigsResource,
): Promise<readonly ConfigEntry[]> {
  const { resourceType, resourceName } = resource;
  switch (resourceType) {
    case RESOURCE.topic:
      return (await admin.topicSettings(caller, resourceName)).map((one) =>
        topicEntry(one, settings),
      );
    case RESOURCE.broker: {
      const broker = brokerNamed(resourceName);
      const all = await brokerSettings.describe(caller, broker);
      return broker === undefined ? clusterEntries(all) : brokerEntries(all, settings.current);
    }
    case RESOURCE.brokerLogger: {
      const broker = brokerNamed(resourceName);
      return (await brokerSettings.describe(caller, broker, ['log.level'])).map(loggerEntry);
    }
    case RESOURCE.group:
      return [
        ...consumerSettings(config),
        ...(await queues.describeSettings(caller, resourceName)).map(groupEntry),
      ];
    case RESOURCE.clientMetrics:
      // Relevo has no client metrics settings. The call below is made only for its authorization
      // check.
      await brokerSettings.describe(caller, undefined);
      return [];
    default:
      throw new ApiError('INVALID_REQUEST', `${resourceKey(resource)} has no settings`);
  }
}

const consumerSettings = (config: NodeConfig): readonly ConfigEntry[] =>
  (['consumer.heartbeat.interval.ms', 'consumer.session.timeout.ms'] as const).map((name) =>
    readOnlyEntry(name, String(config[`group.${name}`]), TYPE.int, `See group.${name}.`),
  );

const readOnlyEntry = (
  name: string,
  value: string,
  configType: number,
  documentation: string,
): ConfigEntry => ({
  name,
  value,
  readOnly: true,
  configSource: SOURCE.broker,
  isSensitive: false,
  synonyms: [],
  configType,
  documentation,
});
