/**
 * Erases the records below the log start from the first segment, which retention cannot delete
 * while it has later records too. The segment is copied, and replaced as in `log-compaction.ts`:
 *
 *     before   │ header records │ marker │ header records │ header records │
 *     after    │ header │ marker │ header │ header records │
 *                                         log start
 *
 * All headers and markers stay. So the log gets no gaps, and its epochs, producers and transactions
 * can still be rebuilt from it (invariant L2). A batch with the log start inside it stays whole,
 * because replicas and receipts rely on its bytes.
 */
import type { Offset } from '@relevo/base/ids';
import type { CompressionCodecs } from '@relevo/record/compression';
import { LOG_SUFFIX, TEMPORARY_SUFFIX } from '../files/file-names.ts';
import { LogError } from '../files/log-error.ts';
import { CompactedSegmentWriter } from '../segment/compacted-segment-writer.ts';
import { SegmentReadFault } from '../segment/read-plan.ts';
import type { Segment } from '../segment/segment.ts';
import { batchWithHeaderOnly } from './compacted-batch.ts';
import type { CompactionHost } from './compaction-pass.ts';
import type { LogCompaction } from './log-compaction.ts';
import { CompactionSegmentReader } from './compaction-segment-reader.ts';

export interface DeletedRecordsEraserDeps {
  readonly codecs: CompressionCodecs;
  /** Called after each read with its size, so that the caller can limit the rate. */
  readonly pace: (bytes: number) => Promise<void>;
}

export class DeletedRecordsEraser {
  readonly #host: CompactionHost;
  readonly #compaction: LogCompaction;
  /** The result of the last erasure: the rewritten segment, and the offset below which records were removed. */
  #erased: { readonly segment: Segment; readonly below: Offset } | undefined;

  constructor(host: CompactionHost, compaction: LogCompaction) {
    this.#host = host;
    this.#compaction = compaction;
  }

  /** The offset up to which deleted records have been physically removed from the segment files. */
  get erasedBelow(): Offset {
    const { first } = this.#host.segments;
    return this.#erased?.segment === first ? this.#erased.below : first.baseOffset;
  }

  /**
   * Prepares for erasing the records below `offset` from the disk. Only closed, synced segments can
   * be rewritten, so this rolls the active segment if necessary and syncs. Rejects with a LogError.
   */
  async sealBelow(offset: Offset): Promise<void> {
    this.#host.health.assertOnline();
    const { active } = this.#host.segments;
    if (active.baseOffset < offset && active.sizeBytes > 0) this.#host.roll();
    await this.#host.sync();
  }

  /**
   * Rewrites the first segment without the records below `savedStart`, the durably saved log start
   * offset. Does nothing if that segment may not be rewritten yet or the log changes meanwhile, so
   * check `erasedBelow` afterwards. One call at a time. Rejects with a LogError or a DiskError.
   */
  async run(savedStart: Offset, nowMs: number, tools: DeletedRecordsEraserDeps): Promise<void> {
    const host = this.#host;
    const below = Math.min(savedStart, host.range().start) as Offset;
    const segment = host.segments.first;
    if (below <= this.erasedBelow || segment.nextOffset <= below) return;
    if (segment.isActive || segment.nextOffset > this.#compaction.changeableBelow) return;
    if (host.deps.space?.hasRoomFor(segment.sizeBytes) === false)
      throw new LogError('diskFull', `no room to rewrite ${segment.sizeBytes} bytes`);
    const generation = host.generation();
    const isCurrent = (): boolean =>
      host.health.state === 'online' && !segment.isRemoved && host.generation() === generation;
    const file = new CompactedSegmentWriter({
      disk: host.deps.disk,
      path: `${segment.path(LOG_SUFFIX)}.erased${TEMPORARY_SUFFIX}`,
      baseOffset: segment.baseOffset,
      indexIntervalBytes: host.config().indexIntervalBytes,
      replacedBytes: segment.sizeBytes,
    });
    try {
      const isChanged = await this.#copy(segment, file, below, tools);
      if (!isCurrent()) return;
      if (isChanged) {
        if (file.indexes.latest === undefined) file.backdate(segment.writtenMs(nowMs));
        await file.sync();
        if (!isCurrent()) return;
        if ((await this.#compaction.replace([segment], file)) !== host.generation()) return;
      }
      const { first } = host.segments;
      if (first.baseOffset === segment.baseOffset) this.#erased = { segment: first, below };
    } catch (error) {
      if (!(error instanceof SegmentReadFault)) throw error;
      // Report damage only if the log is unchanged: a concurrent truncation also fails the read.
      if (isCurrent()) throw host.damaged('the log is damaged', error, segment);
    } finally {
      file.discard();
    }
  }

  /** Copies the segment to `file` without the records before offset `below`. Returns whether any were removed. */
  async #copy(
    segment: Segment,
    file: CompactedSegmentWriter,
    below: Offset,
    { codecs, pace }: DeletedRecordsEraserDeps,
  ): Promise<boolean> {
    const { disk, crc32c } = this.#host.deps;
    const epochAt = (offset: number): number => this.#host.epochAt(offset);
    const options = { disk, crc32c, codecs, epochAt, isOpened: () => false };
    const stored = new CompactionSegmentReader(segment, options);
    let isChanged = false;
    try {
      for (let piece = await stored.next(); piece.length > 0; piece = await stored.next()) {
        for (const { bytes, header } of piece) {
          if (header.nextOffset > below && !isChanged) return false;
          const stays = header.nextOffset > below || header.isControl || header.recordCount === 0;
          file.add(stays ? bytes : batchWithHeaderOnly(bytes, header, crc32c));
          isChanged ||= !stays;
        }
        await file.syncSome();
        await pace(stored.pieceBytes);
        this.#host.health.assertOnline();
      }
      return isChanged;
    } finally {
      stored.close();
    }
  }
}
