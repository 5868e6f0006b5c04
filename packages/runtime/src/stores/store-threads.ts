/**
 * Limits directory-based object stores to half of libuv's thread pool. A call to a hung network
 * volume blocks its thread even after a timeout, and the partition logs need threads for fsyncs.
 */
import { StoreError } from '@relevo/base/object-store';

/**
 * The key on `process` under which Relevo's launcher saves the original UV_THREADPOOL_SIZE, if its
 * own change to that variable may have come too late to affect libuv's thread pool.
 */
const EARLIER_SIZE = Symbol.for('relevo.earlierThreadPoolSize');
const POOL_SIZE_DEFAULT = 4;
const POOL_SIZE_MAX = 1024;
const CALLS_MAX = Math.floor(poolSize() / 2);

const waiting = new Set<() => void>();
let running = 0;

/** Waits until a store may use a thread of libuv's pool. It never resolves if it is aborted meanwhile. */
export function acquireObjectStoreThreadPoolSlot(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (CALLS_MAX === 0) {
      const advice = 'start the process with UV_THREADPOOL_SIZE=2 or more';
      throw new StoreError('REFUSED', `the only thread for files is kept for the logs; ${advice}`);
    }
    const start = (): void => {
      waiting.delete(start);
      running++;
      resolve();
    };
    if (running < CALLS_MAX) return start();
    waiting.add(start);
    signal.addEventListener('abort', () => waiting.delete(start));
  });
}

export function releaseObjectStoreThreadPoolSlot(): void {
  running--;
  waiting.values().next().value?.();
}

/** Returns a lower bound for the size of libuv's thread pool. Like libuv, it treats 0 or a non-number as 1. */
function poolSize(): number {
  const earlier: unknown = Reflect.get(process, EARLIER_SIZE);
  const text = typeof earlier === 'string' ? earlier : process.env['UV_THREADPOOL_SIZE'];
  if (text === undefined) return POOL_SIZE_DEFAULT;
  return Math.min(Math.max(Number.parseInt(text, 10) || 1, 1), POOL_SIZE_MAX);
}
