/**
 * Checks a batch's producer id, epoch and sequence number on the leader. It gathers the inputs of
 * `classifyProducerBatch`, from the object store if needed, and then accepts the batch or throws. Errors that
 * follow from the log alone, such as a sequence gap, are thrown by the log at the append.
 */
import { PendingObjectStoreLoad } from '@relevo/archive/loading';
import { ApiError } from '@relevo/base/errors';
import { NO_PRODUCER_ID } from '@relevo/base/ids';
import type { LeaderEpoch } from '@relevo/base/ids';
import { StoreError } from '@relevo/base/object-store';
import type { Clock } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import {
  isProducerIdIssued,
  preRestoreProducerError,
  producerIdCounterOf,
} from '@relevo/controller/cluster/producer-id-commands';
import { LogError } from '@relevo/log/files/log-error';
import { classifyProducerBatch } from '@relevo/log/producers/batch-decision';
import type { BatchSequenceDecision } from '@relevo/log/producers/batch-decision';
import type { BatchHeader } from '@relevo/record/batch-header';
import type { TieredStorageReader } from './archive/tiered-storage-reader.ts';
import { SDK_PRODUCER_RULES } from './partition-io.ts';
import type { ProducerProtocolRules } from './partition-io.ts';
import type { Partition } from './partition.ts';
import { ExpiredProducerSequenceGuard } from './expired-producer-sequence-guard.ts';

export interface ProducerSequenceValidatorDeps {
  readonly clock: Clock;
  readonly remote: TieredStorageReader;
  readonly image: () => ClusterImage;
}

export class ProducerSequenceValidator {
  readonly #deps: ProducerSequenceValidatorDeps;
  readonly #expiredProducers = new ExpiredProducerSequenceGuard();

  constructor(deps: ProducerSequenceValidatorDeps) {
    this.#deps = deps;
  }

  /**
   * Classifies a batch by its producer's state, for example as new or as a duplicate. Throws an
   * ApiError if the producer id was never issued or is fenced, or if data must first be loaded from
   * the object store. Omit `rules` for the broker's own batches, such as markers.
   */
  decide(
    partition: Partition,
    header: BatchHeader,
    rules?: ProducerProtocolRules,
  ): BatchSequenceDecision {
    if (rules !== undefined && rules.kind !== 'relay')
      this.#checkNotFenced(partition, header, rules);
    const { log, restoredAfterEpoch: lastEpoch } = partition;
    const image = this.#deps.image();
    const producer = {
      kind: (rules ?? SDK_PRODUCER_RULES).kind,
      isIdIssued: isProducerIdIssued(image, header.producerId),
      entry: log.producers.entryOf(header.producerId),
      isAdmitted: log.producers.skipsSequenceCheck(header),
    };
    const restore = lastEpoch === undefined ? undefined : { lastEpoch, log: partition };
    const decision = classifyProducerBatch(header, producer, restore);
    if (decision.kind === 'refused' && decision.reason === 'unissuedId')
      throw unissuedId(image, header);
    if (decision.kind !== 'needsRestoreOffset' || restore === undefined) return decision;
    const offset = this.#restoreOffset(partition, restore.lastEpoch);
    return classifyProducerBatch(header, producer, { ...restore, offset });
  }

  /**
   * Applies the result of `decide` for a producer's batch, right before the append. Throws an
   * ApiError if the producer must start a new epoch after a restore, must first send its earlier
   * batches, or must wait for memory.
   */
  enforce(
    partition: Partition,
    leaderEpoch: LeaderEpoch,
    header: BatchHeader,
    decision: BatchSequenceDecision,
    rules: ProducerProtocolRules = SDK_PRODUCER_RULES,
  ): void {
    const { name, log } = partition;
    const { producerId, baseSequence } = header;
    const reason = decision.kind === 'refused' ? decision.reason : undefined;
    if (reason === 'repeatAcrossRestore' || reason === 'gapAcrossRestore') {
      throw new ApiError(
        'UNKNOWN_PRODUCER_ID',
        `${name} was restored, and the sequence of producer ${producerId} does not fit any more: nothing was written; ` +
          'use a new producer id or epoch',
      );
    }
    if (reason === 'transactionNotAtZero') {
      const message = `the transaction of producer ${producerId} must start at sequence 0, not ${baseSequence}: send its earlier batches, or abort it`;
      throw new LogError('outOfOrderSequence', message);
    }
    if (decision.kind !== 'new' && decision.kind !== 'resumed') return;
    const shortage = log.producers.whyNoRoom(header);
    if (shortage !== undefined) {
      // The SDK and the relay then change their id or epoch, unless the batch may be in the log.
      if (!rules.keepsSequence && !header.isTransactional && log.producers.mayRepeatEvicted(header))
        throw new ApiError('UNKNOWN_PRODUCER_ID', `${name}: ${shortage}`);
      this.expectRetry(partition, leaderEpoch, header, rules);
      throw new ApiError(rules.retryLaterCode ?? 'THROTTLED', `${name}: ${shortage}`);
    }
    if (decision.kind === 'new') {
      if (rules.keepsSequence) this.#expiredProducers.accepted(name, header);
      return;
    }
    const nowMs = this.#deps.clock.monotonicMs();
    if (baseSequence > 0 && !this.#expiredProducers.mayResume(name, leaderEpoch, header, nowMs)) {
      const message =
        `${name} does not know producer ${producerId} any more: nothing was written; send the ` +
        'batch again, after all earlier ones';
      throw new ApiError('LEADER_NOT_AVAILABLE', message);
    }
    log.producers.skipSequenceCheck(header);
  }

  /**
   * Remembers that this batch was refused with a retriable error, so that a producer which keeps
   * its sequence cannot continue with a later batch before it has sent this one again.
   */
  expectRetry(
    { name }: Partition,
    leaderEpoch: LeaderEpoch,
    header: BatchHeader,
    rules: ProducerProtocolRules = SDK_PRODUCER_RULES,
  ): void {
    if (!rules.keepsSequence || header.producerId === NO_PRODUCER_ID) return;
    this.#expiredProducers.refused(name, leaderEpoch, header, this.#deps.clock.monotonicMs());
  }

  /**
   * Throws if the producer id was issued before the cluster was restored from a backup.
   * Transactional producers are skipped, because their coordinator fences them.
   */
  #checkNotFenced(partition: Partition, header: BatchHeader, rules: ProducerProtocolRules): void {
    const image = this.#deps.image();
    const refusal = header.isTransactional
      ? undefined
      : preRestoreProducerError(image, header.producerId);
    if (refusal === undefined) return;
    // The producer id seems to predate this cluster's restore from a backup. Accept it anyway if
    // the topic was once mirrored from another cluster, because that cluster may have issued the
    // id.
    const origin = image.topicsById.get(partition.topicId)?.history.origin;
    if (origin === 'mirror' || origin === 'restoredMirror') return;
    if (refusal.retriable && partition.leader !== undefined)
      this.expectRetry(partition, partition.leader.replica.leaderEpoch, header, rules);
    throw refusal;
  }

  /**
   * Returns the offset at which the partition was restored: the end of the leader epoch
   * `lastEpoch`. If that offset must first be read from the object store, this starts the read and
   * throws a retriable error, so that the append does not wait.
   */
  #restoreOffset(partition: Partition, lastEpoch: number): number {
    try {
      const end = this.#deps.remote.endOfEpoch(partition, lastEpoch as LeaderEpoch);
      if (!(end instanceof PendingObjectStoreLoad)) return end.endOffset;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
    }
    const message = `${partition.name} must ask the store whether this batch is a repeat: try again`;
    throw new ApiError('LEADER_NOT_AVAILABLE', message);
  }
}

function unissuedId(image: ClusterImage, { producerId }: BatchHeader): ApiError {
  // If the producer id is higher than any that this broker knows of, its metadata may just be
  // lagging. So return a retriable error.
  const isToCome = producerIdCounterOf(producerId) >= image.nextProducerId;
  return new ApiError(
    isToCome ? 'LEADER_NOT_AVAILABLE' : 'UNKNOWN_PRODUCER_ID',
    `nothing was written: this broker does not know producer id ${producerId}. Get an id from ` +
      `InitProducerId${isToCome ? '. If you just got this one there, try again shortly' : ''}`,
  );
}
