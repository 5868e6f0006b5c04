/** DescribeConfigs: the settings of topics, of this broker, and of groups. */
import { ApiError } from '@relevo/base/errors';
import { DescribeConfigsApi } from '@relevo/kafka-protocol/gen/apis';
import type {
  DescribeConfigsRequest,
  DescribeConfigsResource,
} from '@relevo/kafka-protocol/gen/describe-configs-request';
import {
  describeConfigsResponse,
  describeConfigsResult,
} from '@relevo/kafka-protocol/gen/describe-configs-response';
import type { DescribeConfigsResult } from '@relevo/kafka-protocol/gen/describe-configs-response';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { Caller } from '@relevo/services/core/caller';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import {
  brokerConfigEntries,
  brokerIdOfConfigResource,
  clusterConfigEntries,
  loggerConfigEntry,
} from '../broker-settings.ts';
import {
  CONFIG_RESOURCE_TYPE,
  CONFIG_SOURCE,
  CONFIG_TYPE,
  groupConfigEntry,
  topicConfigEntry,
} from '../config-entries.ts';
import type { ConfigEntry } from '../config-entries.ts';
import { configResourceKey } from '../config-resources.ts';
import { handleKafkaRequestEntries } from '../entries.ts';
import type { KafkaResponseError } from '../error-numbers.ts';
import { processInSlices } from '../in-slices.ts';

/** About how many settings a topic has. Each costs as much as a partition does elsewhere. */
const TOPIC_SETTINGS = 50;
/** The limit for resources other than topics. A broker has several times as many settings. */
const OTHERS_MAX = 5_000;

export const kafkaDescribeConfigsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...DescribeConfigsApi,
    handle: async (request, { caller }) => {
      const { resources } = request;
      const others = resources.filter(
        ({ resourceType }) => resourceType !== CONFIG_RESOURCE_TYPE.topic,
      );
      checkRequestEntryCount('resources', resources.length);
      checkRequestEntryCount('brokers and groups', others.length, OTHERS_MAX);
      const handle = (resource: DescribeConfigsResource): Promise<DescribeConfigsResult> =>
        describe(deps, caller, resource, request);
      const results = await processInSlices(deps, resources, {
        key: DescribeConfigsApi.key,
        caller,
        sizeOf: () => TOPIC_SETTINGS,
        handle: (part) => handleKafkaRequestEntries(deps, part, { handle, refuse }),
      });
      return describeConfigsResponse({ results });
    },
    refuse: (error, { resources }) =>
      describeConfigsResponse({ results: resources.map((resource) => refuse(error, resource)) }),
  });

const refuse = (
  error: KafkaResponseError,
  resource: DescribeConfigsResource,
): DescribeConfigsResult => describeConfigsResult({ ...resource, ...error });

async function describe(
  deps: KafkaApiHandlerDeps,
  caller: Caller,
  resource: DescribeConfigsResource,
  { includeSynonyms, includeDocumentation }: DescribeConfigsRequest,
): Promise<DescribeConfigsResult> {
  const { resourceType, resourceName, configurationKeys: names } = resource;
  const configs = (await entriesOf(deps, caller, resource))
    .filter(({ name }) => names === null || names.length === 0 || names.includes(name))
    .map((entry) => ({
      ...entry,
      synonyms: includeSynonyms ? entry.synonyms : [],
      documentation: includeDocumentation ? entry.documentation : null,
    }));
  return describeConfigsResult({ resourceType, resourceName, configs });
}

async function entriesOf(
  { admin, brokerSettings, queues, config, settings }: KafkaApiHandlerDeps,
  caller: Caller,
  resource: DescribeConfigsResource,
): Promise<readonly ConfigEntry[]> {
  const { resourceType, resourceName } = resource;
  switch (resourceType) {
    case CONFIG_RESOURCE_TYPE.topic:
      return (await admin.topicSettings(caller, resourceName)).map((one) =>
        topicConfigEntry(one, settings),
      );
    case CONFIG_RESOURCE_TYPE.broker: {
      const broker = brokerIdOfConfigResource(resourceName);
      const all = await brokerSettings.describe(caller, broker);
      return broker === undefined
        ? clusterConfigEntries(all)
        : brokerConfigEntries(all, settings.current);
    }
    case CONFIG_RESOURCE_TYPE.brokerLogger: {
      const broker = brokerIdOfConfigResource(resourceName);
      return (await brokerSettings.describe(caller, broker, ['log.level'])).map(loggerConfigEntry);
    }
    case CONFIG_RESOURCE_TYPE.group:
      return [
        ...consumerSettings(config),
        ...(await queues.describeSettings(caller, resourceName)).map(groupConfigEntry),
      ];
    case CONFIG_RESOURCE_TYPE.clientMetrics:
      // Relevo has no client metrics settings. The call below is made only for its authorization
      // check.
      await brokerSettings.describe(caller, undefined);
      return [];
    default:
      throw new ApiError('INVALID_REQUEST', `${configResourceKey(resource)} has no settings`);
  }
}

const consumerSettings = (config: NodeConfig): readonly ConfigEntry[] =>
  (['consumer.heartbeat.interval.ms', 'consumer.session.timeout.ms'] as const).map((name) =>
    readOnlyEntry(name, String(config[`group.${name}`]), CONFIG_TYPE.int, `See group.${name}.`),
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
  configSource: CONFIG_SOURCE.broker,
  isSensitive: false,
  synonyms: [],
  configType,
  documentation,
});
