/** Cryptography for simulations. It uses the real hash functions, and gives PBKDF2 a fixed simulated duration. */
import { createHash, createHmac, hash, pbkdf2Sync } from 'node:crypto';
import type { Cryptography, Timers } from '@relevo/base/ports';

const PBKDF2_MS = 2;

export const simulatedCryptography = (timers: Timers): Cryptography => ({
  hash: (name, bytes) => createHash(name).update(bytes).digest(),
  sha256Base64: (data) => hash('sha256', data, 'base64'),
  hmac: (name, key, text) => createHmac(name, key).update(text).digest(),
  pbkdf2: (name, password, salt, iterations) =>
    new Promise((resolve) => {
      const length = name === 'sha256' ? 32 : 64;
      timers.after(PBKDF2_MS, () => resolve(pbkdf2Sync(password, salt, iterations, length, name)));
    }),
  isEqual: (a, b) => Buffer.compare(a, b) === 0,
});
