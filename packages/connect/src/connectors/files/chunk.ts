/** A chunk of a text file, in which a parser can find newlines and delimiters without decoding it first. */
import { Buffer, isAscii } from 'node:buffer';
import { encodingFromBom } from '@relevo/base/text-files';
import { decodeUtf8IfValid } from '../../values.ts';

export class FileChunk {
  /** The chunk with one character per code unit of its encoding. Only ASCII is sure to be decoded correctly. */
  readonly units: string;
  readonly unitBytes: number;
  readonly #bytes: Buffer;
  readonly #isDecoded: boolean;
  readonly #decoder: InstanceType<typeof TextDecoder> | undefined;

  constructor(bytes: Buffer, encoding: string) {
    const isWide = encoding.startsWith('utf-16');
    const ordered =
      encoding === 'utf-16be' ? Buffer.from(bytes.subarray(0, bytes.length & ~1)).swap16() : bytes;
    this.units = ordered.toString(isWide ? 'utf16le' : 'latin1');
    this.unitBytes = isWide ? 2 : 1;
    this.#bytes = bytes;
    this.#isDecoded = isWide || isAscii(bytes);
    this.#decoder = encoding === 'utf-8' ? undefined : new TextDecoder(encoding);
  }

  bytes(from: number, to: number): Uint8Array {
    const { buffer, byteOffset } = this.#bytes;
    return new Uint8Array(buffer, byteOffset + from * this.unitBytes, (to - from) * this.unitBytes);
  }

  /** Decodes a range of code units. Returns undefined for invalid UTF-8. */
  text(from: number, to: number): string | undefined {
    if (this.#isDecoded) return this.units.slice(from, to);
    // Without `stream`, some versions of Node.js take windows-1252 for Latin-1.
    return (
      this.#decoder?.decode(this.bytes(from, to), { stream: true }) ??
      decodeUtf8IfValid(this.bytes(from, to))
    );
  }

  /** Returns a range as a record's value. UTF-8 stays raw bytes, valid or not; other encodings are decoded. */
  value(from: number, to: number): Uint8Array | string {
    return (this.#decoder && this.text(from, to)) ?? this.bytes(from, to);
  }
}

/** Detects the encoding from a file's first bytes. Without a byte order mark, zero bytes reveal UTF-16. */
export function detectEncoding(
  head: Buffer,
  given: string | undefined,
): { encoding: string; markBytes: number } {
  const marked = encodingFromBom(head);
  if (marked !== undefined) return { encoding: marked, markBytes: marked === 'utf-8' ? 3 : 2 };
  const zeros = Array.from(head.subarray(0, 4), Math.sign).join('');
  return {
    encoding: given ?? { '1010': 'utf-16le', '0101': 'utf-16be' }[zeros] ?? 'utf-8',
    markBytes: 0,
  };
}
