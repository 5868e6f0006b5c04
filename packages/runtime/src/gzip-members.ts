/** Finds where a gzip stream ends, because node:zlib fails at bytes that follow it. See RFC 1952. */
import { inflateRaw } from 'node:zlib';

const HEADER_BYTES = 10;
const TRAILER_BYTES = 8;
const [HAS_CRC, HAS_EXTRA, HAS_NAME, HAS_COMMENT] = [2, 4, 8, 16];
const MEMBERS_MAX = 1000;

/** Returns the length of the gzip data at the start of `bytes`, without trailing garbage. It verifies no CRC. */
export async function gzipLengthWithoutTrailingGarbage(
  bytes: Buffer,
  maxBytes: number,
): Promise<number> {
  let end = 0;
  for (let count = 0, room = maxBytes; count < MEMBERS_MAX; count++) {
    const dataAt = headerEnd(bytes, end);
    if (dataAt > bytes.length) break;
    const { buffer, engine } = await inflate(bytes.subarray(dataAt), Math.max(1, room));
    room -= buffer.length;
    end = dataAt + engine.bytesWritten + TRAILER_BYTES;
  }
  return end;
}

/** Returns where the gzip header at `start` ends. The result is past the end if there is no whole header. */
function headerEnd(bytes: Buffer, start: number): number {
  let at = start + HEADER_BYTES;
  if (at + 2 > bytes.length || bytes.readUIntBE(start, 3) !== 0x1f8b08) return Infinity;
  const flags = bytes.readUInt8(start + 3);
  if ((flags & HAS_EXTRA) !== 0) at += 2 + bytes.readUInt16LE(at);
  for (const text of [HAS_NAME, HAS_COMMENT]) {
    if ((flags & text) !== 0) at = bytes.indexOf(0, at) + 1 || Infinity;
  }
  return at + (flags & HAS_CRC);
}

interface Inflated {
  readonly buffer: Buffer;
  readonly engine: { readonly bytesWritten: number };
}

const inflate = (bytes: Buffer, maxOutputLength: number): Promise<Inflated> =>
  new Promise((resolve, reject) => {
    inflateRaw(bytes, { info: true, maxOutputLength }, (error, result: unknown) => {
      // Node's typings lack the result type for `info: true`, hence the cast.
      if (error === null) resolve(result as Inflated);
      else reject(error);
    });
  });
