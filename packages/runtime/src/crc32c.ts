import zlib from 'node:zlib';
import type { Crc32c } from '@relevo/base/ports';
import { crc32c as tableCrc32c } from '@relevo/record/crc32c';

/** Node's own, which uses the CPU's instruction. Bun and Deno lack it, and so do the types of Node.js. */
export const crc32c: Crc32c = (zlib as { crc32c?: Crc32c }).crc32c ?? tableCrc32c;
