/**
 * Verifies produce receipts: checks whether the acknowledged record that a receipt names is in the
 * files of this broker's replica, be it leader or follower.
 */
import { isObjectMissingOrDamaged } from '@relevo/archive/archive-object-store-client';
import type { Offset } from '@relevo/base/ids';
import { StoreError } from '@relevo/base/object-store';
import type { Crc32c } from '@relevo/base/ports';
import { LogError } from '@relevo/log/files/log-error';
import { BatchError } from '@relevo/record/batch-error';
import { ReadBatchFilter } from '@relevo/record/batch-filter';
import type { AbortedTransaction } from '@relevo/record/batch-filter';
import { readBatchHeader } from '@relevo/record/batch-header';
import type { BatchHeader } from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import type { CompressionCodecs } from '@relevo/record/compression';
import { recordCrcOf } from '@relevo/record/receipt-token';
import type { WriteReceiptTokenContent } from '@relevo/record/receipt-token';
import { openRecordCursor } from '@relevo/record/records';
import type { RecordCursor } from '@relevo/record/records';
import type { TieredStorageReader } from '../archive/tiered-storage-reader.ts';
import type { LocalReplicaRegistry } from '../local-replica-registry.ts';
import type { Partition } from '../partition.ts';

/** How many records a search within a batch skips before it yields to the event loop. */
const RECORDS_PER_TURN = 10_000;

/** The result of comparing a receipt with one replica. See `ReceiptFinding` in admin.proto. */
export interface ReceiptVerificationResult {
  readonly state:
    | 'UNAVAILABLE'
    | 'IDENTICAL'
    | 'EQUAL'
    | 'COMPACTED'
    | 'DELETED'
    | 'MISSING'
    | 'DIFFERENT'
    | 'DAMAGED';
  readonly message?: string;
  readonly committed?: boolean;
  readonly aborted?: boolean;
  readonly lost?: boolean;
}

export interface LocalReplicaReceiptCheckerDeps {
  readonly table: LocalReplicaRegistry;
  readonly remote: TieredStorageReader;
  readonly crc32c: Crc32c;
  readonly codecs: Pick<CompressionCodecs, 'decompress'>;
  /** Lets other work run. */
  readonly pause: () => Promise<void>;
}

/** A batch whose records are being compared with produce receipts, and its commit status when it was read. */
interface OpenBatch extends Pick<ReceiptVerificationResult, 'committed' | 'aborted'> {
  readonly partition: Partition;
  readonly header: BatchHeader;
  readonly leadsEpoch: number | undefined;
  readonly cursor: RecordCursor;
  /** Whether the cursor is at a record; false once it has passed the last one. */
  hasRecord: boolean;
  /** The offset that was last looked up in this batch. For a lower offset, the batch must be read again. */
  sought: number;
}

/**
 * Checks the receipts (acknowledgements that producers got for their records) of one request
 * against the local replicas. A batch is read only once for consecutive receipts that point into it
 * with rising offsets.
 */
export class LocalReplicaReceiptChecker {
  /** Bytes read and compared so far, after decompression. */
  bytes = 0;
  readonly #deps: LocalReplicaReceiptCheckerDeps;
  #last: OpenBatch | undefined;

  constructor(deps: LocalReplicaReceiptCheckerDeps) {
    this.#deps = deps;
  }

  async find(claim: WriteReceiptTokenContent): Promise<ReceiptVerificationResult> {
    const partition = this.#deps.table.find(claim.topicId, claim.partition);
    if (partition?.topic !== claim.topic) {
      return { state: 'UNAVAILABLE', message: 'the broker has no replica of this partition' };
    }
    try {
      const batch = withoutReading(partition, claim) ?? (await this.#batchOf(partition, claim));
      return 'state' in batch ? batch : await this.#compare(batch, claim);
    } catch (error) {
      this.#last = undefined;
      if (error instanceof StoreError)
        return {
          state: isObjectMissingOrDamaged(error) ? 'DAMAGED' : 'UNAVAILABLE',
          message: error.message,
        };
      if (!(error instanceof LogError || error instanceof BatchError)) throw error;
      const isDamage = error instanceof BatchError || error.kind === 'corrupt';
      const { message } = error;
      if (isDamage) return { state: 'DAMAGED', message };
      return withoutReading(partition, claim) ?? { state: 'UNAVAILABLE', message };
    }
  }

  async #batchOf(
    partition: Partition,
    claim: WriteReceiptTokenContent,
  ): Promise<OpenBatch | ReceiptVerificationResult> {
    const { offset } = claim;
    const last = this.#last;
    if (last?.partition === partition && offset >= last.sought && offset < last.header.nextOffset) {
      return last;
    }
    const { log } = partition;
    // A new log's records are at first only in the broker's shared journal, and are read from
    // memory. Write them to segment files, so that this check verifies what is on disk.
    if (log.isInJournal) await log.flush();
    const isRemote = (): boolean => offset < log.localLogStartOffset && partition.pointer.isTiered;
    const remote = isRemote() ? await this.#deps.remote.batchAt(partition, offset) : undefined;
    const bytes = remote?.batches ?? (await log.readStored(offset as Offset));
    const meanwhile = withoutReading(partition, claim);
    if (meanwhile !== undefined) return meanwhile;
    if (bytes.length === 0 || partition.log !== log || (!remote && isRemote())) {
      return { state: 'UNAVAILABLE', message: 'the log changed during the read: try again' };
    }
    const header = readBatchHeader(bytes);
    const known = {
      ...outcomeOf(partition, header, remote?.aborted),
      leadsEpoch: epochLedBy(partition),
    };
    const cursor = await openRecordCursor(bytes, 0, this.#deps.codecs, DECOMPRESSED_BYTES_MAX);
    this.bytes += cursor.bytes.length;
    this.#last = { ...known, partition, header, cursor, hasRecord: cursor.next(), sought: offset };
    return this.#last;
  }

  async #compare(
    batch: OpenBatch,
    claim: WriteReceiptTokenContent,
  ): Promise<ReceiptVerificationResult> {
    const { header, cursor, committed = false, aborted = false } = batch;
    const lost = isFinal(batch.leadsEpoch, claim);
    // Compare leader epochs first. That works even if compaction has removed the receipt's record,
    // because removed offsets belong to the leader epoch of the next remaining batch.
    const epoch = header.partitionLeaderEpoch;
    if (claim.leaderEpoch >= 0 && epoch !== claim.leaderEpoch) {
      const message = `the offset was written in leader epoch ${epoch}, not ${claim.leaderEpoch}`;
      return { state: 'DIFFERENT', message, lost };
    }
    batch.sought = claim.offset;
    for (let count = 1; batch.hasRecord && cursor.offset < claim.offset; count++) {
      if (count % RECORDS_PER_TURN === 0) await this.#deps.pause();
      batch.hasRecord = cursor.next();
    }
    if (!batch.hasRecord || cursor.offset > claim.offset) return { state: 'COMPACTED' };
    // Count the record's bytes towards the rate limit even if its batch was already in memory.
    // Otherwise a request could have one large record checksummed many times at no cost.
    this.bytes += cursor.end - cursor.start;
    const isEqual = recordCrcOf(cursor, this.#deps.crc32c) === claim.recordCrc;
    if (header.isControl || !isEqual) {
      return { state: 'DIFFERENT', message: 'the offset has another record', lost };
    }
    return { state: header.crc === claim.batchCrc ? 'IDENTICAL' : 'EQUAL', committed, aborted };
  }
}

/**
 * Checks a produce receipt (the acknowledgement of a record) as far as that is possible without
 * reading the log. Returns undefined if the record must be read, because its offset is in the
 * durable part of a usable log.
 */
function withoutReading(
  partition: Partition,
  claim: WriteReceiptTokenContent,
): ReceiptVerificationResult | undefined {
  const { failure } = partition.state;
  if (failure !== undefined)
    return {
      state: failure.cause === 'damage' ? 'DAMAGED' : 'UNAVAILABLE',
      message: failure.reason,
    };
  if (!partition.isOpen) return { state: 'UNAVAILABLE', message: 'the log is not open: try again' };
  const { syncedEndOffset, logEndOffset } = partition.log;
  if (claim.offset < partition.logStartOffset) {
    return { state: 'DELETED', message: `the log starts at offset ${partition.logStartOffset}` };
  }
  if (claim.offset < syncedEndOffset) return undefined;
  return {
    state: 'MISSING',
    message: `the durable log ends before offset ${syncedEndOffset}`,
    lost: claim.offset >= logEndOffset && isFinal(epochLedBy(partition), claim),
  };
}

/** Returns the leader epoch if this replica is the leader and is sure to have all acknowledged records. */
const epochLedBy = ({ knowsLatest, leader }: Partition): number | undefined =>
  knowsLatest ? leader?.replica.leaderEpoch : undefined;

/**
 * Whether this replica may declare an acknowledged record lost if it does not have the record. Only
 * a leader of the acknowledgement's epoch or a later epoch may. An older leader may have been
 * replaced without knowing it, and lack what its successor wrote.
 */
const isFinal = (
  leadsEpoch: number | undefined,
  { leaderEpoch }: WriteReceiptTokenContent,
): boolean => leadsEpoch !== undefined && leadsEpoch >= leaderEpoch;

function outcomeOf(
  { log: { transactions }, highWatermark }: Partition,
  header: BatchHeader,
  abortedInStore: readonly AbortedTransaction[] | undefined,
): Pick<ReceiptVerificationResult, 'committed' | 'aborted'> {
  const { baseOffset, nextOffset, producerId, isTransactional } = header;
  const isReplicated = nextOffset <= highWatermark;
  if (!isTransactional) return { committed: isReplicated };
  const isOpen = (transactions.open.get(producerId)?.firstOffset ?? Infinity) <= baseOffset;
  const filter = new ReadBatchFilter(
    abortedInStore ?? transactions.aborted.between(baseOffset, nextOffset),
  );
  const aborted = filter.isAborted(header);
  return { committed: isReplicated && !isOpen && !aborted, aborted };
}
