/** Implements the `Cryptography` interface with `node:crypto`. */
import { createHash, createHmac, hash, pbkdf2, timingSafeEqual } from 'node:crypto';
import { promisify } from 'node:util';
import type { Cryptography } from '@relevo/base/ports';

export const cryptography: Cryptography = {
  hash: (name, bytes) => createHash(name).update(bytes).digest(),
  sha256Base64: (data) => hash('sha256', data, 'base64'),
  hmac: (name, key, text) => createHmac(name, key).update(text).digest(),
  pbkdf2: (name, password, salt, iterations) =>
    promisify(pbkdf2)(password, salt, iterations, name === 'sha256' ? 32 : 64, name),
  isEqual: (a, b) => a.length === b.length && timingSafeEqual(a, b),
};
