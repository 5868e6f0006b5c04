/**
 * Decodes text files as editors, shells and spreadsheets save them: in UTF-8 with or without a byte
 * order mark, or in UTF-16 (from PowerShell or Excel). Line endings are not changed.
 */
export type TextFileEncoding = 'utf-8' | 'utf-16le' | 'utf-16be';

export class EncodingError extends Error {
  override readonly name = 'EncodingError';
}

/**
 * Decodes a UTF-8 or UTF-16 file, and strips its byte order mark. Invalid bytes cause an
 * EncodingError with their line number or, with `lenient`, are replaced by U+FFFD.
 */
export function decodeTextFile(
  bytes: Uint8Array,
  { lenient = false }: { readonly lenient?: boolean } = {},
): string {
  if (isUtf32(bytes)) throw new EncodingError('it is UTF-32; save it as UTF-8');
  const encoding = encodingFromBom(bytes) ?? detectUtf16WithoutBom(bytes) ?? 'utf-8';
  try {
    return new TextDecoder(encoding, { fatal: !lenient }).decode(bytes);
  } catch {
    const [before = ''] = new TextDecoder(encoding).decode(bytes).split('\uFFFD', 1);
    throw new EncodingError(
      `line ${before.split('\n').length} is not ${encoding.toUpperCase()} text, so its letters are not ` +
        'known; save the file as UTF-8',
    );
  }
}

/** Returns the encoding that a file's byte order mark indicates, or undefined if it has none. */
export function encodingFromBom([first, second, third]: Uint8Array): TextFileEncoding | undefined {
  if (first === 0xef && second === 0xbb && third === 0xbf) return 'utf-8';
  if (first === 0xff && second === 0xfe) return 'utf-16le';
  return first === 0xfe && second === 0xff ? 'utf-16be' : undefined;
}

/** Detects UTF-16 without a byte order mark. This works only if the first and last characters are ASCII. */
export const detectUtf16WithoutBom = (bytes: Uint8Array): TextFileEncoding | undefined =>
  (['utf-16le', 'utf-16be'] as const).find((encoding) =>
    /^[\t-~].*[\t-~]$/s.test(decodeIfPlainText(bytes, encoding) ?? ''),
  );

/**
 * Decodes text. Returns undefined if the bytes are invalid, or contain control characters other
 * than tabs and line ends. With `stream`, they may end in the middle of a character.
 */
export function decodeIfPlainText(
  bytes: Uint8Array,
  encoding: TextFileEncoding,
  { stream = false }: { readonly stream?: boolean } = {},
): string | undefined {
  try {
    const text = new TextDecoder(encoding, { fatal: true }).decode(bytes, { stream });
    return /[^\P{Cc}\t\r\n]/u.test(text) ? undefined : text;
  } catch {
    return undefined;
  }
}

const isUtf32 = (bytes: Uint8Array): boolean =>
  ['255,254,0,0', '0,0,254,255'].includes(bytes.subarray(0, 4).join());

/** Removes one pair of quotes from around a value of a properties file, where people write them as in a shell. */
export const withoutQuotes = (value: string): string => value.replace(/^(["'])(.*)\1$/s, '$2');
