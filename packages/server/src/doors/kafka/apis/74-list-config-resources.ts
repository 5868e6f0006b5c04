/** ListConfigResources: everything that has settings. Tools describe the settings of each then. */
import type { Logger } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { ListConfigResourcesRequestCodec } from '@relevo/kafka/gen/list-config-resources-request';
import {
  ListConfigResourcesResponseCodec,
  configResource,
  listConfigResourcesResponse,
} from '@relevo/kafka/gen/list-config-resources-response';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { RESOURCE } from '../config-entries.ts';
import type { Endpoints } from '../endpoints.ts';

/** Version 0 asks only for client metrics. There are none. */
const TYPES_FROM = 1;

export interface ListConfigResourcesDeps {
  readonly logger: Logger;
  readonly image: () => ClusterImage;
  readonly endpoints: Endpoints;
}

export const listConfigResources = (deps: ListConfigResourcesDeps): KafkaApi =>
  api(deps, {
    key: 74,
    request: ListConfigResourcesRequestCodec,
    response: ListConfigResourcesResponseCodec,
    handle: ({ resourceTypes }, { client, version }) => {
      if (version < TYPES_FROM) return listConfigResourcesResponse();
      const brokers = deps.endpoints.all(client).map(({ nodeId }) => String(nodeId));
      const named = [
        { resourceType: RESOURCE.topic, names: [...deps.image().topicsByName.keys()] },
        { resourceType: RESOURCE.broker, names: brokers },
        { resourceType: RESOURCE.brokerLogger, names: brokers },
        { resourceType: RESOURCE.group, names: [...deps.image().groupSettings.keys()] },
      ];
      return listConfigResourcesResponse({
        configResources: named
          // No types ask for all of them.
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
