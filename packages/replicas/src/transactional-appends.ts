/** The leader's checks for transactional batches and markers. Each throws an ApiError or a BatchError. */
import { ApiError } from '@relevo/base/errors';
import type { ProducerEpoch, ProducerId } from '@relevo/base/ids';
import type { Crc32c } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { NO_COORDINATOR_EPOCH } from '@relevo/log/segment/markers';
import { BatchError } from '@relevo/record/batch-error';
import { NO_SEQUENCE } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { encodeControlBatch } from '@relevo/record/control-batch';
import type { AppendOptions, TransactionMarker, VerificationGuard } from './partition-io.ts';
import type { LeaderRole } from './leader-role.ts';
import type { Partition } from './partition.ts';

const INT16_MAX = 2 ** 15 - 1;
const INT32_MAX = 2 ** 31 - 1;

/**
 * Throws unless the batch's sender may append a batch with these attributes (control,
 * transactional).
 */
export function checkBatchAttributes(header: BatchHeader, options: AppendOptions): void {
  const isFromClient = options.origin === 'client';
  if (header.isControl && (isFromClient || !header.isTransactional)) {
    throw new BatchError('BAD_ATTRIBUTES', 'producers may not send control batches');
  }
  if (!header.isTransactional) return;
  if (isFromClient && header.baseSequence === NO_SEQUENCE) {
    throw new BatchError('BAD_SEQUENCE', `producer ${header.producerId} sent no sequence number`);
  }
  if (options.acks !== -1) {
    const message = `a transactional batch was sent with acks=${options.acks}: use acks=all`;
    throw new ApiError('INVALID_REQUIRED_ACKS', message);
  }
}

/**
 * Throws if a client's batch would open a transaction in this partition that its coordinator has
 * not verified, or that has ended since (KIP-890). Call it right before the append.
 */
export function checkVerificationGuard(
  { name, log }: Partition,
  { guards }: LeaderRole,
  header: BatchHeader,
  guard: VerificationGuard | undefined,
): void {
  const { producerId, producerEpoch } = header;
  if (log.producers.isInTransaction(producerId, producerEpoch)) return;
  if (guards.isValid(producerId, producerEpoch, guard)) return;
  // A duplicate batch is not appended, so its transaction need not be verified.
  if (!log.producers.isNew(header)) return;
  throw new ApiError(
    'INVALID_TXN_STATE',
    `producer ${producerId} (epoch ${producerEpoch}) has no open transaction in ${name}, or it has just ` +
      'ended: nothing was written; abort the transaction and begin a new one',
  );
}

/** Encodes a transaction marker as a control batch. Validates the id and epochs, which an operator may have typed. */
export function encodeTransactionMarker(
  { producerId, producerEpoch, coordinatorEpoch, result }: TransactionMarker,
  timestampMs: number,
  crc32c: Crc32c,
): Uint8Array {
  checkRange('producer id', producerId, 0, Number.MAX_SAFE_INTEGER);
  checkRange('producer epoch', producerEpoch, 0, INT16_MAX);
  checkRange('coordinator epoch', coordinatorEpoch, NO_COORDINATOR_EPOCH, INT32_MAX);
  return encodeControlBatch(
    { type: result, coordinatorEpoch },
    {
      producerId: producerId as ProducerId,
      producerEpoch: producerEpoch as ProducerEpoch,
      timestampMs,
    },
    crc32c,
  );
}

function checkRange(name: string, value: number, min: number, max: number): void {
  if (Number.isInteger(value) && value >= min && value <= max) return;
  const message = `the marker has ${name} ${value}: use a number from ${min} to ${max}`;
  throw new ApiError('INVALID_REQUEST', message);
}

/**
 * Throws if the producer's open transaction began before an unclean election. It may have been
 * aborted, with the marker lost in that election. With `transaction.version` 1, the producer's next
 * transaction would then continue it, and commit the aborted records.
 */
export function checkTransactionMayContinue(
  partition: Partition,
  producerId: number,
  image: ClusterImage,
): void {
  const { name, topicId, number, log } = partition;
  const uncleanEpoch = image.topicsById.get(topicId)?.partitions[number]?.uncleanEpoch ?? -1;
  const open = log.transactions.open.get(producerId as ProducerId);
  if (uncleanEpoch < 0 || open === undefined) return;
  const firstEpoch = partition.epochAt(open.firstOffset);
  if (firstEpoch < 0 || firstEpoch >= uncleanEpoch) return;
  const message = `${name} has had an unclean election during a transaction of producer ${producerId}: abort, and run the transaction again`;
  throw new ApiError('TRANSACTION_ABORTABLE', message);
}
