/**
 * Checks that a batch with already used sequence numbers (a "repeat") really is a duplicate of the
 * stored batch. KafkaJS and franz-go can reuse sequence numbers for new records, which would be
 * lost if they were acknowledged as duplicates.
 *
 *     a stored record has another key, value or header      refused
 *     the stored batch's transaction has ended              refused
 *     the stored batch cannot be read just now              the client must try again
 *     equal, but for records that are compacted or deleted  acknowledged
 *
 * The refusal is OUT_OF_ORDER_SEQUENCE_NUMBER. With it, Java and franz-go write the records under a
 * new epoch, and the other clients report a failure. A repeat appends nothing, so later batches need
 * not wait for its check.
 */
import { PendingObjectStoreLoad } from '@relevo/archive/loading';
import { sliceBatches } from '@relevo/archive/archived-log-reader';
import { bytesEqual } from '@relevo/base/bytes';
import { errorMessageOf } from '@relevo/base/errors';
import type { Offset } from '@relevo/base/ids';
import type { Timers } from '@relevo/base/ports';
import { Semaphore } from '@relevo/base/semaphore';
import { sleep } from '@relevo/base/sleep';
import type { DuplicateBatchResult } from '@relevo/log/segment/log-types';
import { CRC_AT, readBatchHeader } from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import type { CompressionCodecs } from '@relevo/record/compression';
import { haveSameRecordContent, openRecordCursor } from '@relevo/record/records';
import type { TieredStorageReader } from './archive/tiered-storage-reader.ts';
import type { AppendOutcome, AppendRefusal } from './partition-io.ts';
import type { Partition } from './partition.ts';

/** The most batches that are read from logs at a time, to be compared with producers' retries. */
const READS_MAX = 8;
/** How long to wait for a batch from the object store. Short, as it delays later responses to the client. */
const STORE_WAIT_MS = 250;
const ATTEMPTS_MAX = 8;
const RECORDS_PER_TURN = 2_000;

export interface DuplicateBatchContentVerifierDeps {
  readonly timers: Timers;
  readonly codecs: CompressionCodecs;
  readonly remote: TieredStorageReader;
}

type Done = (outcome: AppendOutcome) => void;

export class DuplicateBatchContentVerifier {
  readonly #deps: DuplicateBatchContentVerifierDeps;
  readonly #reads = new Semaphore(READS_MAX);
  /**
   * Compares one pair of batches at a time. The broker's shared limit on decompression is not used:
   * comparisons could deadlock there, each holding a slot for one batch and waiting for a second.
   */
  readonly #comparisons = new Semaphore(1);

  constructor(deps: DuplicateBatchContentVerifierDeps) {
    this.#deps = deps;
  }

  /** Wraps `done`, so that a retried batch is refused if its records differ from those of the stored original. */
  withDuplicateCheck(
    done: Done,
    partition: Partition,
    repeat: Uint8Array,
    original: DuplicateBatchResult,
  ): Done {
    const { name, log } = partition;
    const { producerId, baseSequence, isTransactional } = readBatchHeader(repeat);
    const what = `${name}: producer ${producerId} has used sequence ${baseSequence} before`;
    const markerOffset = log.producers.entryOf(producerId)?.marker?.offset ?? -1;
    const hasEnded = isTransactional && markerOffset > original.baseOffset;
    const check = async (acknowledgement: AppendOutcome): Promise<void> => {
      const outcome = await this.#differs(partition, repeat, original).then(
        (differs) => (differs ? reused(`${what}, for other records`) : acknowledgement),
        (error: unknown) => unread(what, error),
      );
      done(outcome);
    };
    return (outcome) => {
      if (outcome.kind === 'refused') done(outcome);
      else if (hasEnded) done(reused(`${what}, in a transaction that has ended`));
      else void check(outcome);
    };
  }

  /** Whether a retried batch differs from the stored original, which may have to come from the object store. */
  async #differs(
    partition: Partition,
    repeat: Uint8Array,
    original: DuplicateBatchResult,
  ): Promise<boolean> {
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const result = await this.#reads.run(() => this.#compare(partition, repeat, original));
      if (!(result instanceof PendingObjectStoreLoad)) return result;
      await Promise.race([result.ready, sleep(this.#deps.timers, STORE_WAIT_MS)]);
    }
    throw new Error('the object store is slow');
  }

  /** Returns true if the retried batch `repeat` certainly has different records than the stored original. */
  async #compare(
    partition: Partition,
    repeat: Uint8Array,
    original: DuplicateBatchResult,
  ): Promise<boolean | PendingObjectStoreLoad> {
    const { baseOffset, nextOffset } = original;
    const { producerId } = readBatchHeader(repeat);
    if (nextOffset <= partition.logStartOffset) return false;
    const stored = await this.#batchAt(partition, (nextOffset - 1) as Offset);
    if (stored instanceof PendingObjectStoreLoad) return stored;
    if (stored.length === 0) return false;
    const header = readBatchHeader(stored);
    if (header.baseOffset !== baseOffset || header.producerId !== producerId) return false;
    if (header.recordCount === 0) return false;
    // Most retries have the same bytes, and need no decompression.
    if (bytesEqual(stored.subarray(CRC_AT), repeat.subarray(CRC_AT))) return false;
    return this.#comparisons.run(() => this.#recordsDiffer(stored, repeat));
  }

  #batchAt(
    partition: Partition,
    offset: Offset,
  ): Uint8Array | Promise<Uint8Array> | PendingObjectStoreLoad {
    if (offset >= partition.localLogStartOffset)
      return partition.log.read(offset, 1, (offset + 1) as Offset, true);
    const block = this.#deps.remote.blockAt(partition, offset);
    if (block instanceof PendingObjectStoreLoad) return block;
    return new Uint8Array(sliceBatches(block.batches, offset, { maxBytes: 0 }));
  }

  /** Whether a retried batch has other records than the stored one. Records removed by compaction are skipped. */
  async #recordsDiffer(stored: Uint8Array, repeat: Uint8Array): Promise<boolean> {
    const { codecs, timers } = this.#deps;
    const { baseOffset } = readBatchHeader(stored);
    const kept = await openRecordCursor(stored, 0, codecs, DECOMPRESSED_BYTES_MAX);
    const sent = await openRecordCursor(repeat, 0, codecs, DECOMPRESSED_BYTES_MAX);
    let hasMore = kept.next();
    for (let at = 0; hasMore && sent.next(); at++) {
      if (at > 0 && at % RECORDS_PER_TURN === 0) await sleep(timers, 0);
      if (kept.offset !== baseOffset + at) continue;
      if (!haveSameRecordContent(kept, sent)) return true;
      hasMore = kept.next();
    }
    return false;
  }
}

const reused = (what: string): AppendRefusal => ({
  kind: 'refused',
  code: 'OUT_OF_ORDER_SEQUENCE_NUMBER',
  message: `${what}: nothing was written; use a new producer id or epoch`,
  written: 'no',
});

/** The error if a retried batch cannot be compared with its original. It is a timeout, so that clients retry. */
const unread = (what: string, error: unknown): AppendRefusal => ({
  kind: 'refused',
  code: 'REQUEST_TIMED_OUT',
  message: `${what}, and that batch cannot be compared yet (${errorMessageOf(error)}): try again`,
  written: 'unknown',
});
