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
import { isMutated } from '@relevo/base/mutations';
import { sequenceAfter } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import type { AppendOptions } from './partition-io.ts';
import type { Partition } from './partition.ts';

/** True: treat the producer as one that the log has forgotten. Throws an ApiError to refuse the batch. */
export function returnsAfterRestore(
  partition: Partition,
  header: BatchHeader,
  { goesOn, keepsSequences }: AppendOptions,
): boolean {
  const { name, log, restoredAfterEpoch } = partition;
  if (restoredAfterEpoch === undefined || keepsSequences === true) return false;
  const { producerId, producerEpoch, baseSequence } = header;
  const entry = log.producers.entryOf(producerId);
  if (entry?.epoch !== producerEpoch || isMutated('restored-log-trusts-sequences')) return false;
  // A batch that retention has deleted has no epoch any more, and counts as old.
  const old = entry.batches.findLast(
    ({ lastOffset }) => partition.epochAt(lastOffset) <= restoredAfterEpoch,
  );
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
