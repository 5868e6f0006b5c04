/** Computes from a partition's committed batches which records a consumer must get. */
import { Buffer } from 'node:buffer';
import { gunzipSync } from 'node:zlib';
import { BATCH_OVERHEAD, readBatchHeader } from '@relevo/record/batch-header';
import { decodeControlBatch } from '@relevo/record/control-batch';
import { decodeRecords } from '@relevo/record/records';

export interface CommittedBatch {
  readonly batch: Uint8Array;
  /** When the high watermark passed this batch. */
  readonly atMs: number;
  /** True for a batch without records that a truncation has shortened. Its header may differ between replicas. */
  readonly isShortened?: boolean;
}

export interface StringDecodedRecord {
  readonly offset: number;
  readonly timestamp: number;
  readonly key: string | null;
  readonly value: string | null;
}

const LENGTH_AT = 8;
const COMPRESSION_AT = 22;
const COMPRESSION_MASK = 7;
const decoded = new WeakMap<Uint8Array, readonly StringDecodedRecord[]>();

/** Decodes bytes as Latin-1, because UTF-8 would map different binary keys of internal topics to one string. */
export const decodeLatin1 = (bytes: Uint8Array | null): string | null =>
  bytes && Buffer.from(bytes).toString('latin1');

export function decodeRecordsOfBatch(batch: Uint8Array): readonly StringDecodedRecord[] {
  const records =
    decoded.get(batch) ??
    decodeRecords(uncompressed(batch)).map(({ offset, timestamp, key, value }) => ({
      offset,
      timestamp,
      key: decodeLatin1(key),
      value: decodeLatin1(value),
    }));
  decoded.set(batch, records);
  return records;
}

/** What a read_committed reader gets if the open transactions of the producers in `decided` commit, and the others abort. */
export function readCommittedVisibleRecords(
  batches: readonly Uint8Array[],
  decided: ReadonlySet<number> = new Set(),
): StringDecodedRecord[] {
  const committing = new Set(decided);
  const visible: Uint8Array[] = [];
  for (const batch of batches.toReversed()) {
    const { isControl, isTransactional, producerId, recordCount } = readBatchHeader(batch);
    if (recordCount === 0) continue;
    if (isControl)
      committing[decodeControlBatch(batch)?.type === 'commit' ? 'add' : 'delete'](producerId);
    else if (!isTransactional || committing.has(producerId)) visible.push(batch);
  }
  return visible.reverse().flatMap(decodeRecordsOfBatch);
}

/** What compaction must keep: the last record of each key, unless that is a tombstone. */
export const lastValuesByKey = (records: readonly StringDecodedRecord[]): StringDecodedRecord[] =>
  [...new Map(records.map((record) => [record.key, record])).values()]
    .filter(({ value }) => value !== null)
    .sort((one, other) => one.offset - other.offset);

/** Describes the first difference, if there is one. */
export function firstRecordDifference(
  found: readonly StringDecodedRecord[],
  expected: readonly StringDecodedRecord[],
): string | undefined {
  for (let at = 0; at < Math.max(found.length, expected.length); at++) {
    const [one, other] = [found[at], expected[at]];
    if (one?.offset !== other?.offset || one?.key !== other?.key || one?.value !== other?.value)
      return `has ${show(one)} in place of ${show(other)}`;
  }
  return undefined;
}

const show = (record: StringDecodedRecord | undefined): string =>
  record === undefined
    ? 'nothing'
    : `${JSON.stringify(record.value?.slice(0, 20))} at offset ${record.offset}`;

/** Decompresses a gzip batch. It is synchronous, so that the simulation cannot move on during a check. */
function uncompressed(batch: Uint8Array): Uint8Array {
  if (readBatchHeader(batch).compression === 'none') return batch;
  const plain = Buffer.concat([
    batch.subarray(0, BATCH_OVERHEAD),
    gunzipSync(batch.subarray(BATCH_OVERHEAD)),
  ]);
  plain.writeInt32BE(plain.readInt32BE(LENGTH_AT) + plain.length - batch.length, LENGTH_AT);
  plain.writeUInt8(plain.readUInt8(COMPRESSION_AT) & ~COMPRESSION_MASK, COMPRESSION_AT);
  return plain;
}
