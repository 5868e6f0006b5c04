/** Finds the records that name a schema, in their data or in a header. */
import { BatchError } from '@relevo/record/batch-error';
import { baseOffsetAt, readBatchHeader, batchSizeAt } from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import type { CompressionCodecs } from '@relevo/record/compression';
import { openRecordCursor } from '@relevo/record/records';
import { SCHEMA_ID_HEADERS, schemaIdOf } from '@relevo/schema/framing';
import type { SchemaId } from '@relevo/schema/framing';

const HEADERS: readonly string[] = Object.values(SCHEMA_ID_HEADERS);

/**
 * Returns the base offset of the first batch that may need a schema, or Infinity if none does. Binary
 * data that starts like a schema id counts, and so does a batch that cannot be read.
 */
export async function firstOffsetNeedingSchema(
  batches: Uint8Array,
  codecs: CompressionCodecs,
): Promise<number> {
  for (let at = 0; at < batches.length; at += batchSizeAt(batches, at)) {
    try {
      if (readBatchHeader(batches, at).isControl) continue;
      const record = await openRecordCursor(batches, at, codecs, DECOMPRESSED_BYTES_MAX);
      while (record.next())
        if (
          hasId(record.key) ||
          hasId(record.value) ||
          record.headers.some(([name]) => HEADERS.includes(name))
        )
          return baseOffsetAt(batches, at);
    } catch (error) {
      if (error instanceof BatchError) return baseOffsetAt(batches, at);
      throw error;
    }
  }
  return Infinity;
}

/** Returns the schema ids and GUIDs that the records name, up to a batch that cannot be read. */
export async function schemaIdsIn(
  batches: Uint8Array,
  codecs: CompressionCodecs,
): Promise<Set<SchemaId>> {
  const ids = new Set<SchemaId>();
  try {
    for (let at = 0; at < batches.length; at += batchSizeAt(batches, at)) {
      if (readBatchHeader(batches, at).isControl) continue;
      const record = await openRecordCursor(batches, at, codecs, DECOMPRESSED_BYTES_MAX);
      while (record.next()) {
        const headers = record.headers.flatMap(([name, value]) =>
          HEADERS.includes(name) ? [value] : [],
        );
        for (const data of [record.key, record.value, ...headers])
          ids.add((data && schemaIdOf(data)) ?? 0);
      }
    }
  } catch (error) {
    if (!(error instanceof BatchError)) throw error;
  }
  ids.delete(0);
  return ids;
}

/** Whether the data starts with a schema id. 0 is no id: the leading zeros of a small int64 would parse as 0. */
const hasId = (data: Uint8Array | null): boolean => data !== null && (schemaIdOf(data) ?? 0) !== 0;
