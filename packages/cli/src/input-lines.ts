/**
 * Splits a file or stdin into lines. The first line decides whether the input is text or binary.
 *
 * Input is text if that line is valid text, and either has a byte order mark or the caller expects
 * text. It is converted to UTF-8 without byte order marks. CRLF line ends are removed if the first
 * line has one. If the text has no LF at all, CR ends the lines.
 *
 * Binary input is split at LF, and is otherwise left unchanged.
 */
import { concatBytes, utf8Encode } from '@relevo/base/bytes';
import {
  encodingFromBom,
  decodeIfPlainText,
  WIDE_TEXT_ADVICE,
  type TextFileEncoding,
} from '@relevo/base/text-files';
import { CommandError } from './exit-codes.ts';
import { LineSplitter } from './lines.ts';

const LF = 10;
const CR = 13;
const MARK_BYTES = 3;
/** The most bytes of an unfinished first line that are buffered to detect the encoding. */
const HEAD_BYTES_MAX = 64 * 1024;

export type StdinTextOrBinaryMode = 'text' | 'binary' | 'either';

export type InputSplitter = Pick<InputLines, 'lines' | 'push' | 'end'>;

export class InputLines {
  readonly #expected: StdinTextOrBinaryMode;
  readonly #refusesCr: boolean;
  readonly #splitter = new LineSplitter();
  /** The start of the input, which is buffered until the encoding is known. */
  #head: Uint8Array | undefined = new Uint8Array(0);
  #utf16: InstanceType<typeof TextDecoder> | undefined;
  #isText = false;
  #isCrlf = false;
  /** Lines end with CR alone, as in files of old Mac programs. */
  #isCrOnly = false;

  /** With `refusesCr`, a CR that would stay at the end of a line of text is an error. */
  constructor(
    expected: StdinTextOrBinaryMode,
    { refusesCr = false }: { refusesCr?: boolean } = {},
  ) {
    this.#refusesCr = refusesCr;
    this.#expected = expected;
    if (expected === 'binary') this.#head = undefined;
  }

  /** Lines returned so far. */
  get lines(): number {
    return this.#splitter.lines;
  }

  *push(chunk: Uint8Array): Generator<Uint8Array, void, undefined> {
    for (const line of this.#splitter.push(this.#transcodeToUtf8(chunk, false)))
      yield this.#stripCrAndBom(line);
  }

  *end(): Generator<Uint8Array, void, undefined> {
    const rest = this.#transcodeToUtf8(new Uint8Array(0), true);
    for (const line of this.#splitter.push(rest)) yield this.#stripCrAndBom(line);
    for (const line of this.#splitter.end()) yield this.#stripCrAndBom(line);
  }

  #transcodeToUtf8(chunk: Uint8Array, isLast: boolean): Uint8Array {
    let bytes = chunk;
    if (this.#head !== undefined) {
      bytes = this.#head = concatBytes([this.#head, chunk]);
      const line = firstLine(bytes, isLast);
      if (line === undefined) return new Uint8Array(0);
      this.#head = undefined;
      const encoding = this.#detectEncoding(line);
      this.#isText = encoding !== undefined;
      const text = encoding && decodeIfPlainText(line, encoding, { stream: !isLast });
      this.#isCrOnly = text !== undefined && text.includes('\r') && !text.includes('\n');
      if (encoding !== undefined && encoding !== 'utf-8') {
        this.#utf16 = new TextDecoder(encoding, { fatal: true });
      }
    }
    try {
      if (this.#utf16) bytes = utf8Encode(this.#utf16.decode(bytes, { stream: !isLast }));
      return this.#isCrOnly ? bytes.map((byte) => (byte === CR ? LF : byte)) : bytes;
    } catch (cause) {
      throw new CommandError(
        `the input begins as UTF-16, but is not after line ${this.lines}; save it as UTF-8`,
        undefined,
        { cause },
      );
    }
  }

  /** Detects the encoding from the first line. Returns undefined for binary input. */
  #detectEncoding(line: Uint8Array): TextFileEncoding | undefined {
    const marked = encodingFromBom(line);
    if (marked === undefined) {
      if (this.#expected !== 'text') return undefined;
      if (line.subarray(0, 2).includes(0))
        throw new CommandError(`the input ${WIDE_TEXT_ADVICE}, or add --input binary`);
      return 'utf-8';
    }
    // Binary data may start with a UTF-16 byte order mark by chance. So accept UTF-16 only if the
    // decoded line also contains an ASCII character, such as a line end.
    const text = decodeIfPlainText(line, marked, { stream: line.length === HEAD_BYTES_MAX });
    return text !== undefined && (marked === 'utf-8' || /[\t-~]/.test(text)) ? marked : undefined;
  }

  #stripCrAndBom(line: Uint8Array): Uint8Array {
    if (this.lines === 1 && this.#expected !== 'binary') this.#isCrlf = endsWithCr(line);
    if (this.#refusesCr && this.#isCrlf && !this.#isText)
      throw new CommandError(
        'line 1 ends with a CR, as Windows writes it: add --input text to remove it, or --input binary to keep it in the records',
      );
    if (!this.#isText) return line;
    const text = this.#isCrlf && endsWithCr(line) ? line.subarray(0, -1) : line;
    if (this.#refusesCr && text === line && line.at(-1) === CR)
      throw new CommandError(
        `line ${this.lines} ends with a CR, but is not UTF-8 or line 1 ends differently: save the input as UTF-8 with one kind of line end, or add --input binary to keep all bytes`,
      );
    // Concatenated files each have a byte order mark, so any line can start with one.
    return encodingFromBom(text) === 'utf-8' && isText(text) ? text.subarray(MARK_BYTES) : text;
  }
}

const isText = (line: Uint8Array): boolean => decodeIfPlainText(line, 'utf-8') !== undefined;
const endsWithCr = (line: Uint8Array): boolean => line.at(-1) === CR && isText(line);

/** Returns the first line with its line end, or undefined if more bytes are needed. */
function firstLine(head: Uint8Array, isLast: boolean): Uint8Array | undefined {
  const marked = encodingFromBom(head);
  const isLittleEndian = marked === 'utf-16le';
  const lf = head.indexOf(LF);
  const end = isLittleEndian || marked === 'utf-16be' ? utf16LineEnd(head, isLittleEndian) : lf + 1;
  if (end > 0) return head.subarray(0, end);
  if (isLast) return head;
  return head.length < HEAD_BYTES_MAX ? undefined : head.subarray(0, HEAD_BYTES_MAX);
}

function utf16LineEnd(head: Uint8Array, isLittleEndian: boolean): number {
  const view = new DataView(head.buffer, head.byteOffset, head.byteLength);
  for (let at = 0; at + 2 <= head.length; at += 2) {
    if (view.getUint16(at, isLittleEndian) === LF) return at + 2;
  }
  return 0;
}
