/** Gives a share group the defaults of a queue (`queue-defaults.ts`), however the queue comes to be. */
import { HANDLER_RETRY } from '@relevo/base/retry';
import { SHARE_SETTING_DEFINITIONS as SETTINGS } from '@relevo/controller/settings/group-config';
import type { QueueWorkerServiceDeps } from './queue-stream.ts';

type Deps = Pick<QueueWorkerServiceDeps, 'image' | 'queueSettings' | 'shares'>;

/** Makes a share group a queue: it gets the defaults of all settings that it has not chosen. */
export async function storeQueueDefaults(deps: Deps, group: string): Promise<void> {
  const { queueSettings, shares, image } = deps;
  const stored = image().groupSettings.get(group);
  const set = new Map([...queueSettings.defaults].filter(([name]) => stored?.has(name) !== true));
  const { retryBackoffMs, retryBackoffMaxMs, deliveryCountLimit } = queueSettings.of(group);
  const [isolation, max] = [SETTINGS.isolationLevel.name, SETTINGS.retryBackoffMaxMs.name];
  const shortensWaits =
    set.has(max) && retryBackoffMs * 2 ** (deliveryCountLimit - 2) > HANDLER_RETRY.maxMs;
  // A group that is in use keeps its isolation level, and the long waits that it may rely on.
  if ((set.has(isolation) || shortensWaits) && (await shares.describe(group)).length > 0) {
    set.delete(isolation);
    if (shortensWaits) set.set(max, String(retryBackoffMaxMs));
  }
  await queueSettings.change({ group, set, onlyIfUnset: true });
}
