/** IncrementalAlterConfigs: changes some settings of a topic or group, and parts of those that are lists. */
import { ApiError } from '@relevo/base/errors';
import { IncrementalAlterConfigsRequestCodec } from '@relevo/kafka/gen/incremental-alter-configs-request';
import type { AlterConfigsResource } from '@relevo/kafka/gen/incremental-alter-configs-request';
import {
  IncrementalAlterConfigsResponseCodec,
  alterConfigsResourceResponse,
  incrementalAlterConfigsResponse,
} from '@relevo/kafka/gen/incremental-alter-configs-response';
import { changedSettings } from '../../../services/setting-changes.ts';
import type { SettingChange } from '../../../services/setting-changes.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';
import { alterResource, resourceKey } from '../config-resources.ts';
import { handleEntries } from '../entries.ts';
import type { AlterConfigsDeps } from './33-alter-configs.ts';

/** By their numbers. */
const OPERATIONS = ['set', 'unset', 'append', 'subtract'] as const;

export const incrementalAlterConfigs = (deps: AlterConfigsDeps): KafkaApi =>
  api(deps, {
    key: 44,
    request: IncrementalAlterConfigsRequestCodec,
    response: IncrementalAlterConfigsResponseCodec,
    handle: async ({ resources, validateOnly }, { caller }) => {
      const responses = await handleEntries(deps, resources, {
        keyOf: resourceKey,
        handle: async (resource) => {
          const changes = changesOf(resource);
          await alterResource(
            deps,
            caller,
            resource,
            (present) => changedSettings(present, changes),
            validateOnly,
          );
          const { resourceType, resourceName } = resource;
          return alterConfigsResourceResponse({ resourceType, resourceName });
        },
        refuse: (error, { resourceType, resourceName }) =>
          alterConfigsResourceResponse({ ...error, resourceType, resourceName }),
      });
      return incrementalAlterConfigsResponse({ responses });
    },
    refuse: (error, { resources }) =>
      incrementalAlterConfigsResponse({
        responses: resources.map(({ resourceType, resourceName }) =>
          alterConfigsResourceResponse({ ...error, resourceType, resourceName }),
        ),
      }),
  });

const changesOf = ({ configs }: AlterConfigsResource): readonly SettingChange[] =>
  configs.map(({ name, configOperation, value }) => {
    const operation = OPERATIONS[configOperation];
    if (operation === undefined) {
      throw new ApiError('INVALID_REQUEST', `${name}: there is no operation ${configOperation}`);
    }
    if (value === null && operation !== 'unset') {
      const hint = 'give it one, or use the operation DELETE';
      throw new ApiError('INVALID_REQUEST', `${name} has no value: ${hint}`);
    }
    return { name, operation, value: value ?? '' };
  });
