/**
 * Computes an upper bound for the size of a compiled RE2 pattern, in instructions, without
 * compiling it. Matching time grows with that size, which is huge for patterns like `(.{0,99}){9}`.
 * Character classes that are slow to compile add extra instructions.
 *
 * Patterns must be tokenized exactly as re2js does it: text that is wrongly taken to be inside
 * `[…]` or `\Q…\E` would not be counted.
 */

/** A parenthesized group that is still being parsed, or the whole pattern. */
interface Frame {
  size: number;
  /** The instruction count of the last parsed regex element, which a following `{n}` would multiply. */
  last: number;
}

/** The compiled instructions for a regex group `(…)`: its start, its end, and one in case it is empty. */
const FRAME_SIZE = 3;
/** A Unicode class counts as this many instructions, because one like `\pL` has hundreds of ranges. */
const UNICODE_CLASS_SIZE = 50;
/** Case-insensitive ranges like `[a-z]` are slow to compile, so count one instruction per this many characters. */
const FOLDS_PER_INSTRUCTION = 4;

const QUOTATION = /\\Q(.*?)(?:\\E|$)/sy;
const FLAGS = /\(\?[imsU-]*\)/y;
const IGNORES_CASE = /\(\?[msU]*i/;
const GROUP_START = /\((?:\?[imsU-]*:|\?P?<\w+>)?/y;
const REPETITION = /[*+?]|\{(0|[1-9]\d{0,8})(?:,(0|[1-9]\d{0,8})?)?\}/y;
const UNICODE_CLASS = /\\[pP](?:\{[\w^]*\}|\w)/y;
const ASCII_CLASS = /\[:\^?[a-z]+:\]|\\[dDsSwW]/y;
const CHARACTER = /\\x\{([\da-fA-F]+)\}|\\x([\da-fA-F]{2})|\\([0-7]{1,3})|\\?(.)/suy;

export function estimateRegexProgramSize(pattern: string): number {
  const reader = new PatternReader(pattern);
  const open: Frame[] = [];
  let frame: Frame = { size: FRAME_SIZE, last: 0 };
  const add = (size: number, last: number = size): void => {
    frame.size += size;
    frame.last = last;
  };
  while (!reader.isAtEnd) {
    // Skip flags like `(?i)`, and an empty `\Q\E`. They match nothing: `a(?i){3}` repeats the `a`.
    if (reader.take(FLAGS)) continue;
    const quoted = reader.take(QUOTATION)?.[1];
    if (quoted !== undefined) {
      if (quoted !== '') add(quoted.length, 1);
      continue;
    }
    const repetition = reader.take(REPETITION);
    if (repetition !== null) {
      const [, least = 1, most = 1] = repetition;
      const repeated = (frame.last + 1) * Math.max(Number(least), Number(most), 1) + 1;
      if (repeated > Number.MAX_SAFE_INTEGER) return Infinity;
      add(repeated - frame.last, repeated);
    } else if (reader.take(GROUP_START)) {
      open.push(frame);
      frame = { size: FRAME_SIZE, last: 0 };
    } else if (reader.take(/\)/y)) {
      const { size } = frame;
      frame = open.pop() ?? { size: 0, last: 0 };
      add(size);
    } else if (reader.take(/\|/y)) {
      // A `|` costs one instruction for the branch, and one for a possibly empty alternative.
      add(2, 0);
    } else {
      reader.skipCharacterOrClass();
      add(1);
    }
  }
  return open.reduce((sum, { size }) => sum + size, frame.size + reader.classesSize);
}

class PatternReader {
  /** The cost, in instructions, of compiling the regex character classes that were read so far. */
  classesSize = 0;
  readonly #pattern: string;
  readonly #mayIgnoreCase: boolean;
  #at = 0;

  constructor(pattern: string) {
    this.#pattern = pattern;
    this.#mayIgnoreCase = IGNORES_CASE.test(pattern);
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#pattern.length;
  }

  /** Consumes a match at the current position. `expression` must have the sticky flag. */
  take(expression: RegExp): RegExpExecArray | null {
    expression.lastIndex = this.#at;
    const found = expression.exec(this.#pattern);
    if (found !== null) this.#at = expression.lastIndex;
    return found;
  }

  skipCharacterOrClass(): void {
    if (this.take(/\[\^?/y)) {
      // Always consume one item, because a `]` that comes first is a literal character, as in
      // `[]a]`.
      do this.#skipItemOfClass();
      while (!this.isAtEnd && !this.take(/\]/y));
    } else if (!this.#takeUnicodeClass()) this.take(CHARACTER);
  }

  #skipItemOfClass(): void {
    if (this.take(ASCII_CLASS) || this.#takeUnicodeClass()) return;
    const low = this.#takeCodePoint();
    if (!this.take(/-(?!\])/y)) return;
    const width = this.#takeCodePoint() - low;
    if (this.#mayIgnoreCase && width > 0)
      this.classesSize += Math.ceil(width / FOLDS_PER_INSTRUCTION);
  }

  #takeUnicodeClass(): boolean {
    if (!this.take(UNICODE_CLASS)) return false;
    this.classesSize += UNICODE_CLASS_SIZE;
    return true;
  }

  #takeCodePoint(): number {
    const [text = '', braced, hex = braced, octal, plain] = this.take(CHARACTER) ?? [];
    if (hex !== undefined) return Number.parseInt(hex, 16);
    if (octal !== undefined) return Number.parseInt(octal, 8);
    const isControl = /^\\[a-z]/.test(text);
    return isControl ? 0 : (plain?.codePointAt(0) ?? 0);
  }
}
