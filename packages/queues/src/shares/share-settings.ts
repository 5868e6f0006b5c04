import { ApiError } from '@relevo/base/errors';
import type { ShareSettings } from '@relevo/controller/settings/group-config';
import type { ShareDeliveryRules } from '@relevo/coordination/shares/share-rules';
import type { PartitionAddressWithEpoch, OffsetQuery } from '@relevo/replicas/partition-io';
import type { SharePartitionDeps } from './share-deps.ts';

export const shareDeliveryRules = (settings: ShareSettings): ShareDeliveryRules => ({
  lockDurationMs: settings.recordLockDurationMs,
  deliveryCountLimit: settings.deliveryCountLimit,
  locksMax: settings.partitionMaxRecordLocks,
  backoffMs: settings.retryBackoffMs,
  backoffMaxMs: settings.retryBackoffMaxMs,
  backoffJitter: settings.retryBackoffJitter,
  isOrderedByKey: settings.ordering === 'key',
  hasDeadLetters: settings.deadLetterTopic !== '',
});

export const readIsolationOf = ({ isolationLevel }: ShareSettings): 'stable' | 'committed' =>
  isolationLevel === 'read_committed' ? 'stable' : 'committed';

/** Where the group starts if it has never read the partition (`share.auto.offset.reset`). */
export async function initialShareOffset(
  group: string,
  at: PartitionAddressWithEpoch,
  deps: SharePartitionDeps,
): Promise<number> {
  // Refresh the metadata: `share.auto.offset.reset` may just have been set through another broker.
  await deps.freshness.untilCurrent();
  const settings = deps.settingsOf(group);
  const reset = settings.autoOffsetReset;
  const specs: OffsetQuery['spec'][] =
    reset.kind === 'byDuration'
      ? [Math.max(0, deps.clock.wallMs() - reset.durationMs), 'latest']
      : [reset.kind];
  const upTo = readIsolationOf(settings);
  const outcomes = await deps.partitions.offsetsFor(specs.map((spec) => ({ ...at, spec, upTo })));
  const offsets = outcomes.map((outcome) => {
    if (outcome.kind === 'refused') throw new ApiError(outcome.code, outcome.message);
    return outcome.offset;
  });
  return offsets.find((offset) => offset >= 0) ?? 0;
}
