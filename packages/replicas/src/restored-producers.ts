/**
 * Producers that go on after their topic was restored. The log still has their sequence numbers, but a producer may have
 * dropped them with the topic, or have used further ones for a new topic of the same name. Not even equal bytes tell a new
 * batch from a repeat. So no batch is acknowledged as a repeat of one from before the restore (I1). The first one since:
 *
 *     the next sequence   appended at the second attempt: it may fit by chance, behind a refused batch
 *     another sequence    of a Kafka client: appended as to a new topic, because a refusal is fatal for some
 *                         of the SDK or a transaction: refused, so the client starts a new epoch, or aborts (KIP-360)
 */
import { ApiError } from '@relevo/base/errors';
import type { LeaderEpoch } from '@relevo/base/ids';
import { isMutated } from '@relevo/base/mutations';
import { StoreError } from '@relevo/base/object-store';
import { sequenceAfter } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import type { RemoteReads } from './archive/remote-reads.ts';
import type { AppendOptions } from './partition-io.ts';
import type { Partition } from './partition.ts';

/** True: treat the producer as one that the log has forgotten. Throws an ApiError to refuse the batch. */
export function returnsAfterRestore(
  partition: Partition,
  header: BatchHeader,
  { goesOn, keepsSequences }: AppendOptions,
  remote: RemoteReads,
): boolean {
  const { name, log, restoredAfterEpoch } = partition;
  if (restoredAfterEpoch === undefined || keepsSequences === true) return false;
  const { producerId, producerEpoch, baseSequence } = header;
  const entry = log.producers.entryOf(producerId);
  if (entry?.epoch !== producerEpoch || isMutated('restored-log-trusts-sequences')) return false;
  // A batch that retention has deleted has no epoch any more, and counts as old. The store is only asked about what may be a
  // repeat, so that writes go on without it.
  const isOld = ({ lastOffset }: { lastOffset: number }): boolean =>
    lastOffset >= partition.firstOffset &&
    lastOffset < partition.logStartOffset &&
    !log.producers.isNew(header)
      ? lastOffset < restoredAt(partition, restoredAfterEpoch, remote)
      : partition.epochAt(lastOffset) <= restoredAfterEpoch;
  const old = entry.batches.findLast(isOld);
  if (old === undefined) return false;
  const since = entry.batches.slice(entry.batches.indexOf(old) + 1);
  if (since.length > 0) {
    const isRepeat = since.some(({ firstSequence }) => firstSequence === baseSequence);
    if (isRepeat || log.producers.isNew(header)) return false;
  } else if (
    baseSequence === sequenceAfter(old.lastSequence, 1) ||
    (goesOn === true && !header.isTransactional)
  )
    return true;
  throw new ApiError(
    'UNKNOWN_PRODUCER_ID',
    `${name} was restored, and the sequence of producer ${producerId} does not fit any more: nothing was written; ` +
      'use a new producer id or epoch',
  );
}

function restoredAt(partition: Partition, afterEpoch: number, remote: RemoteReads): number {
  try {
    const end = remote.endOfEpoch(partition, afterEpoch as LeaderEpoch);
    if (!(end instanceof Promise)) return end.endOffset;
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
  }
  const message = `${partition.name} must ask the store whether this batch is a repeat: try again`;
  throw new ApiError('LEADER_NOT_AVAILABLE', message);
}
