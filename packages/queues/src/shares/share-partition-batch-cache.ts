/**
 * Caches the batches whose jobs are delivered soon, for all share partitions of a broker. The
 * oldest entries are evicted first.
 */
import { firstIndexWhere } from '@relevo/coordination/shares/offset-ranges';
import type { RandomAccessRecordBatch } from './random-access-record-batch.ts';

export const SHARE_BATCH_CACHE_BYTES_MAX: number = 32 * 1024 * 1024;

/** The cached batches of one share partition, in order of offset. Only the cache changes the list. */
export type CachedBatches = RandomAccessRecordBatch[];

export class SharePartitionBatchCache {
  readonly #lists = new Map<RandomAccessRecordBatch, CachedBatches>();
  #bytes = 0;

  /** Returns the cached batch that has the record at `offset`, if there is one. */
  find(list: CachedBatches, offset: number): RandomAccessRecordBatch | undefined {
    const batch = list[indexOf(list, offset)];
    return batch?.has(offset) === true ? batch : undefined;
  }

  /**
   * Caches a batch, in place of an earlier copy of it. The newest batch is never evicted, even if
   * it is larger than the cache's limit.
   */
  put(list: CachedBatches, batch: RandomAccessRecordBatch): void {
    const { baseOffset } = batch.header;
    const index = indexOf(list, baseOffset);
    this.#forget(list.splice(index, list[index]?.header.baseOffset === baseOffset ? 1 : 0, batch));
    this.#lists.set(batch, list);
    this.#bytes += batch.memoryBytes;
    if (this.#bytes <= SHARE_BATCH_CACHE_BYTES_MAX) return;
    for (const [old, itsList] of this.#lists) {
      if (this.#bytes <= SHARE_BATCH_CACHE_BYTES_MAX || old === batch) return;
      this.#forget(itsList.splice(indexOf(itsList, old.header.baseOffset), 1));
    }
  }

  dropBelow(list: CachedBatches, offset: number): void {
    this.#forget(list.splice(0, indexOf(list, offset)));
  }

  #forget(batches: readonly RandomAccessRecordBatch[]): void {
    for (const batch of batches) {
      this.#lists.delete(batch);
      this.#bytes -= batch.memoryBytes;
    }
  }
}

const indexOf = (list: CachedBatches, offset: number): number =>
  firstIndexWhere(list, ({ header }) => header.nextOffset > offset);
