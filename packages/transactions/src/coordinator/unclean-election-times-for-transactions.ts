/**
 * Records when partitions had unclean leader elections. A transaction that was open then may have
 * lost records, and must not commit. Every broker records this, because the failure that caused the
 * election may also make it the transaction's new coordinator.
 */
import type { Clock } from '@relevo/base/ports';
import type { MetadataDelta } from '@relevo/controller/replay';
import type { CoordinatorTransactionMetadata } from '@relevo/coordination/transactions/transaction';

export class UncleanElectionTimesForTransactions {
  readonly #clock: Clock;
  /** The wall-clock time of each partition's last unclean leader election, by topic and partition. */
  readonly #electedMs = new Map<string, Map<number, number>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  imageChanged({ partitions, purgedTopics }: MetadataDelta): void {
    for (const { storageName } of purgedTopics) this.#electedMs.delete(storageName);
    for (const { topic, partition, before, after } of partitions) {
      if (before === undefined || before.uncleanEpoch === after.uncleanEpoch) continue;
      const times = this.#electedMs.get(topic.storageName) ?? new Map<number, number>();
      this.#electedMs.set(topic.storageName, times.set(partition, this.#clock.wallMs()));
    }
  }

  /** Whether a partition of the transaction has had an unclean election since the transaction began. */
  affectsTransaction({ topics, startedMs }: CoordinatorTransactionMetadata): boolean {
    return topics.some(({ topic, partitions }) => {
      const times = this.#electedMs.get(topic);
      return partitions.some((partition) => (times?.get(partition) ?? -Infinity) >= startedMs);
    });
  }
}
