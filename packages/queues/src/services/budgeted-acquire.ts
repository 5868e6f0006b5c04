/**
 * Acquires queue jobs within the broker's memory limit for fetches. Their size is known only once
 * they are acquired. Jobs that do not fit are given back, so that they hold neither memory nor
 * locks, and are acquired again when there is room.
 */
import type {
  ShareAcquireOutcome,
  ShareAcquireRequest,
  WithCaller,
} from '@relevo/node/peers/calls/queues';
import type { MemoryReservation, MemoryPool } from '@relevo/services/core/memory-pool';
import { releaseUndeliveredShareRecords } from './share-source.ts';
import type { ShareRecordSource } from './share-source.ts';

/**
 * Acquires share-group records like `BrokerShareGroupApi.acquire`, but only as many as fit into the memory
 * `pool`. Their bytes are charged to `reservation`, which the caller must release.
 */
export function acquireWithinMemoryBudget(
  {
    source,
    pool,
    reservation,
  }: {
    readonly source: ShareRecordSource;
    readonly pool: MemoryPool;
    readonly reservation: MemoryReservation;
  },
  request: WithCaller<ShareAcquireRequest>,
  done: (outcome: ShareAcquireOutcome) => void,
): () => void {
  let isCancelled = false;
  let isWaiting = false;
  const acquire = (maxWaitMs: number, then: typeof done): (() => void) =>
    source.acquire(
      { ...request, maxWaitMs, maxBytes: Math.min(request.maxBytes, pool.readBytes) },
      then,
    );
  const retry = async (bytes: number, lockDurationMs: number): Promise<void> => {
    isWaiting = true;
    const hasRoom = !isCancelled && (await reservation.wait(bytes));
    isWaiting = false;
    if (!hasRoom || isCancelled) return done({ partitions: [], lockDurationMs });
    cancel = acquire(0, (outcome) => {
      reservation.set(bytesOf(outcome));
      done(outcome);
    });
  };
  let cancel = acquire(request.maxWaitMs, (outcome) => {
    const bytes = bytesOf(outcome);
    if (reservation.trySet(bytes)) return done(outcome);
    releaseUndeliveredShareRecords(source, request, outcome.partitions);
    void retry(bytes, outcome.lockDurationMs);
  });
  return () => {
    isCancelled = true;
    if (isWaiting) reservation.release();
    cancel();
  };
}

const bytesOf = ({ partitions }: ShareAcquireOutcome): number =>
  partitions.reduce(
    (sum, part) => sum + (part.kind === 'acquired' ? (part.plainBytes ?? part.batches.length) : 0),
    0,
  );
