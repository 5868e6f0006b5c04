/**
 * SipHash-2-4 with a result of 128 bits (Aumasson and Bernstein, 2012): the digests of record keys
 * during compaction.
 *
 * Two keys with the same digest would count as one, and the older record would be lost. SipHash is a
 * pseudorandom function: without the secret, nobody can find keys that collide better than by
 * chance, which is 2^-89 for a million keys. The secret is random for each pass and never leaves the
 * process. An unkeyed digest like MD5, for which colliding keys are known, could not promise that. In
 * JavaScript it is also several times faster for short keys than a call of a native hash.
 */
import { assert } from '@relevo/base/assert';

export const KEY_DIGEST_SECRET_BYTES = 16;

/** A digest as four 32-bit numbers. */
type Digest = Int32Array;

export class KeyDigest {
  readonly #secret: Int32Array;
  /** The result of the last call of `compute`. */
  readonly digest: Digest = new Int32Array(4);

  /** `secret`: 16 random bytes. */
  constructor(secret: Uint8Array) {
    assert(secret.length === KEY_DIGEST_SECRET_BYTES, 'the secret has 16 bytes', {
      length: secret.length,
    });
    this.#secret = Int32Array.from([0, 4, 8, 12], (at) => wordAt(secret, at));
  }

  /**
   * Computes the digest of the bytes from `from` up to, but not including, `to`. Each 64-bit number
   * of the algorithm is a pair: `a` is the lower half of v0, and `A` the upper one.
   */
  compute(bytes: Uint8Array, from: number, to: number): void {
    const secret = this.#secret;
    const k0 = secret[0] ?? 0;
    const K0 = secret[1] ?? 0;
    const k1 = secret[2] ?? 0;
    const K1 = secret[3] ?? 0;
    let a = k0 ^ 0x70736575;
    let A = K0 ^ 0x736f6d65;
    // SipHash mixes in the constant 0xee when its output has 128 bits.
    let b = k1 ^ 0x6e646f6d ^ 0xee;
    let B = K1 ^ 0x646f7261;
    let c = k0 ^ 0x6e657261;
    let C = K0 ^ 0x6c796765;
    let d = k1 ^ 0x79746573;
    let D = K1 ^ 0x74656462;
    const { digest } = this;
    const length = to - from;
    // Iterations 0 to `last` each hash 8 bytes of input; iteration `last` also mixes in the length.
    // The two extra iterations each produce 64 bits of the digest.
    const last = length >>> 3;
    for (let step = 0; step <= last + 2; step++) {
      let low = 0;
      let high = 0;
      if (step < last) {
        low = wordAt(bytes, from + 8 * step);
        high = wordAt(bytes, from + 8 * step + 4);
      } else if (step === last) {
        low = restAt(bytes, from + 8 * step, to);
        high = restAt(bytes, from + 8 * step + 4, to) | (length << 24);
      }
      d ^= low;
      D ^= high;
      for (let round = step <= last ? 2 : 4; round > 0; round--) {
        let sum = (a + b) | 0;
        A = (A + B + carry(a, b, sum)) | 0;
        a = sum;
        let other = (b << 13) | (B >>> 19);
        B = ((B << 13) | (b >>> 19)) ^ A;
        b = other ^ a;
        other = a;
        a = A;
        A = other;
        sum = (c + d) | 0;
        C = (C + D + carry(c, d, sum)) | 0;
        c = sum;
        other = (d << 16) | (D >>> 16);
        D = ((D << 16) | (d >>> 16)) ^ C;
        d = other ^ c;
        sum = (a + d) | 0;
        A = (A + D + carry(a, d, sum)) | 0;
        a = sum;
        other = (d << 21) | (D >>> 11);
        D = ((D << 21) | (d >>> 11)) ^ A;
        d = other ^ a;
        sum = (c + b) | 0;
        C = (C + B + carry(c, b, sum)) | 0;
        c = sum;
        other = (b << 17) | (B >>> 15);
        B = ((B << 17) | (b >>> 15)) ^ C;
        b = other ^ c;
        other = c;
        c = C;
        C = other;
      }
      a ^= low;
      A ^= high;
      if (step === last) c ^= 0xee;
      if (step !== last + 1) continue;
      digest[0] = a ^ b ^ c ^ d;
      digest[1] = A ^ B ^ C ^ D;
      b ^= 0xdd;
    }
    digest[2] = a ^ b ^ c ^ d;
    digest[3] = A ^ B ^ C ^ D;
  }
}

/** The carry of an addition of two unsigned 32-bit numbers. */
const carry = (x: number, y: number, sum: number): number => ((x & y) | ((x | y) & ~sum)) >>> 31;

/** A little-endian 32-bit number. */
const wordAt = (bytes: Uint8Array, at: number): number =>
  (bytes[at] ?? 0) |
  ((bytes[at + 1] ?? 0) << 8) |
  ((bytes[at + 2] ?? 0) << 16) |
  ((bytes[at + 3] ?? 0) << 24);

/** Reads a little-endian 32-bit number at `at`. Bytes from index `to` on count as zero. */
function restAt(bytes: Uint8Array, at: number, to: number): number {
  const count = Math.min(4, to - at);
  let word = 0;
  for (let index = 0; index < count; index++) word |= (bytes[at + index] ?? 0) << (8 * index);
  return word;
}
