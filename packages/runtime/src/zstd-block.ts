/**
 * The decompressed size of zstd's compressed blocks, without decompressing them: the size of the
 * literals, plus the match lengths of all sequences. See RFC 8878, sections 3.1.1.3 and 4.1.
 * For invalid blocks the result has no meaning; the library refuses them.
 */
import { malformedCompressionError } from '@relevo/record/compression';

/** A decoding table of FSE, zstd's entropy coder. Each state gives a symbol, and how to compute the next state. */
interface Table {
  readonly log: number;
  readonly states: readonly { symbol: number; bits: number; base: number }[];
}

const times = (count: number, value: number): number[] => Array<number>(count).fill(value);
const LONG_BITS = [7, 8, 9, 10, 11, 12, 13, 14, 15, 16];
/** For each literals length code, how many extra bits must be read to get the length (RFC 8878). */
const LITERALS_BITS = [...times(16, 0), 1, 1, 1, 1, 2, 2, 3, 3, 4, 6, ...LONG_BITS];
const MATCH_BITS = [...times(32, 0), 1, 1, 1, 1, 2, 2, 3, 3, 4, 4, 5, ...LONG_BITS];
const MATCH_BASES = MATCH_BITS.map((_, code) =>
  MATCH_BITS.slice(0, code).reduce((base, bits) => base + 2 ** bits, 3),
);
const TABLE_LOG_MAX = 9;

/** zstd's predefined FSE tables for literal lengths, offsets and match lengths. */
const PREDEFINED = [
  tableOf(6, [
    4,
    3,
    ...times(11, 2),
    1,
    1,
    1,
    ...times(9, 2),
    3,
    2,
    ...times(5, 1),
    ...times(4, -1),
  ]),
  tableOf(5, [...times(6, 1), 2, 2, 2, ...times(15, 1), ...times(5, -1)]),
  tableOf(6, [1, 4, 3, ...times(6, 2), ...times(37, 1), ...times(7, -1)]),
] as const;

/** Measures the blocks of a stream in order, because a block may use the tables of an earlier one. */
export class ZstdBlockMeasurer {
  #tables: readonly [Table, Table, Table] = PREDEFINED;
  #block: Uint8Array = new Uint8Array(0);
  /** The read position in the block, in bits. */
  #at = 0;

  sizeOf(block: Uint8Array): number {
    this.#block = block;
    this.#at = 0;
    const literals = this.#skipLiterals();
    let count = this.#next(8);
    if (count === 255) count = this.#next(16) + 0x7f00;
    else if (count >= 128) count = ((count - 128) << 8) + this.#next(8);
    if (count === 0) return literals;
    const modes = this.#next(8);
    const table = (index: 0 | 1 | 2): Table => {
      const mode = (modes >> (6 - 2 * index)) & 3;
      if (mode === 0) return PREDEFINED[index];
      if (mode === 1) return { log: 0, states: [{ symbol: this.#next(8), bits: 0, base: 0 }] };
      return mode === 2 ? this.#readTable() : this.#tables[index];
    };
    this.#tables = [table(0), table(1), table(2)];
    return literals + this.#matchLengths(count);
  }

  /** Skips the literals section of the block, and returns its decompressed size. */
  #skipLiterals(): number {
    const type = this.#next(2);
    const format = this.#next(2);
    if (type >= 2) {
      const bits = format < 2 ? 10 : 6 + 4 * format;
      const [size, stored] = [this.#next(bits), this.#next(bits)];
      this.#at += 8 * stored;
      return size;
    }
    const size = format % 2 === 0 ? (format >> 1) + 2 * this.#next(4) : this.#next(8 + 4 * format);
    this.#at += 8 * (type === 0 ? size : 1);
    return size;
  }

  #readTable(): Table {
    const log = 5 + this.#next(4);
    if (log > TABLE_LOG_MAX) throw malformedCompressionError('zstd', 'a table is too large');
    const weights: number[] = [];
    for (let left = 2 ** log; left > 0;) {
      const bits = 31 - Math.clz32(left + 1);
      const shortBelow = 2 ** (bits + 1) - left - 2;
      let value = this.#next(bits);
      if (value >= shortBelow && this.#next(1) === 1) value += 2 ** bits - shortBelow;
      weights.push(value - 1);
      left -= Math.abs(value - 1);
      for (let zeros = value === 1 ? 3 : 0; zeros === 3; weights.push(...times(zeros, 0))) {
        zeros = this.#next(2);
      }
      if (weights.length > MATCH_BITS.length)
        throw malformedCompressionError('zstd', 'a table is too long');
    }
    this.#at = 8 * Math.ceil(this.#at / 8);
    return tableOf(log, weights);
  }

  /** Sums the match lengths of a block's sequences. zstd stores their bits backwards, from the block's end. */
  #matchLengths(count: number): number {
    const block = this.#block;
    let at = 8 * block.length + 23 - Math.clz32(block.at(-1) ?? 0);
    const back = (bits: number): number => bitsAt(block, (at -= bits), bits);
    const [literals, offsets, matches] = this.#tables;
    let literal = literals.states[back(literals.log)];
    let offset = offsets.states[back(offsets.log)];
    let match = matches.states[back(matches.log)];
    let sum = 0;
    for (let left = count; left > 0 && literal && offset && match; left--) {
      at -= offset.symbol;
      sum += (MATCH_BASES[match.symbol] ?? Infinity) + back(MATCH_BITS[match.symbol] ?? 0);
      at -= LITERALS_BITS[literal.symbol] ?? 0;
      literal = literals.states[literal.base + back(literal.bits)];
      match = matches.states[match.base + back(match.bits)];
      offset = offsets.states[offset.base + back(offset.bits)];
    }
    return sum;
  }

  #next(bits: number): number {
    this.#at += bits;
    return bitsAt(this.#block, this.#at - bits, bits);
  }
}

/** Reads `count` bits (at most 24) from the bit position `at`, little-endian. Bits outside `bytes` read as 0. */
function bitsAt(bytes: Uint8Array, at: number, count: number): number {
  const first = at >> 3;
  const low = (bytes[first] ?? 0) | ((bytes[first + 1] ?? 0) << 8);
  const high = (bytes[first + 2] ?? 0) | ((bytes[first + 3] ?? 0) << 8);
  return ((low | (high << 16)) >>> (at & 7)) & ((1 << count) - 1);
}

/** Builds an FSE decoding table. `weights` has each symbol's number of states; -1 means one, placed at the end. */
function tableOf(log: number, weights: readonly number[]): Table {
  const size = 2 ** log;
  const symbols = times(size, 0);
  let end = size;
  for (const [symbol, weight] of weights.entries()) if (weight < 0) symbols[--end] = symbol;
  let at = 0;
  for (const [symbol, weight] of weights.entries()) {
    for (let left = weight; left > 0; left--) {
      symbols[at] = symbol;
      do at = (at + (size >> 1) + (size >> 3) + 3) % size;
      while (at >= end);
    }
  }
  const next = weights.map(Math.abs);
  const states = symbols.map((symbol) => {
    const number = next[symbol] ?? 1;
    next[symbol] = number + 1;
    const bits = log - (31 - Math.clz32(number));
    return { symbol, bits, base: (number << bits) - size };
  });
  return { log, states };
}
