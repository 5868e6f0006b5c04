/** Changes of settings, for AlterConfigs and IncrementalAlterConfigs. */
import { ApiError } from '@relevo/base/errors';
import type { Admin } from '../../services/admin.ts';
import type { Caller } from '../../services/caller.ts';
import type { QueueAdmin } from '../../services/queues/queue-admin.ts';
import type { PresentSettings, WholeValues } from '../../services/setting-changes.ts';
import { RESOURCE } from './config-entries.ts';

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

export interface AlterResourceDeps {
  readonly admin: Pick<Admin, 'alterTopicConfig'>;
  readonly queues: QueueAdmin;
}

/** Throws an ApiError. */
export async function alterResource(
  { admin, queues }: AlterResourceDeps,
  caller: Caller,
  resource: Resource,
  changeOf: (present: PresentSettings) => WholeValues,
  validateOnly: boolean,
): Promise<void> {
  const { resourceType, resourceName: name } = resource;
  if (resourceType === RESOURCE.group) {
    const checked = (present: PresentSettings): WholeValues => {
      const change = changeOf(present);
      if ([...change.set.keys()].some((key) => key.startsWith('consumer.')))
        throw readOnly(resource);
      return change;
    };
    await queues.alter(caller, name, checked, validateOnly);
    return;
  }
  if (resourceType !== RESOURCE.topic) throw readOnly(resource);
  await admin.alterTopicConfig(caller, name, changeOf, validateOnly);
}

function readOnly(resource: Resource): ApiError {
  const hints: ReadonlyMap<number, string> = new Map([
    [RESOURCE.broker, 'change the configuration of the broker, and restart it'],
    [RESOURCE.brokerLogger, 'change log.level in the configuration of the broker, and restart it'],
    [
      RESOURCE.group,
      'for consumer.…, change group.consumer.… in the configuration of all brokers, and restart them',
    ],
  ]);
  const hint = hints.get(resource.resourceType) ?? 'Relevo has no such settings';
  const what = resourceKey(resource);
  return new ApiError('INVALID_REQUEST', `the settings of ${what} cannot be changed here: ${hint}`);
}
