/**
 * Writes the failed jobs of one share partition to the dead-letter topic, one batch at a time.
 *
 * The jobs' failure, and then the batch's producer id and sequence number, are persisted before the
 * append. After a timeout or a failover, the batch is repeated with the same numbers, so that it is
 * deduplicated. The jobs count as finished only once the append has succeeded.
 */
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { producerEpoch, producerId, uuid } from '@relevo/base/ids';
import { isProducerIdIssued } from '@relevo/controller/cluster/producer-id-commands';
import { checkTopicStateAllows } from '@relevo/controller/topics/topic-state';
import { offsetsInRange } from '@relevo/coordination/shares/offset-ranges';
import type { DeadLetterBatch, SharePartitionId } from '@relevo/coordination/shares/share-calls';
import type { SharePartition } from '@relevo/coordination/shares/share-partition';
import { BatchBuilder } from '@relevo/record/batch-builder';
import { sequenceAfter } from '@relevo/record/batch-header';
import type { PartitionAddress } from '@relevo/replicas/partition-io';
import { deadLetterHeaders } from './dead-letter-topic-appender.ts';
import type { JobReader } from './job-reader.ts';
import type { SharePartitionDeps } from './share-deps.ts';
import type { ShareStateStore } from './share-state-store.ts';

const BATCH_LETTERS_MAX = 200;
const BATCH_LETTER_BYTES_MAX = 256 * 1024;
const RETRY_MS = 250;
const WARN_EVERY_MS = 60_000;
/** The errors by which the dead-letter topic refuses one of the records in a batch. */
const BAD_LETTER: readonly ErrorCode[] = ['MESSAGE_TOO_LARGE', 'INVALID_RECORD'];
/** The errors that mean that the dead-letter topic has forgotten the producer. */
const BAD_PRODUCER: readonly ErrorCode[] = ['UNKNOWN_PRODUCER_ID', 'OUT_OF_ORDER_SEQUENCE_NUMBER'];

export interface DeadLetterSourceSharePartition {
  readonly id: SharePartitionId;
  readonly topic: string;
  readonly core: SharePartition;
  readonly store: ShareStateStore;
  readonly reader: JobReader;
}

export class DeadLetterWriter {
  readonly #source: DeadLetterSourceSharePartition;
  readonly #deps: SharePartitionDeps;
  /**
   * The last batch written to the dead-letter topic. The next batch continues its producer sequence
   * numbers.
   */
  #last: DeadLetterBatch | undefined;
  /**
   * Dead letters up to this source offset are written one per batch. It is set when the dead-letter
   * topic refuses a batch because of one record, to isolate that record.
   */
  #unbatchedUpTo = -1;
  /**
   * The next dead-letter batch takes failed jobs from this offset on. It moves past a record that
   * the dead-letter topic refuses, so that later ones are not blocked. When no later ones are left,
   * it returns to 0, to retry the skipped records.
   */
  #from = 0;
  #notBeforeMs = 0;
  #warnedMs = -Infinity;

  constructor(source: DeadLetterSourceSharePartition, deps: SharePartitionDeps) {
    this.#source = source;
    this.#deps = deps;
  }

  /**
   * Whether to call `writeNextBatch`: dead letters are waiting, and no write or back-off is under way.
   */
  get isDue(): boolean {
    return (
      this.#source.core.jobs.window.counts.archiving > 0 &&
      this.#deps.clock.monotonicMs() >= this.#notBeforeMs
    );
  }

  async writeNextBatch(): Promise<void> {
    this.#notBeforeMs = Infinity;
    try {
      await this.#write();
      this.#notBeforeMs = 0;
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      this.#failed(error);
    }
  }

  async #write(): Promise<void> {
    const { id, core } = this.#source;
    const { deadLetterTopics, settingsOf, crc32c, shareMetrics } = this.#deps;
    const name = settingsOf(id.group).deadLetterTopic;
    if (name === '') return this.#finish(this.#nextOffsets());
    deadLetterTopics.checkWritePermission(id.group, name);
    const target = deadLetterTopics.targetOf(name, id);
    const pending =
      core.jobs.deadLetters?.topicId === target.topicId ? core.jobs.deadLetters : undefined;
    if (pending !== undefined && (await this.#isOfSource(pending))) return this.#finish([]);
    const wanted = pending?.offsets ?? this.#nextOffsets();
    await this.#store();
    const { builder, offsets } = await this.#build(
      wanted,
      pending ? Infinity : BATCH_LETTER_BYTES_MAX,
    );
    if (offsets.length < (pending?.offsets.length ?? 1)) {
      // Records that were to be copied to the dead-letter topic have been deleted from the source
      // log, so the planned batch cannot be built. Give that batch up, and do not continue its
      // producer sequence numbers.
      this.#last = undefined;
      return this.#finish([]);
    }
    const batch = pending ?? (await this.#begin(target, offsets));
    const options = {
      producerId: producerId(batch.producerId),
      producerEpoch: producerEpoch(0),
      baseSequence: batch.sequence,
    };
    // Check the permission to write to the dead-letter topic again. Preparing the batch can take as
    // long as a failover, and the permission may have been revoked meanwhile.
    deadLetterTopics.checkWritePermission(id.group, name);
    await deadLetterTopics.append(batch, builder.build(options, crc32c));
    this.#last = batch;
    shareMetrics.deadLettered(offsets.length);
    this.#finish(offsets);
  }

  /**
   * Whether this dead-letter batch was prepared in another cluster before a failover, but is not in
   * this cluster's log. A failover marks the producer ids of all mirrored records as issued, so a
   * producer id that is not issued has no records here.
   */
  async #isOfSource(batch: DeadLetterBatch): Promise<boolean> {
    const { image, freshness } = this.#deps;
    if (isProducerIdIssued(image(), batch.producerId)) return false;
    await freshness.untilCurrent();
    checkTopicStateAllows(image(), uuid(batch.topicId), 'alter', 'write dead letters');
    return !isProducerIdIssued(image(), batch.producerId);
  }

  #nextOffsets(): number[] {
    const { ranges } = this.#source.core.jobs.window;
    const all = ranges.filter(({ state }) => state === 'archiving').flatMap(offsetsInRange);
    if (all.every((offset) => offset < this.#from)) this.#from = 0;
    const offsets = all.filter((offset) => offset >= this.#from);
    return offsets.slice(0, (offsets[0] ?? 0) <= this.#unbatchedUpTo ? 1 : BATCH_LETTERS_MAX);
  }

  async #build(
    wanted: readonly number[],
    maxBytes: number,
  ): Promise<{ builder: BatchBuilder; offsets: number[] }> {
    const { id, topic, core, reader } = this.#source;
    const { coordinators, settingsOf, clock } = this.#deps;
    const { group, partition } = id;
    const histories = await coordinators.call(group, 'histories', { ...id, offsets: wanted });
    const builder = new BatchBuilder();
    const offsets: number[] = [];
    for (const [index, offset] of wanted.entries()) {
      const record = await reader.record(offset);
      const range = core.jobs.window.find(offset);
      if (record === undefined || range?.state !== 'archiving') continue;
      const attempts = range.deliveryCount;
      const { firstError, error: lastError, isRejected = false } = histories[index] ?? {};
      const reason =
        isRejected || attempts < settingsOf(group).deliveryCountLimit
          ? 'rejected'
          : 'out-of-attempts';
      const facts = {
        group,
        topic,
        partition,
        offset,
        attempts,
        reason,
        firstError,
        lastError,
      } as const;
      const headers = deadLetterHeaders(record.headers, facts);
      const limit = offsets.length === 0 ? Infinity : maxBytes;
      if (!builder.tryAppend(record.key, record.value, headers, clock.wallMs(), limit)) break;
      offsets.push(offset);
    }
    return { builder, offsets };
  }

  async #begin(target: PartitionAddress, offsets: readonly number[]): Promise<DeadLetterBatch> {
    const last = this.#last;
    const batch =
      last?.topicId === target.topicId && last.partition === target.partition
        ? { ...last, sequence: sequenceAfter(last.sequence, last.offsets.length), offsets }
        : {
            ...target,
            producerId: (await this.#deps.producerIds.take({ isLasting: true })).id,
            sequence: 0,
            offsets,
          };
    // Sequence numbers are derived from the last written batch. Forget that batch now, so that the
    // numbers just assigned can never be given to different dead letters.
    this.#last = undefined;
    const { jobs } = this.#source.core;
    jobs.deadLetters = batch;
    jobs.changed();
    await this.#store();
    return batch;
  }

  #finish(offsets: readonly number[]): void {
    const { core } = this.#source;
    core.finishDeadLettered(offsets);
    core.jobs.deadLetters = undefined;
    core.jobs.changed();
  }

  async #store(): Promise<void> {
    const refusal = await this.#source.store.stored();
    if (refusal !== undefined) throw new ApiError(refusal.code, refusal.message);
  }

  #failed({ code, message }: ApiError): void {
    const { id, topic, core } = this.#source;
    const offsets = core.jobs.deadLetters?.offsets ?? [];
    if (BAD_LETTER.includes(code)) {
      const lastOffset = offsets.at(-1) ?? -1;
      this.#unbatchedUpTo = Math.max(this.#unbatchedUpTo, lastOffset);
      if (offsets.length === 1) this.#from = lastOffset + 1;
    }
    if (BAD_LETTER.includes(code) || BAD_PRODUCER.includes(code)) this.#finish([]);
    const nowMs = this.#deps.clock.monotonicMs();
    this.#notBeforeMs = nowMs + RETRY_MS;
    if (nowMs - this.#warnedMs < WARN_EVERY_MS) return;
    this.#warnedMs = nowMs;
    this.#deps.logger.warn('dead letters cannot be written now: their jobs are kept', {
      group: id.group,
      partition: `${topic}-${id.partition}`,
      jobs: core.jobs.window.counts.archiving,
      why: message,
    });
  }
}
