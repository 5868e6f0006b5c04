/** Finds the records that exist only in the object store, and so would be lost by a reset of the archive. */
import { timeoutPlusConnectLatency } from '@relevo/base/connect-latency';
import { hasRemoteOnlyRecords } from '@relevo/controller/parts/archive';
import { topicLabelOf } from '@relevo/controller/metadata/topic-image';
import { ArchiveBrokerService } from '@relevo/rpc/gen/cluster/archive';
import type { ArchiveDeps } from './archive-deps.ts';

const ASK_MS = 5000;
const UNKNOWN = -1;

export interface RemoteOnlyRecords {
  readonly topic: string;
  readonly partition: number;
  readonly startOffset: number;
  /** The end of the range that only the object store has: the leader's local log start offset, or -1 if unknown. */
  readonly endOffset: number;
}

/** Asks the brokers where their disks' records begin. The keys are `LEADER TOPIC_ID PARTITION`. */
export async function localLogStarts(deps: ArchiveDeps): Promise<Map<string, number>> {
  const live = [...deps.image().brokers.values()].filter(({ fenced }) => !fenced);
  const localStarts = new Map<string, number>();
  const asked = live.map(async ({ id }) => {
    // Ask the broker for its local log start offsets. If it does not answer, they stay unknown.
    const { starts } = await deps.brokerCalls
      .call(id, ArchiveBrokerService.listLocalStarts, {}, timeoutPlusConnectLatency(deps, ASK_MS))
      .catch(() => ({ starts: [] }));
    for (const { topicId, partition, offset } of starts)
      localStarts.set(`${id} ${topicId} ${partition}`, offset);
  });
  await Promise.all(asked);
  return localStarts;
}

/** Lists, for each tiered partition, the offset range that is in the object store but not on the leader's disk. */
export async function remoteOnlyRecords(
  deps: ArchiveDeps,
  isStoreLost: boolean,
): Promise<RemoteOnlyRecords[]> {
  const localStarts = await localLogStarts(deps);
  const { storedTopics, pointers } = deps.image();
  return [...storedTopics.values()].flatMap((topic) =>
    topic.partitions.flatMap(({ leader }, partition) => {
      const pointer = pointers.get(topic.id)?.get(partition);
      if (pointer === undefined || !(hasRemoteOnlyRecords(pointer) || pointer.seed)) return [];
      const { startOffset } = pointer;
      const endOffset = localStarts.get(`${leader} ${topic.id} ${partition}`) ?? UNKNOWN;
      if (isStoreLost && endOffset !== UNKNOWN && endOffset <= startOffset) return [];
      return { topic: topicLabelOf(topic), partition, startOffset, endOffset };
    }),
  );
}
