/** Reuses the memory of batches: allocating a new buffer for each would keep the garbage collector busy. */
import { Buffer } from 'node:buffer';

/** At most this many free bytes are kept per size. */
const FREE_BYTES_MAX = 8 * 1024 * 1024;

export class BufferPool {
  readonly #classes: readonly { readonly size: number; readonly free: Uint8Array[] }[];

  /** `sizes` lists the buffer sizes to keep in the pool, in ascending order. */
  constructor(sizes: readonly number[]) {
    this.#classes = sizes.map((size) => ({ size, free: [] }));
  }

  /** A buffer of at least `size` bytes, not zeroed. */
  acquire(size: number): Uint8Array {
    const found = this.#classes.find((candidate) => candidate.size >= size);
    if (found === undefined || size * 2 < found.size) return fresh(size);
    return found.free.pop() ?? fresh(found.size);
  }

  /** Returns a buffer to the pool. `bytes` must start at its beginning, and nobody else may still use it. */
  release(bytes: Uint8Array): void {
    const length = bytes.buffer.byteLength;
    const found = this.#classes.find(({ size }) => size === length);
    if (found === undefined || found.free.length * length >= FREE_BYTES_MAX) return;
    found.free.push(new Uint8Array(bytes.buffer));
  }
}

/** A plain Uint8Array, because views of a Buffer are slower to create. */
const fresh = (size: number): Uint8Array => new Uint8Array(Buffer.allocUnsafeSlow(size).buffer);
