/** AlterConfigs: a topic or group gets the given settings and loses all others. IncrementalAlterConfigs has replaced it. */
import { ApiError } from '@relevo/base/errors';
import { AlterConfigsRequestCodec } from '@relevo/kafka/gen/alter-configs-request';
import type { AlterConfigsResource } from '@relevo/kafka/gen/alter-configs-request';
import {
  AlterConfigsResponseCodec,
  alterConfigsResourceResponse,
  alterConfigsResponse,
} from '@relevo/kafka/gen/alter-configs-response';
import { replacedSettings } from '../../../services/setting-changes.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { alterResource, resourceKey } from '../config-resources.ts';
import type { AlterResourceDeps } from '../config-resources.ts';
import { handleEntries } from '../entries.ts';
import type { EntriesDeps } from '../entries.ts';

export type AlterConfigsDeps = EntriesDeps & AlterResourceDeps;

export const alterConfigs = (deps: AlterConfigsDeps): KafkaApi =>
  api(deps, {
    key: 33,
    request: AlterConfigsRequestCodec,
    response: AlterConfigsResponseCodec,
    handle: async ({ resources, validateOnly }, { caller }) => {
      const responses = await handleEntries(deps, resources, {
        keyOf: resourceKey,
        handle: async (resource) => {
          const wanted = settingsOf(resource);
          await alterResource(
            deps,
            caller,
            resource,
            (present) => replacedSettings(present, wanted),
            validateOnly,
          );
          const { resourceType, resourceName } = resource;
          return alterConfigsResourceResponse({ resourceType, resourceName });
        },
        refuse: (error, { resourceType, resourceName }) =>
          alterConfigsResourceResponse({ ...error, resourceType, resourceName }),
      });
      return alterConfigsResponse({ responses });
    },
    refuse: (error, { resources }) =>
      alterConfigsResponse({
        responses: resources.map(({ resourceType, resourceName }) =>
          alterConfigsResourceResponse({ ...error, resourceType, resourceName }),
        ),
      }),
  });

const settingsOf = ({ configs }: AlterConfigsResource): ReadonlyMap<string, string> =>
  new Map(
    configs.map(({ name, value }) => {
      if (value !== null) return [name, value];
      const hint = 'leave it out to reset it to its default';
      throw new ApiError('INVALID_REQUEST', `${name} has no value: ${hint}`);
    }),
  );
