/**
 * The settings in which a queue differs from a share group of Kafka's clients. Kafka's defaults would
 * skip the jobs that are already waiting, deliver those of aborted transactions, and use up a job's
 * attempts within milliseconds. They are stored with the queue, so that all brokers apply them.
 */
import { HANDLER_RETRY } from '@relevo/base/retry';
import type { ClusterImage } from '@relevo/controller/image';
import { SHARE_SETTING_DEFINITIONS as SETTINGS } from '@relevo/controller/settings/group-config';
import type { ShareSettings } from '@relevo/controller/settings/group-config';

/** Returns a queue's defaults by the names of their settings. `broker` has the defaults of share groups. */
export function queueDefaults(broker: ShareSettings): Map<string, string> {
  const defaults = new Map([
    [SETTINGS.autoOffsetReset.name, 'earliest'],
    [SETTINGS.isolationLevel.name, 'read_committed'],
    [SETTINGS.retryBackoffMs.name, String(HANDLER_RETRY.initialMs)],
    [SETTINGS.retryBackoffMaxMs.name, String(HANDLER_RETRY.maxMs)],
  ]);
  // A limit that the operator has chosen for all groups holds for queues too.
  if (broker.deliveryCountLimit === SETTINGS.deliveryCountLimit.schema.byDefault)
    defaults.set(SETTINGS.deliveryCountLimit.name, String(HANDLER_RETRY.attempts));
  defaults.set(SETTINGS.retryBackoffJitter.name, String(HANDLER_RETRY.jitter));
  return defaults;
}

/** Whether a group has been given a queue's defaults. Kafka lacks the settings that show it. */
export function hasQueueDefaults({ groupSettings }: ClusterImage, group: string): boolean {
  const { retryBackoffMs, retryBackoffMaxMs, retryBackoffJitter } = SETTINGS;
  return [retryBackoffMs, retryBackoffMaxMs, retryBackoffJitter].every(
    ({ name }) => groupSettings.get(group)?.has(name) === true,
  );
}
