/**
 * The first batch of a producer after its topic was restored. The log still has the producer's sequence numbers, but the
 * producer may have dropped them with the topic, or have used further ones for a new topic of the same name. Its new
 * batches must not be taken for repeats (I1), because clients count those as written:
 *
 *     a remembered batch, with its timestamp   a repeat, as usual
 *     the next sequence                        appended at the second attempt: it may fit by chance, behind a refused batch
 *     another sequence                         refused, after which clients start a new epoch (KIP-360)
 */
import { ApiError } from '@relevo/base/errors';
import { isMutated } from '@relevo/base/mutations';
import type { Clock } from '@relevo/base/ports';
import { sequenceAfter } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import type { Partition } from './partition.ts';
import type { ReturningProducers } from './returning-producers.ts';

/** Throws an ApiError to refuse the batch. Otherwise the usual rules apply. */
export function checkAfterRestore(
  partition: Partition,
  header: BatchHeader,
  returning: ReturningProducers,
  clock: Clock,
): void {
  const { name, log, leader, restoredAfterEpoch = -Infinity } = partition;
  const { producerId, producerEpoch, baseSequence, lastSequence, maxTimestamp } = header;
  const entry = log.producers.entryOf(producerId);
  const last = entry?.batches.at(-1);
  if (leader === undefined || entry?.epoch !== producerEpoch || last === undefined) return;
  if (partition.epochAt(last.lastOffset) > restoredAfterEpoch) return;
  const hasAppendTime = log.config.timestampType === 'LogAppendTime';
  const isRepeat = entry.batches.some(
    (batch) =>
      batch.firstSequence === baseSequence &&
      batch.lastSequence === lastSequence &&
      (hasAppendTime ? maxTimestamp <= batch.timestamp : maxTimestamp === batch.timestamp),
  );
  if (isRepeat || isMutated('restored-log-trusts-sequences')) return;
  const what = `${name} was restored since producer ${producerId} last wrote to it: nothing was written`;
  if (baseSequence !== sequenceAfter(last.lastSequence, 1))
    throw new ApiError('UNKNOWN_PRODUCER_ID', `${what}; use a new producer id or epoch`);
  if (returning.mayGoOn(name, leader.replica.leaderEpoch, header, clock.monotonicMs())) return;
  throw new ApiError(
    'LEADER_NOT_AVAILABLE',
    `${what}; send the batch again, after all earlier ones`,
  );
}
