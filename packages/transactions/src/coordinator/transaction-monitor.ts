/**
 * Watches transactions for Prometheus and the log: those that this broker coordinates, and those that hold back the last
 * stable offset of a partition that it leads.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { InjectableIoPorts, TimerHandle } from '@relevo/base/ports';
import type { OpenTransactionStats } from '@relevo/coordination/transactions/transaction-calls';
import type { HostedPartition, OpenTransaction, PartitionIo } from '@relevo/replicas/partition-io';
import { listTransactions } from './transaction-coordinators.ts';
import type { TransactionCoordinatorRouter } from './transaction-coordinators.ts';

const INTERVAL_MS = 5_000;
/**
 * Limit for the stalled partitions that get a metric series and a log line. The oldest stalls come
 * first.
 */
const STALLS_MAX = 100;
/** Shown in place of the transactional id if no coordinator knows the producer. */
const UNKNOWN_ID = '(unknown)';

export interface TransactionMonitorDeps extends Pick<
  InjectableIoPorts,
  'clock' | 'timers' | 'logger' | 'metrics'
> {
  readonly partitions: Pick<PartitionIo, 'led' | 'openTransactions'>;
  readonly coordinators: TransactionCoordinatorRouter;
}

interface Stall extends OpenTransaction {
  readonly transactionalId: string;
}

export class TransactionMonitor {
  readonly #deps: TransactionMonitorDeps;
  readonly #stallMs: number;
  #counts: OpenTransactionStats = { ids: 0, open: 0, oldestMs: 0 };
  #lag = 0;
  #stalls: ReadonlyMap<string, Stall> = new Map();
  #timer: TimerHandle | undefined;
  #isStopped = false;

  /**
   * Registers the metrics. A transaction counts as stalled after `stallMs`
   * (`transaction.stall.ms`).
   */
  constructor(deps: TransactionMonitorDeps, stallMs: number) {
    this.#deps = deps;
    this.#stallMs = stallMs;
    const { metrics, clock } = deps;
    metrics.measure(
      'relevo_transactional_ids',
      'Transactional ids that the coordinators here know.',
      () => [{ value: this.#counts.ids }],
    );
    metrics.measure(
      'relevo_transactions_open',
      'Open transactions that are coordinated here.',
      () => [{ value: this.#counts.open }],
    );
    metrics.measure(
      'relevo_transaction_oldest_seconds',
      'The age of the oldest open transaction that is coordinated here.',
      () => [{ value: this.#counts.oldestMs / 1000 }],
    );
    metrics.measure(
      'relevo_last_stable_offset_lag_records',
      'The most records that an open transaction hides from read_committed consumers, in a partition led here.',
      () => [{ value: this.#lag }],
    );
    metrics.measure(
      'relevo_transaction_stalled_seconds',
      'How long a transaction has held back the last stable offset of a partition, if longer than transaction.stall.ms.',
      () =>
        [...this.#stalls.values()].map(({ held, transactionalId, producerId, transaction }) => ({
          labels: {
            topic: held.topic,
            partition: String(held.number),
            offset: String(transaction.firstOffset),
            transactional_id: transactionalId,
            producer_id: String(producerId),
          },
          value: (clock.wallMs() - transaction.startedMs) / 1000,
        })),
    );
  }

  start(): void {
    if (this.#isStopped) return;
    const { timers, logger } = this.#deps;
    this.#timer = timers.after(INTERVAL_MS, () => {
      Promise.all([this.#countCoordinated(), this.#reviewPartitions()])
        .catch((error: unknown) => {
          logger.warn('the metrics of transactions are not current', {
            reason: errorMessageOf(error),
          });
        })
        .finally(() => this.start());
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /**
   * Counts the transactions that this broker coordinates. Leaves out coordinators that are loading,
   * or have just moved.
   */
  async #countCoordinated(): Promise<void> {
    const { coordinators } = this.#deps;
    const answers = await Promise.allSettled(
      coordinators
        .partitionsHere()
        .map((partition) => coordinators.callShard(partition, 'countTransactions', undefined)),
    );
    const counts = { ids: 0, open: 0, oldestMs: 0 };
    for (const answer of answers) {
      if (answer.status === 'rejected') continue;
      counts.ids += answer.value.ids;
      counts.open += answer.value.open;
      counts.oldestMs = Math.max(counts.oldestMs, answer.value.oldestMs);
    }
    this.#counts = counts;
  }

  async #reviewPartitions(): Promise<void> {
    const { clock, partitions } = this.#deps;
    const oldest = new Map<HostedPartition, OpenTransaction>();
    this.#lag = 0;
    for (const open of partitions.openTransactions()) {
      if (oldest.has(open.held)) continue;
      oldest.set(open.held, open);
      const led = partitions.led({ topicId: open.held.topicId, partition: open.held.number });
      if (led !== undefined)
        this.#lag = Math.max(this.#lag, led.highWatermark - led.lastStableOffset);
    }
    const stalled = [...oldest.values()]
      .filter(({ transaction }) => clock.wallMs() - transaction.startedMs >= this.#stallMs)
      .sort((a, b) => a.transaction.startedMs - b.transaction.startedMs)
      .slice(0, STALLS_MAX);
    const ids = await this.#transactionalIdsOf(stalled.map(({ producerId }) => producerId));
    const stalls = new Map<string, Stall>();
    for (const open of stalled) {
      const before = this.#stalls.get(openTransactionKey(open));
      const stall = {
        ...open,
        transactionalId: ids.get(open.producerId) ?? before?.transactionalId ?? UNKNOWN_ID,
      };
      stalls.set(openTransactionKey(open), stall);
      if (before === undefined) this.#warn(stall);
    }
    this.#stalls = stalls;
  }

  async #transactionalIdsOf(producerIds: readonly number[]): Promise<ReadonlyMap<number, string>> {
    if (producerIds.length === 0) return new Map();
    const { transactions } = await listTransactions(this.#deps.coordinators, { producerIds });
    return new Map(transactions.map((found) => [found.producerId, found.transactionalId]));
  }

  #warn({ held, transactionalId, producerId, transaction }: Stall): void {
    this.#deps.logger.warn('a transaction holds back read_committed consumers', {
      partition: held.name,
      offset: transaction.firstOffset,
      transactionalId,
      producerId,
      sinceMs: transaction.startedMs,
      openMs: Math.round(this.#deps.clock.wallMs() - transaction.startedMs),
      do: 'see `relevo transaction describe` and `relevo transaction find-hanging`',
    });
  }
}

/** Returns a key that identifies a transaction in one partition for as long as it is open. */
export const openTransactionKey = ({ held, producerId, transaction }: OpenTransaction): string =>
  `${held.name} ${producerId} ${transaction.firstOffset}`;
