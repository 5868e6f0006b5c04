/**
 * CRC-32C. Uses the CPU instruction through @node-rs/crc32 (6 GB/s), where that can be loaded.
 * For short inputs the table version is faster, because a native call costs 108 ns.
 */
import type { Crc32c } from '@relevo/base/ports';
import { crc32c as tableCrc32c } from '@relevo/record/crc32c';
import { tryLoadNativeLibrary } from './native-library.ts';

const NATIVE_FROM_BYTES = 256;

const longCrc32c: Crc32c = tryLoadNativeLibrary('@node-rs/crc32')?.crc32c ?? tableCrc32c;

export const crc32c: Crc32c = (bytes) =>
  bytes.length < NATIVE_FROM_BYTES ? tableCrc32c(bytes) : longCrc32c(bytes);
