/**
 * Rewrites mirrored batches whose base timestamp Kafka accepts but Relevo's log does not (see
 * `isValidBatchHeaderTimestamp`). Such values come from records dated before 1970, or from compaction with a
 * huge `delete.retention.ms`, which stores its delete horizon in that field. The new base timestamp
 * is 0. Records and their timestamps stay the same, and local compaction sets a new horizon.
 */
import { ByteReader, ByteWriter, BytesError, concatBytes, varlongSize } from '@relevo/base/bytes';
import type { InjectableIoPorts } from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import { batchWithSurvivingRecords } from '@relevo/log/compaction/compacted-batch';
import { BatchError } from '@relevo/record/batch-error';
import * as layout from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import type { CompressionCodecs } from '@relevo/record/compression';
import { int64At } from '@relevo/record/ints';
import { verifyCrc } from '@relevo/record/validate';
import type { SourceFetchResult } from './source/source.ts';

const STEPS_PER_TURN = 1_000;

export interface BatchRewriteDeps extends Pick<InjectableIoPorts, 'timers' | 'crc32c'> {
  readonly codecs: CompressionCodecs;
}

/**
 * Rewrites the batches in `reads` whose base timestamp the log cannot store. A batch that cannot be
 * converted is left unchanged, so that later validation refuses it and reports its offset.
 */
export async function rewriteUnstorableBatches(
  reads: SourceFetchResult[],
  deps: BatchRewriteDeps,
): Promise<void> {
  const steps = { count: 0 };
  for (const [index, read] of reads.entries()) {
    if (read.kind !== 'records') continue;
    const { batches } = read;
    const parts: Uint8Array[] = [];
    let from = 0;
    for (
      let at = 0;
      batches[at + layout.MAGIC_AT] === layout.RECORD_BATCH_MAGIC;
      at += layout.batchSizeAt(batches, at)
    ) {
      if (layout.isValidBatchHeaderTimestamp(int64At(batches, at + layout.BASE_TIMESTAMP_AT)))
        continue;
      const batch = batches.subarray(at, at + layout.batchSizeAt(batches, at));
      try {
        parts.push(batches.subarray(from, at), await rebased(batch, steps, deps));
        from = at + batch.length;
      } catch (error) {
        if (error instanceof BatchError || error instanceof BytesError) break;
        throw error;
      }
    }
    if (from > 0)
      reads[index] = { ...read, batches: concatBytes([...parts, batches.subarray(from)]) };
  }
}

async function rebased(
  batch: Uint8Array,
  steps: { count: number },
  { codecs, crc32c, timers }: BatchRewriteDeps,
): Promise<Uint8Array> {
  const { compression, recordCount, maxTimestamp, ...header } =
    layout.readProducedBatchHeader(batch);
  if (!verifyCrc(batch, 0, batch.length, crc32c)) throw new BatchError('BAD_CRC', 'CRC mismatch');
  const head = Uint8Array.from(batch.subarray(0, layout.BATCH_OVERHEAD));
  const fields = new DataView(head.buffer);
  const base = fields.getBigInt64(layout.BASE_TIMESTAMP_AT);
  fields.setBigInt64(layout.BASE_TIMESTAMP_AT, 0n);
  fields.setInt16(layout.ATTRIBUTES_AT, header.attributes & ~layout.DELETE_HORIZON_BIT);
  const stored = batch.subarray(head.length);
  const reader = new ByteReader(
    await codecs.decompress(compression, stored, DECOMPRESSED_BYTES_MAX),
  );
  const writer = new ByteWriter(batch.length).raw(head);
  while (reader.remaining > 0) {
    if (++steps.count % STEPS_PER_TURN === 0) await nextTurn(timers);
    const end = reader.varint() + reader.position;
    const attributes = reader.int8();
    // Base timestamp plus delta wraps around at 64 bits, as it does in Java.
    const createdMs = Number(BigInt.asIntN(64, base + bigVarlong(reader)));
    const timestamp = header.timestampType === 'createTime' ? createdMs : maxTimestamp;
    if (timestamp < layout.TIMESTAMP_MIN_MS || timestamp > layout.TIMESTAMP_MAX_MS)
      throw new BatchError('BAD_TIMESTAMP', `timestamp ${timestamp}`);
    const rest = reader.view(end - reader.position);
    writer.varint(1 + varlongSize(timestamp) + rest.length);
    writer.int8(attributes).varlong(timestamp).raw(rest);
  }
  const records = writer.written().subarray(head.length);
  const packed = compression === 'none' ? undefined : await codecs.compress(compression, records);
  const left = { batch: writer.written(), count: recordCount, deleteHorizonMs: undefined };
  return batchWithSurvivingRecords(head, { kind: 'some', maxTimestamp, ...left }, crc32c, packed);
}

function bigVarlong(reader: ByteReader): bigint {
  let value = 0n;
  for (let shift = 0n; shift < 64n; shift += 7n) {
    const byte = reader.uint8();
    value |= BigInt(byte & 0x7f) << shift;
    if (byte < 0x80) return (value >> 1n) ^ -(value & 1n);
  }
  throw new BytesError('a timestamp delta is too long');
}
