/**
 * Producer state in a file: `00000000000000000042.snapshot` covers all batches below offset 42. The
 * format is Kafka's, version 1, with our own data at the end. Kafka's reader skips that, but its
 * CRC covers it:
 *
 *     version int16 (1), crc uint32 (CRC-32C of all that follows), count int32, then per producer
 *       producerId int64, epoch int16, lastSequence int32, lastOffset int64, offsetDelta int32,
 *       timestamp int64, coordinatorEpoch int32, currentTransactionFirstOffset int64 (-1: none)
 *     tail: mark "RLV2", then per producer, in the same order
 *       count int8 of batches before the last, and for each, oldest first,
 *         firstSequence int32, lastSequence int32, firstOffset int64, lastOffset int64, timestamp int64
 *     only if the log has transactions:
 *       per producer, its last marker: offset int64 (-1: none, and nothing follows),
 *         producerEpoch int16, isCommit int8, timestamp int64
 *       count int32 of ended transactions that may not be stable: firstOffset int64, markerOffset int64
 *       count int32 of .txnindex files: baseOffset int64, lastOffset int64, entries int32, crc uint32
 *
 * Kafka remembers one batch per producer across a restart; with the tail it is five. Older versions
 * wrote the mark "RLV1", followed by an int64, and an int64 before each count. Both are skipped.
 *
 * Append times are not stored. `producer-idle-times-file.ts` keeps them.
 */
import { ByteReader, ByteWriter, BytesError } from '@relevo/base/bytes';
import type { Offset, ProducerEpoch, ProducerId } from '@relevo/base/ids';
import type { Crc32c } from '@relevo/base/ports';
import { SEQUENCE_MAX } from '@relevo/record/batch-header';
import type { SnapshotTxnIndexReference } from './aborted-files.ts';
import { NO_COORDINATOR_EPOCH } from '../segment/markers.ts';
import type { LastTransactionMarker } from '../segment/markers.ts';
import { BATCHES_KEPT_PER_PRODUCER } from './producer-state.ts';
import type { ProducerBatchMetadata } from './producer-entry.ts';
import type { ProducerState, ProducerSnapshotEntry } from './producer-state.ts';
import { YIELD_STEP, runStepsBlocking } from '../files/steps.ts';
import type { DiskIoSteps } from '../files/steps.ts';
import type { EndedTransaction } from './partition-transaction-state.ts';

const VERSION = 1;
const CRC_AT = 2;
const BODY_AT = 6;
const KAFKA_ENTRY_BYTES = 46;
const BATCH_BYTES = 32;
const TAIL_MARK = 0x524c5632;
/** The magic number "RLV1". It starts the Relevo-specific section in producer snapshots of older versions. */
const OLD_TAIL_MARK = 0x524c5631;
/**
 * How many producers are processed between two yields to the event loop: about a millisecond of
 * work.
 */
const PAUSE_ENTRIES = 2_000;

/** Stored in place of a missing offset, sequence number or timestamp. */
const NONE = -1;

export interface ProducerStateSnapshot {
  readonly entries: readonly ProducerSnapshotEntry[];
  readonly ended: readonly EndedTransaction[];
  readonly indexes: readonly SnapshotTxnIndexReference[];
}

/** A producer snapshot with a verified CRC. Its entries are decoded lazily, since they may not all fit in memory. */
export interface StoredProducerSnapshot extends Omit<ProducerStateSnapshot, 'entries'> {
  readonly entries: Iterable<ProducerSnapshotEntry>;
}

/** Encodes a producer snapshot without the lists of ended and aborted transactions, which can differ by replica. */
export const encodeProducerSnapshot = (
  entries: readonly ProducerSnapshotEntry[],
  crc32c: Crc32c,
): Uint8Array =>
  runStepsBlocking(encodeProducerSnapshotSteps({ entries, ended: [], indexes: [] }, crc32c));

/**
 * The most producers in a snapshot that is sent to another replica (`producerSnapshotBelowOffset`). They take a
 * few megabytes, which fit into one message.
 */
const HANDED_ON_MAX = 20_000;

/** An encoded snapshot of the producers with batches below `offset`. Empty if there are none. */
export function producerSnapshotBelowOffset(
  state: ProducerState,
  offset: Offset,
  crc32c: Crc32c,
): Uint8Array {
  const entries = state.entriesBelow(offset).slice(-HANDED_ON_MAX);
  return entries.length === 0 ? new Uint8Array(0) : encodeProducerSnapshot(entries, crc32c);
}

/** Encodes a snapshot in steps. Its entries must not change until that is done. */
export function* encodeProducerSnapshotSteps(
  snapshot: ProducerStateSnapshot,
  crc32c: Crc32c,
): DiskIoSteps<Uint8Array> {
  const { entries } = snapshot;
  const writer = new ByteWriter(64 + entries.length * 256);
  writer.int16(VERSION).uint32(0).int32(entries.length);
  for (const [at, entry] of entries.entries()) {
    if (at % PAUSE_ENTRIES === PAUSE_ENTRIES - 1) yield YIELD_STEP;
    writeEntry(writer, entry);
  }
  writer.uint32(TAIL_MARK);
  for (const [at, entry] of entries.entries()) {
    if (at % PAUSE_ENTRIES === PAUSE_ENTRIES - 1) yield YIELD_STEP;
    const older = entry.batches.slice(0, -1);
    writer.int8(older.length);
    for (const batch of older) writeBatch(writer, batch);
  }
  yield* writeTransactions(writer, snapshot);
  writer.setUint32(CRC_AT, crc32c(writer.written().subarray(BODY_AT)));
  return writer.finish();
}

/**
 * Decodes the producers of a snapshot. Undefined if the bytes are damaged or have another version.
 */
export function decodeProducerSnapshot(
  bytes: Uint8Array,
  crc32c: Crc32c,
): readonly ProducerSnapshotEntry[] | undefined {
  const snapshot = runStepsBlocking(decodeProducerSnapshotSteps(bytes, crc32c));
  return snapshot && [...snapshot.entries];
}

export function* decodeProducerSnapshotSteps(
  bytes: Uint8Array,
  crc32c: Crc32c,
): DiskIoSteps<StoredProducerSnapshot | undefined> {
  try {
    const reader = new ByteReader(bytes);
    if (reader.int16() !== VERSION) return undefined;
    if (reader.uint32() !== crc32c(bytes.subarray(BODY_AT))) return undefined;
    const count = reader.int32();
    const fork = (): ByteReader => new ByteReader(bytes.subarray(bytes.length - reader.remaining));
    const last = fork();
    for (let at = 0; at < count; at++) {
      if (at % PAUSE_ENTRIES === 0) yield YIELD_STEP;
      reader.skip(KAFKA_ENTRY_BYTES);
    }
    const mark = reader.uint32();
    if (mark !== TAIL_MARK && mark !== OLD_TAIL_MARK) return undefined;
    const timeBytes = mark === OLD_TAIL_MARK ? 8 : 0;
    reader.skip(timeBytes);
    const older = fork();
    for (let at = 0; at < count; at++) {
      if (at % PAUSE_ENTRIES === 0) yield YIELD_STEP;
      reader.skip(timeBytes);
      const olderCount = reader.int8();
      if (olderCount < 0 || olderCount >= BATCHES_KEPT_PER_PRODUCER) return undefined;
      reader.skip(olderCount * BATCH_BYTES);
    }
    const entries = readEntries({ count, timeBytes, last, older, markers: fork() });
    const transactions = yield* readTransactions(reader, count);
    return reader.remaining === 0 ? { entries, ...transactions } : undefined;
  } catch (error) {
    if (error instanceof BytesError) return undefined;
    throw error;
  }
}

function writeEntry(writer: ByteWriter, entry: ProducerSnapshotEntry): void {
  const last = entry.batches.at(-1);
  const { producerId, epoch, marker, openFrom } = entry;
  writer
    .int64(producerId)
    .int16(epoch)
    .int32(last?.lastSequence ?? NONE);
  writer.int64(last?.lastOffset ?? NONE);
  writer.int32(last === undefined ? 0 : last.lastOffset - last.firstOffset);
  writer.int64(last?.timestamp ?? marker?.timestamp ?? NONE);
  writer.int32(marker?.coordinatorEpoch ?? NO_COORDINATOR_EPOCH).int64(openFrom ?? NONE);
}

/**
 * Writes the snapshot's section on transactions. Writes nothing for a log without transactions, so
 * older versions can read its snapshots.
 */
function* writeTransactions(
  writer: ByteWriter,
  { entries, ended, indexes }: ProducerStateSnapshot,
): DiskIoSteps<void> {
  const hasMarkers = entries.some(({ marker }) => marker !== undefined);
  if (!hasMarkers && ended.length === 0 && indexes.length === 0) return;
  for (const [at, { marker }] of entries.entries()) {
    if (at % PAUSE_ENTRIES === PAUSE_ENTRIES - 1) yield YIELD_STEP;
    writer.int64(marker?.offset ?? NONE);
    if (marker === undefined) continue;
    const isCommit = marker.result === 'commit' ? 1 : 0;
    writer.int16(marker.producerEpoch).int8(isCommit).int64(marker.timestamp);
  }
  writer.int32(ended.length);
  for (const { firstOffset, markerOffset } of ended) writer.int64(firstOffset).int64(markerOffset);
  writer.int32(indexes.length);
  for (const { baseOffset, lastOffset, count, crc } of indexes) {
    writer.int64(baseOffset).int64(lastOffset).int32(count).uint32(crc);
  }
}

// The casts below are safe, because the CRC was checked.

/** Readers for three sections of a snapshot: each producer's last batch, older batches, and transaction marker. */
interface Sections extends Record<'last' | 'older' | 'markers', ByteReader> {
  readonly count: number;
  readonly timeBytes: number;
}

function* readEntries({
  count,
  timeBytes,
  last,
  older,
  markers,
}: Sections): Generator<ProducerSnapshotEntry> {
  for (let at = 0; at < count; at++) {
    const { entry, coordinatorEpoch } = readEntry(last);
    older.skip(timeBytes);
    entry.batches = Array.from({ length: older.int8() }, () => readBatch(older)).concat(
      entry.batches,
    );
    if (markers.remaining > 0) entry.marker = readMarker(markers, coordinatorEpoch);
    yield entry;
  }
}

function* readTransactions(
  reader: ByteReader,
  count: number,
): DiskIoSteps<Omit<ProducerStateSnapshot, 'entries'>> {
  if (reader.remaining === 0) return { ended: [], indexes: [] };
  for (let at = 0; at < count; at++) {
    if (at % PAUSE_ENTRIES === 0) yield YIELD_STEP;
    readMarker(reader, NO_COORDINATOR_EPOCH);
  }
  const ended = Array.from({ length: reader.int32() }, () => ({
    firstOffset: reader.int64() as Offset,
    markerOffset: reader.int64() as Offset,
  }));
  const indexes = Array.from({ length: reader.int32() }, () => ({
    baseOffset: reader.int64() as Offset,
    lastOffset: reader.int64(),
    count: reader.int32(),
    crc: reader.uint32(),
  }));
  return { ended, indexes };
}

function readMarker(
  reader: ByteReader,
  coordinatorEpoch: number,
): LastTransactionMarker | undefined {
  const offset = reader.int64() as Offset;
  if (offset === NONE) return undefined;
  const producerEpoch = reader.int16();
  const result = reader.int8() === 1 ? 'commit' : 'abort';
  return { result, coordinatorEpoch, producerEpoch, offset, timestamp: reader.int64() };
}

/** A producer's entry in the Kafka-compatible section of a snapshot file. */
interface KafkaEntry {
  readonly entry: ProducerSnapshotEntry;
  readonly coordinatorEpoch: number;
}

function readEntry(reader: ByteReader): KafkaEntry {
  const producerId = reader.int64() as ProducerId;
  const epoch = reader.int16() as ProducerEpoch;
  const lastSequence = reader.int32();
  const lastOffset = reader.int64() as Offset;
  const delta = reader.int32();
  const timestamp = reader.int64();
  const coordinatorEpoch = reader.int32();
  const first = reader.int64() as Offset;
  const behind = lastSequence - delta;
  const last: ProducerBatchMetadata = {
    firstSequence: behind >= 0 ? behind : behind + SEQUENCE_MAX + 1,
    lastSequence,
    firstOffset: (lastOffset - delta) as Offset,
    lastOffset,
    timestamp,
  };
  const batches = lastOffset === NONE ? [] : [last];
  const openFrom = first === NONE ? undefined : first;
  return { entry: { producerId, epoch, batches, openFrom }, coordinatorEpoch };
}

function writeBatch(writer: ByteWriter, batch: ProducerBatchMetadata): void {
  writer.int32(batch.firstSequence).int32(batch.lastSequence);
  writer.int64(batch.firstOffset).int64(batch.lastOffset).int64(batch.timestamp);
}

const readBatch = (reader: ByteReader): ProducerBatchMetadata => ({
  firstSequence: reader.int32(),
  lastSequence: reader.int32(),
  firstOffset: reader.int64() as Offset,
  lastOffset: reader.int64() as Offset,
  timestamp: reader.int64(),
});
