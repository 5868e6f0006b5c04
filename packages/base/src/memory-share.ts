/** How a broker's default budgets of memory follow the limit of its container. */

const MIB = 1024 * 1024;
/** The memory for which the full budgets are made. */
const FULL_BYTES = 1024 * MIB;
/** What a busy broker needs beside its budgets: Node.js, the heap, and buffers that wait to be collected. */
const OWN_BYTES = 192 * MIB;
/** No budget shrinks below this fraction, so that ordinary batches still fit. */
const SHARE_MIN = 1 / 16;

/** The least memory with which a broker works under load. */
export const MEMORY_BYTES_MIN: number = 256 * MIB;

/** Returns the size of a budget in a process that may use `memoryBytes`, in whole MiB. From 1 GiB on it is `fullBytes`. */
export function scaledMemoryBudget(memoryBytes: number, fullBytes: number): number {
  const share = (memoryBytes - OWN_BYTES) / (FULL_BYTES - OWN_BYTES);
  return share >= 1 ? fullBytes : Math.ceil((fullBytes * Math.max(SHARE_MIN, share)) / MIB) * MIB;
}
