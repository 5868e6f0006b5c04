/**
 * Decodes text files as editors, shells and spreadsheets save them: in UTF-8 with or without a byte
 * order mark, or in UTF-16 with one (from PowerShell or Excel). Line endings are not changed.
 */
export type TextFileEncoding = 'utf-8' | 'utf-16le' | 'utf-16be';

export const WIDE_TEXT_ADVICE =
  'has NUL characters, as UTF-32 has, or UTF-16 without a byte order mark; save it as UTF-8';

export class EncodingError extends Error {
  override readonly name = 'EncodingError';
}

/**
 * Decodes a UTF-8 or UTF-16 file, and strips its byte order mark. Invalid bytes cause an
 * EncodingError with their line number or, with `lenient`, are replaced by U+FFFD. A NUL at the
 * start is refused as a sign of another encoding, unless the format `allowsNul`.
 */
export function decodeTextFile(
  bytes: Uint8Array,
  {
    lenient = false,
    allowsNul = false,
  }: { readonly lenient?: boolean; readonly allowsNul?: boolean } = {},
): string {
  const encoding = encodingFromBom(bytes) ?? 'utf-8';
  const text = new TextDecoder(encoding).decode(bytes);
  if (!allowsNul && text.slice(0, 2).includes('\0'))
    throw new EncodingError(`it ${WIDE_TEXT_ADVICE}`);
  try {
    return lenient ? text : new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    const [before = ''] = text.split('\uFFFD', 1);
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

/** Removes one pair of quotes from around a value of a properties file, where people write them as in a shell. */
export const withoutQuotes = (value: string): string => value.replace(/^(["'])(.*)\1$/s, '$2');
