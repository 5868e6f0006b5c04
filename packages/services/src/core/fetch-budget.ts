/**
 * Limits the memory that a broker uses for records on their way to consumers. Each stage has its own
 * pool. With a single pool, fetched batches could fill it and leave no memory to decode or send them.
 *
 *     clients that read batches:          log ──────────────────────────> responses ──> socket
 *     clients that read decoded records:  leader ──> fetched ──> decoded ──┘
 *
 * Reads for replication and by coordinators do not count towards these limits.
 */
import type { MetricMeasurement, InjectableIoPorts } from '@relevo/base/ports';
import { MemoryPool } from './memory-pool.ts';

/**
 * A client has at least this long to read a response before it can be disconnected to free the
 * memory.
 */
const UNREAD_GRACE_MS = 3_000;

export interface FetchMemoryBudget {
  /**
   * Memory for responses not yet written to the socket. If it runs short, clients that do not read
   * are disconnected.
   */
  readonly responses: MemoryPool;
  /**
   * Memory for batches that this broker has prefetched from partition leaders, to decode them for
   * its clients. If this memory runs short, a stalled client's batches are dropped, and fetched
   * again later.
   */
  readonly fetched: MemoryPool;
  readonly decoded: MemoryPool;
}

export function createFetchMemoryBudget(
  bytesMax: number,
  deps: Pick<InjectableIoPorts, 'clock' | 'timers' | 'metrics'>,
): FetchMemoryBudget {
  const sixth = Math.floor(bytesMax / 6);
  const pools = {
    responses: new MemoryPool({ bytesMax: bytesMax - 2 * sixth, graceMs: UNREAD_GRACE_MS }, deps),
    fetched: new MemoryPool({ bytesMax: sixth, graceMs: 0 }, deps),
    decoded: new MemoryPool({ bytesMax: sixth, graceMs: 0 }, deps),
  };
  const byPool =
    (field: 'bytes' | 'bytesMax' | 'waiting' | 'reclaims') => (): MetricMeasurement[] =>
      Object.entries(pools).map(([pool, values]) => ({ value: values[field], labels: { pool } }));
  const { metrics } = deps;
  metrics.measure(
    'relevo_fetch_memory_bytes',
    'Memory that holds records for consumers.',
    byPool('bytes'),
  );
  metrics.measure(
    'relevo_fetch_memory_limit_bytes',
    'The memory that records for consumers may use.',
    byPool('bytesMax'),
  );
  metrics.measure(
    'relevo_fetch_memory_waiting_reads',
    'Reads that wait for memory.',
    byPool('waiting'),
  );
  metrics.measure(
    'relevo_fetch_memory_reclaims_total',
    'Slow consumers that were disconnected (responses), or whose records are read again (other pools).',
    byPool('reclaims'),
    'counter',
  );
  return pools;
}
