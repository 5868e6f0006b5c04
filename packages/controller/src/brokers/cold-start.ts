/**
 * When no broker serves, the first one to be unfenced is elected for all its partitions, and hands
 * most of them back seconds later. With thousands of partitions, brokers and clients need longer to
 * follow those changes than the other brokers need to start. So the first one waits for them.
 */
import { NO_BROKER } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { hasNeverHadLeader, preferredLeader } from '../image.ts';
import type { ClusterImage, PartitionImage } from '../image.ts';

/** The wait for each partition whose preferred leader is not ready: about what a change of its leader costs. */
const WAIT_MS_PER_PARTITION = 1;
/** A shorter wait is left out, because its end is noticed only at a broker's next heartbeat. */
const WAIT_MS_MIN = 250;
const WAIT_MS_MAX = 3_000;

/** For how long the `ready` brokers stay fenced, so that other preferred leaders can be unfenced with them. */
export function coldStartUnfenceDelayMs(image: ClusterImage, ready: readonly BrokerId[]): number {
  let waitMs = 0;
  for (const { partitions } of image.storedTopics.values()) {
    for (const partition of partitions) {
      const preferred = preferredLeader(partition);
      if (!ready.includes(preferred) && mayLead(partition, preferred))
        waitMs += WAIT_MS_PER_PARTITION;
    }
  }
  return waitMs < WAIT_MS_MIN ? 0 : Math.min(waitMs, WAIT_MS_MAX);
}

/** Whether `image` has the broker's unfencing and all elections that follow from it, which may take several entries. */
export const isUnfencingComplete = (image: ClusterImage, id: BrokerId): boolean =>
  image.brokers.get(id)?.fenced === false &&
  [...image.storedTopics.values()].every(({ partitions }) =>
    partitions.every((partition) => partition.leader !== NO_BROKER || !mayLead(partition, id)),
  );

const mayLead = (partition: PartitionImage, id: BrokerId): boolean =>
  !hasNeverHadLeader(partition) && partition.isr.includes(id) && !partition.offline.includes(id);
