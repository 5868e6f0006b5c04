/** Decompresses the body of a request, as its `Content-Encoding` says (RFC 9110, section 8.4). */
import { Buffer } from 'node:buffer';
import zlib from 'node:zlib';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import { CONTENT_CODINGS, CONTENT_CODINGS_MAX } from '@relevo/http-api/limits';
import { BatchError } from '@relevo/record/batch-error';
import type { CompressionCodecs } from '@relevo/record/compression';
import { HttpError, invalidRequestError } from './problems.ts';

export type ContentCoding = (typeof CONTENT_CODINGS)[number];

/** Parses a `Content-Encoding` header into its compression formats, in the order needed for decompressing. */
export function parseContentEncoding(header: string | undefined): ContentCoding[] {
  if (header === undefined) return [];
  const names = header
    .toLowerCase()
    .split(',')
    .map((name) => name.trim().replace('x-gzip', 'gzip'))
    .filter((name) => name !== '' && name !== 'identity');
  const known = names.flatMap((name) => CONTENT_CODINGS.filter((coding) => coding === name));
  if (known.length === names.length && known.length <= CONTENT_CODINGS_MAX) return known.reverse();
  throw new HttpError(
    415,
    `the Content-Encoding ${JSON.stringify(header.slice(0, 100))} is not supported: leave it out, or use one of ${CONTENT_CODINGS.join(', ')}`,
  );
}

/** The coding whose magic number begins these bytes. */
export function sniffContentCoding([a, b, c, d]: Uint8Array): ContentCoding | undefined {
  if (a === 0x1f && b === 0x8b && c === 8) return 'gzip';
  return a === 0x28 && b === 0xb5 && c === 0x2f && d === 0xfd ? 'zstd' : undefined;
}

/** Decompresses a body. Stops with MESSAGE_TOO_LARGE as soon as the output exceeds `bytesMax`. */
export async function decompressHttpBody(
  coding: ContentCoding,
  body: Uint8Array,
  bytesMax: number,
  codecs: CompressionCodecs,
): Promise<Uint8Array> {
  try {
    return await (coding === 'zstd'
      ? codecs.decompress(coding, body, bytesMax)
      : withZlib(coding, body, bytesMax));
  } catch (error) {
    const code = error instanceof BatchError ? error.code : undefined;
    if (code === 'BAD_COMPRESSION') throw new HttpError(415, errorMessageOf(error));
    if (code === 'TOO_LARGE')
      throw new ApiError(
        'MESSAGE_TOO_LARGE',
        `the body has more than ${bytesMax} bytes after decompression: send less at a time`,
      );
    throw invalidRequestError(
      `the body is not valid ${coding} (${errorMessageOf(error)}): check Content-Encoding, and give curl the file with --data-binary`,
    );
  }
}

/**
 * Decompresses gzip, deflate or Brotli. Throws if more bytes follow the compressed data, because
 * ignoring them could silently drop records.
 */
async function withZlib(
  coding: Exclude<ContentCoding, 'zstd'>,
  body: Uint8Array,
  bytesMax: number,
): Promise<Uint8Array> {
  // Some libraries send deflate without its zlib header.
  const deflate = hasZlibHeader(body) ? zlib.createInflate : zlib.createInflateRaw;
  const stream = { gzip: zlib.createGunzip, br: zlib.createBrotliDecompress, deflate }[coding]();
  const output: AsyncIterable<Uint8Array> = stream.end(body);
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of output) {
    bytes += chunk.length;
    if (bytes > bytesMax) throw new BatchError('TOO_LARGE', `more than ${bytesMax} bytes`);
    chunks.push(chunk);
  }
  if (stream.bytesWritten < body.length) throw new Error('other bytes follow its end');
  return Buffer.concat(chunks);
}

/** Whether deflate data begins with a zlib header (RFC 1950, section 2.2). */
const hasZlibHeader = ([method = 0, flags = 0]: Uint8Array): boolean =>
  method % 16 === 8 && (method * 256 + flags) % 31 === 0;
