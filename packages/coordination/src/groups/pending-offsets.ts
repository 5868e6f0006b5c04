/**
 * Holds the offset commits of open transactions (KIP-447). Each takes effect when its transaction
 * commits. If a group has several commits for one partition, the last in log order wins, whatever
 * the order in which their transactions end. Log compaction gives the same result.
 */
import { partitionName } from '@relevo/base/ids';
import type { OffsetCommitKey } from '@relevo/kafka-protocol/gen/offset-commit-key';
import type { OffsetCommitValue } from '@relevo/kafka-protocol/gen/offset-commit-value';

const OFFSET_BYTES = 600;

export interface PendingTransactionalOffset {
  readonly producerId: number;
  readonly key: OffsetCommitKey;
  readonly value: OffsetCommitValue;
}

export class PendingTransactionalOffsets {
  /** The pending offsets by group and partition name, in log order. */
  readonly #groups = new Map<string, Map<string, PendingTransactionalOffset[]>>();
  readonly #producers = new Map<number, Set<PendingTransactionalOffset>>();
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  get all(): PendingTransactionalOffset[] {
    return [...this.#producers.values()].flatMap((own) => [...own]);
  }

  has(key: OffsetCommitKey): boolean {
    return this.at(key) !== undefined;
  }

  keysOf(group: string): readonly OffsetCommitKey[] {
    return [...(this.#groups.get(group)?.values() ?? [])].flatMap(([first]) => first?.key ?? []);
  }

  add(offset: PendingTransactionalOffset): void {
    const { key, producerId } = offset;
    this.drop(key, (earlier) => earlier.producerId === producerId);
    const partitions =
      this.#groups.get(key.group) ?? new Map<string, PendingTransactionalOffset[]>();
    this.#groups.set(key.group, partitions.set(nameOf(key), [...(this.at(key) ?? []), offset]));
    const own = this.#producers.get(producerId) ?? new Set();
    this.#producers.set(producerId, own.add(offset));
    this.#bytes += bytesOf(offset);
  }

  /** Ends the producer's transaction. Returns its offset commits that now take effect: none after an abort. */
  end(producerId: number, result: 'commit' | 'abort'): readonly PendingTransactionalOffset[] {
    const own = [...(this.#producers.get(producerId) ?? [])];
    for (const offset of own) {
      const index = this.at(offset.key)?.indexOf(offset) ?? -1;
      this.drop(offset.key, (_, at) => at === index || (result === 'commit' && at < index));
    }
    return result === 'commit' ? own : [];
  }

  /** Discards a partition's offset commits in open transactions: those that `isDropped` selects, or else all. */
  drop(
    key: OffsetCommitKey,
    isDropped?: (offset: PendingTransactionalOffset, index: number) => boolean,
  ): void {
    const partitions = this.#groups.get(key.group);
    if (partitions === undefined) return;
    const kept: PendingTransactionalOffset[] = [];
    for (const [index, offset] of (this.at(key) ?? []).entries()) {
      const own = this.#producers.get(offset.producerId);
      if (isDropped?.(offset, index) === false) kept.push(offset);
      else if (own?.delete(offset) === true) this.#bytes -= bytesOf(offset);
      if (own?.size === 0) this.#producers.delete(offset.producerId);
    }
    if (kept.length > 0) partitions.set(nameOf(key), kept);
    else partitions.delete(nameOf(key));
    if (partitions.size === 0) this.#groups.delete(key.group);
  }

  at(key: OffsetCommitKey): readonly PendingTransactionalOffset[] | undefined {
    return this.#groups.get(key.group)?.get(nameOf(key));
  }
}

const bytesOf = ({ key, value }: PendingTransactionalOffset): number =>
  OFFSET_BYTES + key.group.length + value.metadata.length;

const nameOf = ({ topic, partition }: OffsetCommitKey): string => partitionName(topic, partition);
