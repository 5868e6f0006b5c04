/** Changes of settings, for AlterConfigs and IncrementalAlterConfigs. */
import { ApiError } from '@relevo/base/errors';
import {
  alterConfigsResourceResponse,
  alterConfigsResponse,
} from '@relevo/kafka-protocol/gen/alter-configs-response';
import type { AlterConfigsResponse } from '@relevo/kafka-protocol/gen/alter-configs-response';
import type { Caller } from '@relevo/services/core/caller';
import type {
  CurrentSettingValues,
  ResolvedSettingChange,
} from '@relevo/services/core/setting-changes';
import type { KafkaApiHandlerDeps } from './api-deps.ts';
import type { KafkaApi, ApiMessageTypes } from './api.ts';
import { brokerIdOfConfigResource, logLevelChange } from './broker-settings.ts';
import { CONFIG_RESOURCE_TYPE } from './config-entries.ts';
import { definePerEntryApi } from './entries.ts';

export interface ConfigResource {
  readonly resourceType: number;
  readonly resourceName: string;
}

export const configResourceKey = ({ resourceType, resourceName }: ConfigResource): string =>
  `${KINDS.get(resourceType) ?? `resource type ${resourceType}`} ${resourceName}`.trim();

const KINDS: ReadonlyMap<number, string> = new Map([
  [CONFIG_RESOURCE_TYPE.topic, 'topic'],
  [CONFIG_RESOURCE_TYPE.broker, 'broker'],
  [CONFIG_RESOURCE_TYPE.brokerLogger, 'logger of broker'],
  [CONFIG_RESOURCE_TYPE.clientMetrics, 'client metrics'],
  [CONFIG_RESOURCE_TYPE.group, 'group'],
]);

interface AlterRequest<Asked> {
  readonly resources: readonly Asked[];
  readonly validateOnly: boolean;
}

/**
 * Defines an API that alters settings. `changeOf` turns a resource of the request into a change of
 * its current settings, and may throw an ApiError.
 */
export const defineAlterConfigsApi = <
  Asked extends ConfigResource,
  Request extends AlterRequest<Asked>,
>(
  deps: KafkaApiHandlerDeps,
  messages: ApiMessageTypes<Request, AlterConfigsResponse>,
  changeOf: (resource: Asked) => (present: CurrentSettingValues) => ResolvedSettingChange,
): KafkaApi =>
  definePerEntryApi(deps, {
    ...messages,
    entriesOf: ({ resources }) => resources,
    keyOf: configResourceKey,
    handle: async (caller, resource: Asked, { validateOnly }) => {
      const warning = await alterResource(deps, caller, resource, changeOf(resource), validateOnly);
      return alterConfigsResourceResponse({
        ...resource,
        ...(warning && { errorMessage: warning }),
      });
    },
    refuse: (error, resource) => alterConfigsResourceResponse({ ...resource, ...error }),
    responseOf: (responses) => alterConfigsResponse({ responses }),
  });

/** Resolves to a warning about the new settings, if there is one. */
async function alterResource(
  { admin, brokerSettings, queues }: KafkaApiHandlerDeps,
  caller: Caller,
  resource: ConfigResource,
  changeOf: (present: CurrentSettingValues) => ResolvedSettingChange,
  validateOnly: boolean,
): Promise<string | undefined> {
  const { resourceType, resourceName: name } = resource;
  if (resourceType === CONFIG_RESOURCE_TYPE.group) {
    const checked = (present: CurrentSettingValues): ResolvedSettingChange => {
      const change = changeOf(present);
      if ([...change.set.keys()].some((key) => key.startsWith('consumer.')))
        throw readOnly(resource);
      return change;
    };
    const settings = await queues.alter(caller, name, checked, validateOnly);
    return settings.find(({ warning }) => warning)?.warning;
  }
  if (
    resourceType === CONFIG_RESOURCE_TYPE.broker ||
    resourceType === CONFIG_RESOURCE_TYPE.brokerLogger
  ) {
    const wanted =
      resourceType === CONFIG_RESOURCE_TYPE.broker ? changeOf : logLevelChange(changeOf);
    await brokerSettings.alter(caller, brokerIdOfConfigResource(name), wanted, validateOnly);
    return undefined;
  }
  if (resourceType !== CONFIG_RESOURCE_TYPE.topic) throw readOnly(resource);
  await admin.alterTopicConfig(caller, name, changeOf, validateOnly);
  return undefined;
}

function readOnly(resource: ConfigResource): ApiError {
  const hint =
    resource.resourceType === CONFIG_RESOURCE_TYPE.group
      ? 'for consumer.…, change group.consumer.… in the configuration of all brokers, and restart them'
      : 'Relevo has no such settings';
  const what = configResourceKey(resource);
  return new ApiError('INVALID_REQUEST', `the settings of ${what} cannot be changed here: ${hint}`);
}
