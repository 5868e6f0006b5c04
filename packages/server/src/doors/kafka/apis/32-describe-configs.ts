/** DescribeConfigs: the settings of topics, of this broker, and of groups. */
import { ApiError } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import { DescribeConfigsApi } from '@relevo/kafka/gen/apis';
import type { DescribeConfigsResource } from '@relevo/kafka/gen/describe-configs-request';
import {
  describeConfigsResponse,
  describeConfigsResult,
} from '@relevo/kafka/gen/describe-configs-response';
import type { NodeConfig } from '../../../config/node-config.ts';
import type { Caller } from '../../../services/caller.ts';
import type { ApiDeps } from '../api-deps.ts';
import type { KafkaApi } from '../api.ts';
import { brokerSettings } from '../broker-settings.ts';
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
  { admin, queues, config, brokerId }: ApiDeps,
  caller: Caller,
  resource: DescribeConfigsResource,
): Promise<readonly ConfigEntry[]> {
  const { resourceType, resourceName } = resource;
  switch (resourceType) {
    case RESOURCE.topic:
      return (await admin.topicSettings(caller, resourceName)).map(topicEntry);
    case RESOURCE.broker: {
      const settings = admin.nodeSettings(caller);
      // Without an id, clients ask for what was changed for all brokers at run time. There is nothing.
      if (resourceName === '') return [];
      checkBroker(brokerId, resource);
      return brokerSettings(settings);
    }
    case RESOURCE.brokerLogger: {
      const level = admin.nodeSettings(caller)['log.level'];
      checkBroker(brokerId, resource);
      return [readOnlyEntry('root', level.toUpperCase(), TYPE.text, 'See log.level.')];
    }
    case RESOURCE.group:
      return [
        ...consumerSettings(config),
        ...(await queues.describeSettings(caller, resourceName)).map(groupEntry),
      ];
    case RESOURCE.clientMetrics:
      return [];
    default:
      throw new ApiError('INVALID_REQUEST', `${resourceKey(resource)} has no settings`);
  }
}

/** A broker knows only its own settings. */
function checkBroker(own: BrokerId, resource: DescribeConfigsResource): void {
  if (resource.resourceName === String(own)) return;
  const hint = `send the request to broker ${resource.resourceName}`;
  throw new ApiError(
    'INVALID_REQUEST',
    `this is broker ${own}, which does not know the settings of ${resourceKey(resource)}: ${hint}`,
  );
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
