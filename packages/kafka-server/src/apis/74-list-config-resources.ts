/** ListConfigResources: lists the resources that have settings, for tools to describe each one. */
import { ListConfigResourcesApi } from '@relevo/kafka-protocol/gen/apis';
import {
  configResource,
  listConfigResourcesResponse,
} from '@relevo/kafka-protocol/gen/list-config-resources-response';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { CONFIG_RESOURCE_TYPE } from '../config-entries.ts';

/** The first version with resource types. Version 0 lists only client metrics; Relevo has none. */
const TYPES_FROM = 1;

export const kafkaListConfigResourcesApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...ListConfigResourcesApi,
    handle: ({ resourceTypes }, { caller, client, version }) => {
      const { topics, groups } = deps.admin.listConfigured(caller);
      if (version < TYPES_FROM) return listConfigResourcesResponse();
      const brokers = deps.endpoints.all(client).map(({ nodeId }) => String(nodeId));
      const named = [
        { resourceType: CONFIG_RESOURCE_TYPE.topic, names: topics },
        { resourceType: CONFIG_RESOURCE_TYPE.broker, names: brokers },
        { resourceType: CONFIG_RESOURCE_TYPE.brokerLogger, names: brokers },
        { resourceType: CONFIG_RESOURCE_TYPE.group, names: groups },
      ];
      return listConfigResourcesResponse({
        configResources: named
          // An empty list of types asks for all types.
          .filter(
            ({ resourceType: type }) => resourceTypes.length === 0 || resourceTypes.includes(type),
          )
          .flatMap(({ resourceType, names }) =>
            names.map((resourceName) => configResource({ resourceName, resourceType })),
          ),
      });
    },
    refuse: ({ errorCode }) => listConfigResourcesResponse({ errorCode }),
  });
