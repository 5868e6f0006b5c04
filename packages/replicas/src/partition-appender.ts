/**
 * Appends batches on the leader. Per batch, in the event-loop turn in which it arrives:
 *
 *     find the partition ─> epoch, lease, in-sync size ─> header, CRC, records ─> the log
 *        ─> the same bytes to the followers' streams ─> a sync when the turn ends (fsync-scheduler.ts)
 *
 * `done` is called when `acks` is satisfied: for -1 when the high watermark has passed the batch,
 * for 1 and 0 when the local log is synced. The records are validated, but not decoded further or
 * copied, and no promise is created per batch.
 *
 * The files of a new log are created off the event loop before its first append. A compressed batch
 * is decompressed only to check it, in later turns, after the CRC check and before the append;
 * see decompression-queues.ts. The state of the partition is checked again right before the append.
 */
import { defined } from '@relevo/base/assert';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { describeRackShortage, spansMinInSyncRacks } from '@relevo/base/in-sync';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import type { Clock, Crc32c, Logger, Timers } from '@relevo/base/ports';
import type { ClusterImage, LiveOrSoftDeletedTopic } from '@relevo/controller/image';
import {
  topicBatchSizeLimitOf,
  batchTooLargeMessage,
} from '@relevo/controller/cluster/size-limits';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import { topicStateVerdict, topicStateError } from '@relevo/controller/topics/topic-state';
import { LogError } from '@relevo/log/files/log-error';
import { batchValidationLimitsOf } from '@relevo/log/partition/leader-batch';
import { isRepeatedProducerBatch } from '@relevo/log/producers/batch-decision';
import type { AppendResult } from '@relevo/log/segment/log-types';
import { BatchError } from '@relevo/record/batch-error';
import { readBatchHeader } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import type { CompressionCodecs } from '@relevo/record/compression';
import { validateBatch } from '@relevo/record/validate';
import { COPY_HEADERS_BYTES_MAX, isBatchOfOneCopy } from '@relevo/record/job-copies';
import type { TieredStorageReader } from './archive/tiered-storage-reader.ts';
import { DecompressionQueues, needsDecompressionOrRewrite } from './decompression-queues.ts';
import type { BatchAwaitingAppend } from './decompression-queues.ts';
import type { ExtendedBrokerLeases } from './extended-leases.ts';
import type { LeaderRole, WaitingAppend } from './leader-role.ts';
import { invalidBrokerLeaseError } from './lease.ts';
import type { BrokerLease } from './lease.ts';
import { appendMirroredBatches, checkTopicStateAllowsWrites } from './mirrored-logs.ts';
import { SDK_PRODUCER_RULES } from './partition-io.ts';
import type {
  AppendOptions,
  AppendOutcome,
  AppendRefusal,
  PreAppendCheck,
  PartitionAddress,
  ProducerProtocolRules,
  TransactionMarker,
  TransactionVerificationNeed,
} from './partition-io.ts';
import type { PartitionMetrics } from './partition-metrics.ts';
import type { LocalReplicaRegistry } from './local-replica-registry.ts';
import type { Partition } from './partition.ts';
import { ProducerSequenceValidator } from './producer-sequence-validator.ts';
import { InvalidRecordsError, leadershipError } from './refusals.ts';
import { DuplicateBatchContentVerifier } from './duplicate-batch-content-verifier.ts';
import {
  checkTransactionMayContinue,
  checkVerificationGuard,
  checkBatchAttributes,
  encodeTransactionMarker,
} from './transactional-appends.ts';

/**
 * The minimum timeout for appends with acks=1 or acks=0, whatever the request says. They wait only
 * for the local fsync. If a slow fsync made them time out, a non-idempotent producer would retry
 * and write the batch twice. Clients usually wait about this long for a response.
 */
const OWN_TIMEOUT_MIN_MS = 30_000;
/**
 * How long pending appends still wait after the broker's lease has expired. If this process was
 * only paused, the followers' acknowledgements may already be in the socket.
 */
const LEASELESS_MS_MAX = 400;
/** Transactions always wait for all in-sync replicas. */
const IN_TRANSACTION = { acks: -1, leaderEpoch: -1 } as const;

export interface PartitionAppenderDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly codecs: CompressionCodecs;
  readonly crc32c: Crc32c;
  readonly table: LocalReplicaRegistry;
  readonly remote: TieredStorageReader;
  readonly metrics: PartitionMetrics;
  readonly image: () => ClusterImage;
  /** A client needs the partition now: if it is queued to be opened, open it next. */
  readonly prioritize: (topicId: string, partition: number) => void;
  readonly settingsOf: (topic: LiveOrSoftDeletedTopic) => TopicSettings;
  readonly lease: BrokerLease;
  readonly extendedLeases: ExtendedBrokerLeases;
}

type Done = (outcome: AppendOutcome) => void;

/**
 * A produced batch that waits to be appended, because it or an earlier batch is still being
 * validated, or because the log's files have yet to be created.
 */
interface CheckedAppend extends BatchAwaitingAppend {
  readonly at: PartitionAddress;
  readonly options: AppendOptions;
  readonly done: Done;
}

interface Wait extends Pick<AppendOptions, 'acks'> {
  readonly wallMs: number;
  readonly deadlineMs: number;
  readonly done: Done;
}

export class PartitionAppender {
  readonly #deps: PartitionAppenderDeps;
  readonly #decompressionQueues: DecompressionQueues<CheckedAppend>;
  readonly #producers: ProducerSequenceValidator;
  readonly #duplicateChecks: DuplicateBatchContentVerifier;
  #stopping = false;

  constructor(deps: PartitionAppenderDeps) {
    this.#deps = deps;
    this.#producers = new ProducerSequenceValidator(deps);
    this.#duplicateChecks = new DuplicateBatchContentVerifier(deps);
    this.#decompressionQueues = new DecompressionQueues({ ...deps, ready: this.#appendValidated });
  }

  /** Refuses new batches from now on, and all that are not appended yet. */
  stop(): void {
    this.#stopping = true;
    this.#decompressionQueues.drain((partition, { done }) => {
      const message = `${partition.name}: this broker is stopping, nothing was written: use another broker`;
      done(notWritten('SHUTTING_DOWN', message));
    });
  }

  /**
   * Validates and appends one record batch as leader, and calls `done` once with the outcome. See
   * `PartitionIo.append`.
   */
  append(at: PartitionAddress, batch: Uint8Array, options: AppendOptions, done: Done): void {
    try {
      this.#deps.prioritize(at.topicId, at.partition);
      const partition = this.#requireWritable(at, options);
      const maxBytes = options.maxBytes ?? this.#checkSize(partition, batch);
      if (maxBytes > partition.log.config.maxMessageBytes) options = { ...options, maxBytes };
      const limits = batchValidationLimitsOf(
        partition.log.config,
        this.#deps.clock.wallMs(),
        maxBytes,
      );
      const header = validateBatch(batch, 0, batch.length, this.#deps.crc32c, limits);
      checkBatchAttributes(header, options);
      const isReady =
        !needsDecompressionOrRewrite(header, options) && partition.log.acceptsNow(batch.length);
      const appendsNow = isReady && !this.#decompressionQueues.isBusy(partition);
      this.#admit(partition, header, options, appendsNow ? 'append' : 'queue');
      const { acks, timeoutMs } = options;
      const waitMs = acks === -1 ? timeoutMs : Math.max(timeoutMs, OWN_TIMEOUT_MIN_MS);
      const deadlineMs = this.#deps.clock.monotonicMs() + waitMs;
      if (appendsNow) {
        this.#append(partition, batch, header, options, deadlineMs, done);
        return;
      }
      const checked = { bytes: batch, header, limits, deadlineMs, at, options, done };
      this.#decompressionQueues.enqueue(partition, checked);
    } catch (error) {
      const refusal = this.#refusalFor(error, at, options.producerRules);
      if (refusal === undefined) throw error;
      done(refusal);
    }
  }

  /**
   * Checks whether the producer has an open transaction in the partition. If not, returns a
   * verification guard (KIP-890) for the append that will begin one. See `PartitionIo.verify`.
   */
  verify(
    at: PartitionAddress,
    producerId: number,
    producerEpoch: number,
  ): TransactionVerificationNeed {
    try {
      this.#deps.prioritize(at.topicId, at.partition);
      const partition = this.#requireLeader(at, IN_TRANSACTION);
      checkTopicStateAllowsWrites(this.#deps.image(), partition);
      if (partition.log.producers.isInTransaction(producerId, producerEpoch)) {
        checkTransactionMayContinue(partition, producerId, this.#deps.image());
        return 'ongoing';
      }
      return roleOf(partition).guards.take(producerId, producerEpoch);
    } catch (error) {
      const refusal = this.#refusalFor(error, at);
      if (refusal === undefined) throw error;
      return refusal;
    }
  }

  /**
   * Appends a transaction marker; see `PartitionIo.appendMarker`. The marker overtakes batches that
   * are still being validated. Any such batches of its own transaction were not acknowledged, and
   * are refused afterwards.
   */
  appendMarker(
    at: PartitionAddress,
    marker: TransactionMarker,
    timeoutMs: number,
    done: Done,
  ): void {
    const { clock, crc32c, image } = this.#deps;
    const options: AppendOptions = { ...IN_TRANSACTION, origin: 'service', timeoutMs };
    try {
      this.#deps.prioritize(at.topicId, at.partition);
      const partition = this.#requireWritable(at, options, true);
      const wallMs = clock.wallMs();
      const batch = encodeTransactionMarker(marker, wallMs, crc32c);
      const header = readBatchHeader(batch);
      checkBatchAttributes(header, options);
      // Called only to validate the producer id: a transaction marker has no sequence number.
      this.#producers.decide(partition, header);
      const { log } = partition;
      const { guards, replica } = roleOf(partition);
      const repeat = log.producers.checkMarker(marker);
      guards.markerArrived(marker);
      const deadlineMs = clock.monotonicMs() + timeoutMs;
      const isOpen = log.transactions.open.has(header.producerId);
      if (!isOpen && topicStateVerdict(image(), partition.topicId, 'append') === 'frozen') {
        this.#omitMarker(partition, deadlineMs, done);
        return;
      }
      if (repeat === undefined) this.#checkAcceptsNewBatches(partition, options, header);
      const result = repeat ?? log.appendAsLeader(batch, replica.leaderEpoch, wallMs);
      this.#replicate(partition, batch, result, { acks: -1, wallMs, deadlineMs, done });
    } catch (error) {
      const refusal = this.#refusalFor(error, at);
      if (refusal === undefined) throw error;
      done(refusal);
    }
  }

  /**
   * Acknowledges a transaction marker without writing it. That is done if the topic is frozen
   * (read-only) and the transaction has no records here, so that the producer can still abort.
   * Throws a retriable error if another replica might have records of the transaction.
   */
  #omitMarker(partition: Partition, deadlineMs: number, done: Done): void {
    const { lease } = this.#deps;
    const role = roleOf(partition);
    if (!lease.isCertain() || !partition.knowsLatest || role.replica.mayLackRecords) {
      void lease.untilCertain();
      throw new ApiError('NOT_ENOUGH_REPLICAS', notHeard(partition.name));
    }
    // This may be a retry of a marker that is in the log, but not replicated yet. So answer only
    // when the high watermark has reached the current log end.
    const place = { baseOffset: partition.log.logEndOffset, leaderEpoch: role.replica.leaderEpoch };
    const waiting = { ...place, logAppendTimeMs: -1, repeatedTimestampMs: undefined, done };
    role.waitingForAll.add(place.baseOffset, deadlineMs, waiting);
    role.acknowledgeSatisfied();
  }

  /**
   * Appends batches that a mirror has copied from its source cluster, without the checks for
   * producers. See `MirroredPartitionWriter.append`.
   */
  async appendMirrored(
    at: PartitionAddress,
    run: Uint8Array,
    { leaderEpoch, timeoutMs }: Pick<AppendOptions, 'leaderEpoch' | 'timeoutMs'>,
  ): Promise<AppendOutcome> {
    const { clock } = this.#deps;
    try {
      const { log } = this.#requireLeader(at, { acks: -1, leaderEpoch });
      if (!log.acceptsNow(run.length)) await log.prepareForAppends();
      const partition = this.#requireLeader(at, { acks: -1, leaderEpoch });
      const role = roleOf(partition);
      if (!partition.mayAppend) return notWritten('NOT_ENOUGH_REPLICAS', notHeard(partition.name));
      const place = { baseOffset: log.logEndOffset, leaderEpoch: role.replica.leaderEpoch };
      const now = { wallMs: clock.wallMs(), monotonicMs: clock.monotonicMs() };
      appendMirroredBatches(partition, role, run, now);
      return await new Promise((done) => {
        const waiting = { ...place, logAppendTimeMs: -1, repeatedTimestampMs: undefined, done };
        role.waitingForAll.add(log.logEndOffset, now.monotonicMs + timeoutMs, waiting);
        role.acknowledgeSatisfied();
      });
    } catch (error) {
      const refusal = this.#refusalFor(error, at);
      if (refusal === undefined) throw error;
      return refusal;
    }
  }

  /**
   * Appends or refuses a queued batch, once it has been checked and all earlier batches of its
   * partition are done.
   */
  readonly #appendValidated = (
    partition: Partition,
    { at, bytes, header, limits, options, deadlineMs, preAppendCheck, done }: CheckedAppend,
    failure: Error | undefined,
  ): void => {
    try {
      if (failure !== undefined) throw failure;
      // Meanwhile the replica may have lost its leadership, or have been removed.
      const led = this.#requireWritable(at, options);
      this.#admit(led, header, options, 'append');
      if (preAppendCheck !== undefined)
        this.#runPreAppendCheck(led, options, header, preAppendCheck);
      // The batch was within the topic's size limit, but the broker may have re-encoded it into a
      // larger one. Allow that size, up to the limit of all topics.
      const maxBytes = Math.max(limits.maxBytes, Math.min(bytes.length, BATCH_BYTES_MAX));
      this.#append(led, bytes, header, { ...options, maxBytes }, deadlineMs, done);
    } catch (error) {
      const refusal = this.#refusalFor(error, at, options.producerRules);
      if (refusal !== undefined) {
        done(refusal);
        return;
      }
      // Log an internal error and answer the producer here, instead of throwing. This code runs
      // asynchronously, so no request handler would catch the exception.
      const { name } = partition;
      this.#deps.logger.error('an append failed', {
        partition: name,
        error: errorMessageOf(error),
      });
      const message = `${name}: the batch could not be appended: ${errorMessageOf(error)}`;
      done(notWritten('UNKNOWN_SERVER_ERROR', message));
    }
  };

  /** Answers the requests whose timeout has passed. Called periodically. */
  expire(nowMs: number): void {
    this.#decompressionQueues.expire(nowMs, (partition, { done }) => {
      const message = `${partition.name}: the batch was not appended before its timeout, nothing was written`;
      done(notWritten('REQUEST_TIMED_OUT', message));
    });
    for (const partition of this.#deps.table.active()) {
      partition.leader?.expire(nowMs);
      this.#reviewLease(partition, nowMs);
    }
  }

  /**
   * Fails the waiting acks=all appends once this broker's lease from the controller has expired.
   * The broker may be cut off from the network, and then never learns that another one leads.
   */
  #reviewLease(partition: Partition, nowMs: number): void {
    const { lease, extendedLeases } = this.#deps;
    const role = partition.leader;
    if (role === undefined) return;
    const waitsForOthers = role.waitingForAll.size > 0 && role.replica.isr.length > 1;
    if (!waitsForOthers || lease.isValidOrExtended() || extendedLeases.covers(partition))
      role.leaselessSinceMs = undefined;
    else if (nowMs - (role.leaselessSinceMs ??= nowMs) >= LEASELESS_MS_MAX)
      role.refuseWaitingAppends();
  }

  /** Returns the partition if this broker leads it and the sender may write to it, else throws an ApiError. */
  #requireWritable(at: PartitionAddress, options: AppendOptions, isMarker = false): Partition {
    const partition = this.#requireLeader(at, options, isMarker);
    if (options.origin === 'client') this.#checkNotInternal(partition);
    checkTopicStateAllowsWrites(this.#deps.image(), partition);
    return partition;
  }

  /**
   * Throws unless the producer's state and the partition's replicas allow the batch. A batch that
   * goes into the queue comes here again before its append. Only then is its sequence enforced,
   * because the batches ahead of it will change the producer's state.
   */
  #admit(
    partition: Partition,
    header: BatchHeader,
    options: AppendOptions,
    nextStep: 'append' | 'queue',
  ): void {
    const decision = this.#producers.decide(partition, header, options.producerRules);
    if (!isRepeatedProducerBatch(decision))
      this.#checkAcceptsNewBatches(partition, options, header);
    if (nextStep === 'queue') return;
    const { leaderEpoch } = roleOf(partition).replica;
    this.#producers.enforce(partition, leaderEpoch, header, decision, options.producerRules);
  }

  /** Returns the partition if this broker may append to it now, else throws an ApiError. */
  #requireLeader(
    at: PartitionAddress,
    { leaderEpoch, acks }: Pick<AppendOptions, 'leaderEpoch' | 'acks'>,
    isMarker = false,
  ): Partition {
    if (this.#stopping) {
      throw new ApiError('SHUTTING_DOWN', 'this broker is stopping: use another broker');
    }
    const partition = this.#deps.table.find(at.topicId, at.partition);
    const { lease, image } = this.#deps;
    const needsAll = acks === -1;
    const hasLease = lease.isValid() || (needsAll && this.#hasExtendedLease(partition));
    const refusal = hasLease
      ? leadershipError(image(), at, leaderEpoch, partition, isMarker)
      : invalidBrokerLeaseError(lease);
    if (refusal !== undefined) throw new ApiError(refusal.code, refusal.message);
    const led = defined(partition, 'a partition that is not refused exists');
    led.wake();
    return led;
  }

  /**
   * Whether acks=all appends may go on although contact with the controller is lost. They may if
   * the followers still confirm this broker as leader, or for a grace period if CPU overload delays
   * its heartbeats. Always false with unclean elections, which could replace this leader unnoticed.
   */
  #hasExtendedLease(partition: Partition | undefined): boolean {
    const { lease, extendedLeases, image, settingsOf } = this.#deps;
    // Followers cannot extend the lease of a mirrored partition. Without the controller, this
    // broker would not learn that the mirroring has ended, and would keep copying.
    if (partition?.isMirrored === false && extendedLeases.covers(partition)) return true;
    const topic = partition && image().topicsById.get(partition.topicId);
    if (topic === undefined || settingsOf(topic).uncleanLeaderElectionEnable) return false;
    return lease.isValidOrExtended();
  }

  /**
   * Throws MESSAGE_TOO_LARGE if the batch exceeds the partition's size limit. Returns that limit,
   * in bytes.
   */
  #checkSize({ name, log }: Partition, batch: Uint8Array): number {
    const { length } = batch;
    const limit = topicBatchSizeLimitOf(log.config.maxMessageBytes);
    if (length <= limit.bytes) return limit.bytes;
    // The copy of a failed job has more headers than the job, which may have been at the limit.
    const bytes = limit.bytes + COPY_HEADERS_BYTES_MAX;
    if (length <= bytes && isBatchOfOneCopy(batch)) return bytes;
    throw new ApiError('MESSAGE_TOO_LARGE', `${name}: ${batchTooLargeMessage(length, limit)}`);
  }

  #checkNotInternal({ topicId, topic }: Partition): void {
    if (this.#deps.image().topicsById.get(topicId)?.internal !== true) return;
    const message = `"${topic}" is an internal topic: clients can only read it`;
    throw new ApiError('INVALID_TOPIC_EXCEPTION', message);
  }

  #append(
    partition: Partition,
    batch: Uint8Array,
    header: BatchHeader,
    options: AppendOptions,
    deadlineMs: number,
    done: Done,
  ): void {
    const { acks, origin, guard, maxBytes, baseOffset: wanted } = options;
    const { producerRules = SDK_PRODUCER_RULES } = options;
    const { log } = partition;
    if (options.isWithdrawn?.() === true) {
      const message = `${partition.name}: the batch must follow an earlier one, which was refused`;
      throw new ApiError('OUT_OF_ORDER_SEQUENCE_NUMBER', message);
    }
    if (wanted !== undefined && log.logEndOffset !== wanted) {
      const message = `${partition.name} ends at offset ${log.logEndOffset}, not at ${wanted}: an earlier batch is missing`;
      throw new ApiError('OUT_OF_ORDER_SEQUENCE_NUMBER', message);
    }
    const role = roleOf(partition);
    if (header.isTransactional && origin === 'client')
      checkVerificationGuard(partition, role, header, guard);
    const wallMs = this.#deps.clock.wallMs();
    const timestampMs = log.config.timestampType === 'LogAppendTime' ? wallMs : header.maxTimestamp;
    log.noteArrival(timestampMs, wallMs);
    const result = log.appendAsLeader(batch, role.replica.leaderEpoch, wallMs, maxBytes);
    // A crash may have kept the first copy of the batch, but not the note of its arrival.
    if (result.kind === 'duplicate') log.noteArrival(timestampMs, wallMs, result.baseOffset);
    if (header.isTransactional && result.kind === 'appended') role.guards.remove(header.producerId);
    const mustCompare = result.kind === 'duplicate' && producerRules.mayReuseSequences;
    const answer = mustCompare
      ? this.#duplicateChecks.withDuplicateCheck(done, partition, batch, result)
      : done;
    this.#replicate(partition, batch, result, { acks, wallMs, deadlineMs, done: answer });
  }

  /** Sends a new batch to the followers, and answers when `acks` is satisfied. */
  #replicate(
    partition: Partition,
    batch: Uint8Array,
    result: AppendResult,
    { acks, wallMs, deadlineMs, done }: Wait,
  ): void {
    const { log } = partition;
    const role = roleOf(partition);
    const { replica } = role;
    const { baseOffset, nextOffset } = result;
    const isRepeat = result.kind === 'duplicate';
    let logAppendTimeMs = -1;
    if (log.config.timestampType === 'LogAppendTime') {
      logAppendTimeMs = isRepeat ? result.timestamp : wallMs;
    }
    const waiting: WaitingAppend = {
      baseOffset,
      leaderEpoch: isRepeat ? partition.epochAt(baseOffset) : replica.leaderEpoch,
      logAppendTimeMs,
      repeatedTimestampMs: isRepeat ? result.timestamp : undefined,
      done,
    };
    // A duplicate waits like any other batch: the original may not be committed yet.
    if (acks === -1) role.waitingForAll.add(nextOffset, deadlineMs, waiting);
    else role.waitingForLocalSync.add(nextOffset, deadlineMs, waiting);
    if (isRepeat) {
      role.acknowledgeSatisfied();
    } else {
      this.#deps.metrics.producedBytes.add(batch.length);
      partition.traffic.produced(batch.length, nextOffset - baseOffset);
      role.appended(batch, baseOffset, nextOffset, this.#deps.clock.monotonicMs());
    }
  }

  /**
   * Runs the caller's validation of a batch, and throws its error. Sequence numbers are checked
   * first: a duplicate is not validated, and an out-of-order batch gets the sequence error.
   */
  #runPreAppendCheck(
    partition: Partition,
    { producerRules }: AppendOptions,
    header: BatchHeader,
    preAppendCheck: PreAppendCheck,
  ): void {
    const { name, log } = partition;
    const { replica } = roleOf(partition);
    let refusal = log.producers.check(header) === undefined ? preAppendCheck() : undefined;
    if (refusal === undefined) return;
    // After a final error, the producer resends the batch's valid records as a new batch. But
    // another replica may hold an earlier attempt that the previous leader accepted. If that
    // replica is elected, the records exist twice. So keep the error retriable until that is ruled
    // out.
    if (replica.mayLackRecords) refusal = new ApiError('NOT_ENOUGH_REPLICAS', notHeard(name));
    if (refusal.retriable)
      this.#producers.expectRetry(partition, replica.leaderEpoch, header, producerRules);
    throw refusal;
  }

  /**
   * Throws if the topic is frozen, or too few replicas are in sync for a new batch. Callers skip this
   * for a retried batch that is already in the log, because its producer must learn that it was written.
   */
  #checkAcceptsNewBatches(partition: Partition, options: AppendOptions, header: BatchHeader): void {
    const { acks, producerRules = SDK_PRODUCER_RULES } = options;
    const { name, topicId } = partition;
    const { replica, shortage, hasFullDisk } = roleOf(partition);
    const image = this.#deps.image();
    const refusal = topicStateError(image, topicId, 'append', 'write to it');
    if (refusal !== undefined && !header.isControl) {
      // The producer may retry: writes resume if the cluster switchover is cancelled.
      this.#producers.expectRetry(partition, replica.leaderEpoch, header, producerRules);
      throw new ApiError(producerRules.retryLaterCode ?? refusal.code, refusal.message);
    }
    const hasFullFollowers = shortage !== undefined && !hasFullDisk;
    const isTooFew = acks === -1 && (!replica.hasEnoughInSync || hasFullFollowers);
    if (!isTooFew && partition.mayAppend) return;
    this.#producers.expectRetry(partition, replica.leaderEpoch, header, producerRules);
    if (!isTooFew) throw new ApiError('NOT_ENOUGH_REPLICAS', notHeard(name));
    if (shortage !== undefined) throw new ApiError('NOT_ENOUGH_REPLICAS', shortage.message);
    const { isr, minIsr, replicas, racks } = replica;
    if (racks !== undefined && !spansMinInSyncRacks(isr, racks)) {
      const why = spansMinInSyncRacks(replicas, racks)
        ? `is in sync in ${describeRackShortage(isr, racks)}: try again when more are back`
        : `spans ${describeRackShortage(replicas, racks)}: move a replica to another rack, or lower that setting`;
      throw new ApiError('NOT_ENOUGH_REPLICAS', `${name} ${why}`);
    }
    const message =
      `${name} has ${isr.length} in-sync replicas, acks=all needs ${minIsr} ` +
      `(in sync: ${isr.join(', ')}): try again when more are back`;
    throw new ApiError('NOT_ENOUGH_REPLICAS', message);
  }

  /** Converts an expected error into the response for a batch that was not written. Undefined for other errors. */
  #refusalFor(
    error: unknown,
    at: PartitionAddress,
    rules: ProducerProtocolRules = SDK_PRODUCER_RULES,
  ): AppendRefusal | undefined {
    const partition = this.#deps.table.find(at.topicId, at.partition);
    const name = partition?.name ?? 'partition';
    if (error instanceof LogError) {
      if (error.kind === 'diskFull' && partition?.leader !== undefined) {
        partition.leader.hasFullDisk = true;
      }
      // After an out-of-order error, the producer resends the batch with new sequence numbers. If
      // another replica has the original and becomes leader, the batch exists twice, which
      // invariant I2 forbids. So return a retriable error for as long as another replica may have
      // the batch.
      if (
        error.kind === 'outOfOrderSequence' &&
        partition?.leader?.replica.mayLackRecords === true
      ) {
        return notWritten('NOT_ENOUGH_REPLICAS', notHeard(name));
      }
      return notWritten(error.code, `${name}: ${error.message}`);
    }
    if (error instanceof InvalidRecordsError)
      return { ...notWritten(error.code, error.message), recordErrors: error.errors };
    if (error instanceof ApiError) return notWritten(error.code, error.message);
    if (error instanceof BatchError) {
      const message = `${name}: the batch was refused: ${error.message}`;
      const isMadeWrong = error.code === 'TRUNCATED' || error.code === 'BAD_COMPRESSED_DATA';
      const code = (isMadeWrong ? rules.malformedBatchCode : undefined) ?? error.wireCode;
      return { ...notWritten(code, message), records: error.records };
    }
    return undefined;
  }
}

const notHeard = (name: string): string =>
  `the new leader of ${name} has not heard from all replicas that may have more records yet: try again shortly`;

const notWritten = (code: ErrorCode, message: string): AppendRefusal => ({
  kind: 'refused',
  code,
  message,
  written: 'no',
});

const roleOf = (partition: Partition): LeaderRole =>
  defined(partition.leader, 'a partition that is not refused is led here');
