/** Decodes a leader's response once for all consumers that requested it. */
import type { Crc32c, Timers } from '@relevo/base/ports';
import { BatchError } from '@relevo/record/batch-error';
import { BatchFilter } from '@relevo/record/batch-filter';
import { readBatchHeader } from '@relevo/record/batch-header';
import { DECOMPRESSED_BYTES_MAX } from '@relevo/record/compression';
import type { CompressionCodecs } from '@relevo/record/compression';
import { openRecords } from '@relevo/record/records';
import type { RecordView } from '@relevo/record/records';
import { batchesOf, verifyCrc } from '@relevo/record/validate';
import type { ConsumedRecord, FetchedPartition } from '@relevo/rpc/gen/client/fetch';
import { recordHeader } from '@relevo/rpc/gen/client/produce';

export interface DecodedBatch {
  readonly nextOffset: number;
  readonly leaderEpoch: number;
  /** All records of the batch; empty for a marker or an aborted batch. */
  readonly records: readonly ConsumedRecord[];
}

export interface DecodedBatches {
  readonly batches: readonly DecodedBatch[];
  /** Why the batch after these cannot be read; undefined: there is no damage. */
  readonly damage: BatchError | undefined;
  /** The offset after the damaged batch; undefined if its header cannot be read. */
  readonly afterDamage: number | undefined;
}

/** Records decoded per event-loop turn: a small batch may decompress to a million records. */
export const RECORDS_PER_TURN = 2_000;

export interface BatchDecoderDeps {
  readonly timers: Timers;
  readonly codecs: Pick<CompressionCodecs, 'decompress'>;
  readonly crc32c: Crc32c;
}

export class BatchDecoder {
  readonly #deps: BatchDecoderDeps;
  /** An entry lives as long as a consumer holds the response. */
  readonly #decoded = new WeakMap<FetchedPartition, Promise<DecodedBatches>>();

  constructor(deps: BatchDecoderDeps) {
    this.#deps = deps;
  }

  /** The result is shared: callers must not change it. */
  decode(fetched: FetchedPartition): Promise<DecodedBatches> {
    const known = this.#decoded.get(fetched);
    if (known !== undefined) return known;
    const decoded = this.#decode(fetched);
    this.#decoded.set(fetched, decoded);
    return decoded;
  }

  async #decode({ partition, aborted, batches: bytes }: FetchedPartition): Promise<DecodedBatches> {
    const batches: DecodedBatch[] = [];
    const filter = new BatchFilter(aborted);
    let after: number | undefined;
    try {
      for (const { at, complete } of batchesOf(bytes)) {
        if (!complete) break;
        const header = readBatchHeader(bytes, at);
        // Clients get the records without their batch, so they cannot check the CRC themselves.
        if (!verifyCrc(bytes, at, header.sizeInBytes, this.#deps.crc32c)) {
          throw new BatchError('BAD_CRC', 'its CRC does not match');
        }
        after = header.nextOffset;
        const leaderEpoch = header.partitionLeaderEpoch;
        const records = filter.isVisible(header)
          ? await this.#records(bytes, at, { partition, leaderEpoch })
          : [];
        batches.push({ nextOffset: header.nextOffset, leaderEpoch, records });
        after = undefined;
      }
      return { batches, damage: undefined, afterDamage: undefined };
    } catch (error) {
      if (!(error instanceof BatchError)) throw error;
      return { batches, damage: error, afterDamage: after };
    }
  }

  async #records(
    bytes: Uint8Array,
    at: number,
    from: { readonly partition: number; readonly leaderEpoch: number },
  ): Promise<ConsumedRecord[]> {
    const cursor = await openRecords(bytes, at, this.#deps.codecs, DECOMPRESSED_BYTES_MAX);
    const records: ConsumedRecord[] = [];
    while (cursor.next()) {
      records.push(plainRecord(cursor, from));
      if (records.length % RECORDS_PER_TURN !== 0) continue;
      await new Promise<void>((resume) => this.#deps.timers.soon(resume));
    }
    return records;
  }
}

export const plainRecord = (
  { offset, timestamp, key, value, headers }: RecordView,
  { partition, leaderEpoch }: Pick<ConsumedRecord, 'partition' | 'leaderEpoch'>,
): ConsumedRecord => ({
  partition,
  leaderEpoch,
  offset,
  timestampMs: timestamp,
  key: key ?? undefined,
  value: value ?? undefined,
  headers: headers.map(([name, of]) => recordHeader({ key: name, value: of ?? undefined })),
});
