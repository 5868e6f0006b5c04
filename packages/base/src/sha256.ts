import { sha256 } from '@noble/hashes/sha2.js';

/** SHA-256 as 64 lower-case hex digits, for names that must not collide. It needs no port, but is slower than one. */
export const sha256Hex = (message: Uint8Array): string => sha256(message).toHex();
