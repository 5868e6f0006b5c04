import type { LeaderEpoch } from '@relevo/base/ids';
import type { PartitionWatcher } from './partition-io.ts';
import type { Partition } from './partition.ts';

/** Notifies watchers which partitions this broker leads, and when records are committed. */
export class PartitionWatchers {
  readonly #watchers = new Set<PartitionWatcher>();
  /** The partitions that the watchers were told this broker leads, each with its leader epoch. */
  readonly #led = new Map<Partition, LeaderEpoch>();

  /** Returns a function that removes the watcher. */
  add(watcher: PartitionWatcher): () => void {
    this.#watchers.add(watcher);
    return () => this.#watchers.delete(watcher);
  }

  committed(partition: Partition, bytes: number): void {
    const { highWatermark, lastStableOffset } = partition;
    for (const watcher of this.#watchers) {
      watcher.committed?.(partition, highWatermark, bytes, lastStableOffset);
    }
  }

  followerCommitted(partition: Partition, bytes: number): void {
    const { highWatermark, lastStableOffset } = partition;
    for (const watcher of this.#watchers) {
      watcher.followerCommitted?.(partition, highWatermark, bytes, lastStableOffset);
    }
  }

  followerChanged(partition: Partition): void {
    for (const watcher of this.#watchers) watcher.followerChanged?.(partition);
  }

  /** Must be called when the role of a replica changes. */
  roleChanged(partition: Partition): void {
    const before = this.#led.get(partition);
    const epoch = partition.isHidden ? undefined : partition.leader?.replica.leaderEpoch;
    if (epoch === before) return;
    if (before !== undefined) {
      this.#led.delete(partition);
      for (const watcher of this.#watchers) watcher.lost?.(partition);
    }
    if (epoch === undefined) return;
    this.#led.set(partition, epoch);
    for (const watcher of this.#watchers) watcher.led?.(partition, epoch);
  }
}
