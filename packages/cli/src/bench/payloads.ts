/** Incompressible values, created beforehand so that creating them is not measured. */
import { randomBytes } from 'node:crypto';

const POOL = 64;

/** Returns values of `bytes` bytes from a fixed pool, in turn. */
export function payloadGenerator(bytes: number): () => Uint8Array {
  const pool = Array.from({ length: POOL }, () => randomBytes(bytes));
  let next = 0;
  return () => pool[next++ % POOL] ?? new Uint8Array(bytes);
}
