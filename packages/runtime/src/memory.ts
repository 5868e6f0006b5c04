import type { Memory } from '@relevo/base/ports';

/** Smaller arrays are cheaper to allocate than to manage. */
const REUSED_BYTES_MIN = 32 * 1024;
/** How much free memory is kept, and for how long if nobody needs it. */
const FREE_BYTES_MAX = 32 * 1024 * 1024;
const KEPT_FREE_MS = 5_000;

/** Whether buffers of this size are pooled. A very large one would displace all others. */
const isReused = (length: number): boolean =>
  length >= REUSED_BYTES_MIN && length <= FREE_BYTES_MAX / 2;

/**
 * Allocates uninitialized memory as a plain Uint8Array, because a Buffer's `slice` would not copy.
 * A large array gets an ArrayBuffer of its own.
 */
export function newBytes(length: number): Uint8Array {
  const { buffer, byteOffset } = Buffer.allocUnsafe(length);
  return new Uint8Array(buffer, byteOffset, length);
}

/**
 * A pool of large buffers. A busy broker needs hundreds of 1 MiB and more per second. Without a
 * pool, V8 soon allocates them all in the old generation, and runs a full garbage collection after
 * every 64 MiB. That can take more time than all other work together.
 */
export class NodeMemory implements Memory {
  /** The free blocks, with the most recently returned one last. */
  #free: ArrayBuffer[] = [];
  #freeBytes = 0;
  #emptying: NodeJS.Timeout | undefined;

  take(length: number): Uint8Array {
    if (!isReused(length)) return newBytes(length);
    // Round up to a power of two, so that the pool is likely to have a free block of that size.
    const size = 2 ** Math.ceil(Math.log2(length));
    const at = this.#free.findLastIndex((block) => block.byteLength === size);
    const [block] = at === -1 ? [] : this.#free.splice(at, 1);
    if (block === undefined) return newBytes(size).subarray(0, length);
    this.#freeBytes -= size;
    return new Uint8Array(block, 0, length);
  }

  give({ buffer, length }: Uint8Array): void {
    if (!isReused(length) || !(buffer instanceof ArrayBuffer)) return;
    this.#free.push(buffer);
    this.#freeBytes += buffer.byteLength;
    while (this.#freeBytes > FREE_BYTES_MAX) {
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
export const memory: NodeMemory = new NodeMemory();
