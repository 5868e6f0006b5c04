import { shareDefaultsOf } from '../../config/share-group-config.ts';
import type { ShareGroupConfig } from '../../config/share-group-config.ts';
import type { Standing } from '../../lifecycle/standing.ts';
import { QueueAdmin } from './queue-admin.ts';
import type { QueueAdminDeps } from './queue-admin.ts';
import { QueueSettings } from './queue-settings.ts';
import type { QueueSettingsDeps } from './queue-settings.ts';

export interface CreateQueueAdminDeps
  extends Omit<QueueAdminDeps, 'settings'>, Pick<QueueSettingsDeps, 'controller' | 'admin'> {
  readonly standing: Pick<Standing, 'isCurrent' | 'untilCurrent'>;
}

export function createQueueAdmin(config: ShareGroupConfig, deps: CreateQueueAdminDeps): QueueAdmin {
  const settings = new QueueSettings({
    ...deps,
    untilCurrent: () => deps.standing.untilCurrent(),
    defaults: shareDefaultsOf(config),
  });
  return new QueueAdmin({ ...deps, settings });
}
