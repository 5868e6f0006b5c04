/** Describes the producers and open transactions of partitions to operators (KIP-664). */
import type { Clock } from '@relevo/base/ports';
import { NO_COORDINATOR_EPOCH } from '@relevo/log/segment/markers';
import type { ProducerStateEntry } from '@relevo/log/producers/producer-entry';
import { NO_SEQUENCE, NO_TIMESTAMP } from '@relevo/record/batch-header';
import type { KnownProducer, OpenTransaction } from './partition-io.ts';
import type { Partition } from './partition.ts';
import type { LocalReplicaRegistry } from './local-replica-registry.ts';

/**
 * Lists the producers that the partition knows, like Kafka's DescribeProducers. See
 * `PartitionIo.producers`.
 */
export const listPartitionProducers = (partition: Partition, clock: Clock): KnownProducer[] =>
  partition.log.producers.entries().map((entry) => describe(partition, entry, clock));

/**
 * Lists the open transactions of the partitions led here, without visiting producers that have
 * none. See `PartitionIo.openTransactions`.
 */
export function listOpenTransactions(table: LocalReplicaRegistry, clock: Clock): OpenTransaction[] {
  const found: OpenTransaction[] = [];
  for (const held of table.active()) {
    if (held.leader === undefined || held.isHidden || held.isMirrored) continue;
    for (const producerId of held.log.transactions.open.keys()) {
      const entry = held.log.producers.entryOf(producerId);
      if (entry === undefined) continue;
      const { transaction, ...producer } = describe(held, entry, clock);
      if (transaction !== undefined) found.push({ ...producer, transaction, held });
    }
  }
  return found;
}

function describe({ log }: Partition, entry: ProducerStateEntry, clock: Clock): KnownProducer {
  const { producerId, epoch, batches, marker } = entry;
  const open = log.transactions.open.get(producerId);
  const transaction = open && {
    firstOffset: open.firstOffset,
    startedMs: Math.round(clock.wallMs() - (clock.monotonicMs() - open.receivedMs)),
  };
  const batch = batches.at(-1);
  const isBatchLast = batch !== undefined && batch.lastOffset > (marker?.offset ?? -1);
  // The time to report as the producer's last write if that write has no entry in `batches`: it was
  // a transaction marker, or a batch without sequence numbers.
  const otherMs = transaction?.startedMs ?? marker?.timestamp ?? NO_TIMESTAMP;
  return {
    producerId,
    producerEpoch: epoch,
    lastSequence: batch?.lastSequence ?? NO_SEQUENCE,
    lastTimestampMs: isBatchLast ? batch.timestamp : otherMs,
    coordinatorEpoch: marker?.coordinatorEpoch ?? NO_COORDINATOR_EPOCH,
    transaction,
  };
}
