/**
 * Tracks the latest committed record of selected keys in one log, to compare a compacted topic with
 * its mirrored copy. Keys are identified by their hashes.
 */
import type { BatchHeader } from '@relevo/record/batch-header';
import { decodeControlBatch } from '@relevo/record/control-batch';
import type { LogComparisonCursor } from './log-comparison-cursor.ts';

export interface LatestRecordOfKey {
  readonly offset: number;
  readonly hasValue: boolean;
}

const ABSENT: LatestRecordOfKey = { offset: -1, hasValue: false };

export class LatestValuesByKey {
  readonly committed: Map<string, LatestRecordOfKey> = new Map();
  /** The last record of each key in the open transactions, by producer id and key. */
  readonly open: Map<number, Map<string, LatestRecordOfKey>> = new Map();
  openVersions = 0;

  of(key: string): LatestRecordOfKey {
    return this.committed.get(key) ?? ABSENT;
  }

  isOpen(key: string): boolean {
    for (const versions of this.open.values()) if (versions.has(key)) return true;
    return false;
  }

  /**
   * Tracks the record at the cursor as the latest of `key`. A record of a transaction counts only
   * when the cursor reaches the commit marker. That call returns the keys which the transaction
   * wrote.
   */
  track(
    { header, batch, record }: LogComparisonCursor,
    key?: string,
  ): Iterable<string> | undefined {
    const open = this.#transactionOf(header);
    if (header.isControl) {
      this.open.delete(header.producerId);
      this.openVersions -= open?.size ?? 0;
      if (!open?.size || decodeControlBatch(batch).type !== 'commit') return undefined;
      for (const [one, version] of open)
        if (version.offset > this.of(one).offset) this.committed.set(one, version);
      return open.keys();
    }
    if (key === undefined || record === undefined) return undefined;
    if (open?.has(key) === false) this.openVersions++;
    (open ?? this.committed).set(key, { offset: record.offset, hasValue: record.hasValue });
    return undefined;
  }

  #transactionOf({
    isTransactional,
    producerId,
  }: BatchHeader): Map<string, LatestRecordOfKey> | undefined {
    if (!isTransactional) return undefined;
    if (!this.open.has(producerId)) this.open.set(producerId, new Map());
    return this.open.get(producerId);
  }
}
