import { scaledMemoryBudget } from '@relevo/base/memory-share';
import type { ByteArrayPool } from '@relevo/base/ports';

/** The smallest buffer size that is pooled. Smaller buffers are cheaper to allocate anew. */
const REUSED_BYTES_MIN = 32 * 1024;
/** The most bytes of unused buffers that the pool keeps. It drops them all after being idle for `KEPT_FREE_MS`. */
const FREE_BYTES_MAX = 32 * 1024 * 1024;
const KEPT_FREE_MS = 5_000;

/** Whether buffers of this size are pooled. A very large one would displace all others. */
const isReused = (length: number): boolean =>
  length >= REUSED_BYTES_MIN && length <= FREE_BYTES_MAX / 2;

/**
 * Allocates uninitialized memory. The result is a plain Uint8Array and not a Buffer, so that its
 * `slice` makes a copy. Its ArrayBuffer may be shared with any Buffer of the process.
 */
export function allocateUninitializedBytes(length: number): Uint8Array {
  const { buffer, byteOffset } = Buffer.allocUnsafe(length);
  return new Uint8Array(buffer, byteOffset, length);
}

/**
 * A pool of large buffers. Each second, a busy broker needs hundreds of buffers of 1 MiB or more.
 * Without a pool, V8 would run a full garbage collection after every 64 MiB of them, which can take
 * more time than all other work together.
 */
export class NodeBufferPool implements ByteArrayPool {
  /** The free blocks, with the most recently returned one last. */
  #free: ArrayBufferLike[] = [];
  #freeBytes = 0;
  /** The blocks that this pool has allocated. Any other ArrayBuffer may still be in use elsewhere. */
  readonly #own = new WeakSet<ArrayBufferLike>();
  #emptying: NodeJS.Timeout | undefined;
  #freeBytesMax = FREE_BYTES_MAX;

  /** Keeps fewer unused buffers if the process may use only `memoryBytes`. */
  fitInto(memoryBytes: number): void {
    this.#freeBytesMax = scaledMemoryBudget(memoryBytes, FREE_BYTES_MAX);
  }

  acquire(length: number): Uint8Array {
    if (!isReused(length)) return allocateUninitializedBytes(length);
    // Round up to a power of two, so that the pool is likely to have a free block of that size.
    const size = 2 ** Math.ceil(Math.log2(length));
    const at = this.#free.findLastIndex((block) => block.byteLength === size);
    const [block] = at === -1 ? [] : this.#free.splice(at, 1);
    if (block === undefined) {
      // `allocUnsafe` would cut the block from Node's shared slab, if `Buffer.poolSize` is large.
      const { buffer } = Buffer.allocUnsafeSlow(size);
      this.#own.add(buffer);
      return new Uint8Array(buffer, 0, length);
    }
    this.#freeBytes -= size;
    return new Uint8Array(block, 0, length);
  }

  release({ buffer, length }: Uint8Array): void {
    if (!isReused(length) || !this.#own.has(buffer)) return;
    this.#free.push(buffer);
    this.#freeBytes += buffer.byteLength;
    while (this.#freeBytes > this.#freeBytesMax) {
      this.#freeBytes -= this.#free.shift()?.byteLength ?? 0;
    }
    if (this.#emptying === undefined) {
      this.#emptying = setTimeout(() => this.#empty(), KEPT_FREE_MS).unref();
    } else {
      this.#emptying.refresh();
    }
  }

  #empty(): void {
    this.#emptying = undefined;
    this.#free = [];
    this.#freeBytes = 0;
  }
}

/** The one buffer pool that the whole process shares. */
export const sharedBufferPool: NodeBufferPool = new NodeBufferPool();
