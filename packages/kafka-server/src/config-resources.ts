/** Changes of settings, for AlterConfigs and IncrementalAlterConfigs. */
import { ApiError } from '@relevo/base/errors';
import {
  alterConfigsResourceResponse,
  alterConfigsResponse,
} from '@relevo/kafka-protocol/gen/alter-configs-response';
import type { AlterConfigsResponse } from '@relevo/kafka-protocol/gen/alter-configs-response';
import type { Caller } from '@relevo/services/core/caller';
import type { PresentSettings, WholeValues } from '@relevo/services/core/setting-changes';
import type { ApiDeps } from './api-deps.ts';
import type { KafkaApi, Messages } from './api.ts';
import { brokerNamed, levelChange } from './broker-settings.ts';
import { RESOURCE } from './config-entries.ts';
import { entriesApi } from './entries.ts';

export interface Resource {
  readonly resourceType: number;
  readonly resourceName: string;
}

export const resourceKey = ({ resourceType, resourceName }: Resource): string =>
  `${KINDS.get(resourceType) ?? `resource type ${resourceType}`} ${resourceName}`.trim();

const KINDS: ReadonlyMap<number, string> = new Map([
  [RESOURCE.topic, 'topic'],
  [RESOURCE.broker, 'broker'],
  [RESOURCE.brokerLogger, 'logger of broker'],
  [RESOURCE.clientMetrics, 'client metrics'],
  [RESOURCE.group, 'group'],
]);

interface AlterRequest<Asked> {
  readonly resources: readonly Asked[];
  readonly validateOnly: boolean;
}

/**
 * Defines an API that alters settings. `changeOf` turns a resource of the request into a change of
 * its current settings, and may throw an ApiError.
 */
export const alterApi = <Asked extends Resource, Request extends AlterRequest<Asked>>(
  deps: ApiDeps,
  messages: Messages<Request, AlterConfigsResponse>,
  changeOf: (resource: Asked) => (present: PresentSettings) => WholeValues,
): KafkaApi =>
  entriesApi(deps, {
    ...messages,
    entriesOf: ({ resources }) => resources,
    keyOf: resourceKey,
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
  { admin, brokerSettings, queues }: ApiDeps,
  caller: Caller,
  resource: Resource,
  changeOf: (present: PresentSettings) => WholeValues,
  validateOnly: boolean,
): Promise<string | undefined> {
  const { resourceType, resourceName: name } = resource;
  if (resourceType === RESOURCE.group) {
    const checked = (present: PresentSettings): WholeValues => {
      const change = changeOf(present);
      if ([...change.set.keys()].some((key) => key.startsWith('consumer.')))
        throw readOnly(resource);
      return change;
    };
    const settings = await queues.alter(caller, name, checked, validateOnly);
    return settings.find(({ warning }) => warning)?.warning;
  }
  if (resourceType === RESOURCE.broker || resourceType === RESOURCE.brokerLogger) {
    const wanted = resourceType === RESOURCE.broker ? changeOf : levelChange(changeOf);
    await brokerSettings.alter(caller, brokerNamed(name), wanted, validateOnly);
    return undefined;
  }
  if (resourceType !== RESOURCE.topic) throw readOnly(resource);
  await admin.alterTopicConfig(caller, name, changeOf, validateOnly);
  return undefined;
}

function readOnly(resource: Resource): ApiError {
  const hint =
    resource.resourceType === RESOURCE.group
      ? 'for consumer.…, change group.consumer.… in the configuration of all brokers, and restart them'
      : 'Relevo has no such settings';
  const what = resourceKey(resource);
  return new ApiError('INVALID_REQUEST', `the settings of ${what} cannot be changed here: ${hint}`);
}
