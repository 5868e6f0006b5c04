/**
 * AES-256-GCM. HKDF-SHA256 derives a key and a nonce for each message from the secret and a random salt.
 *
 *     message = salt:32 ciphertext tag:16
 */
import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from 'node:crypto';
import type { ArchiveCipher } from '@relevo/base/object-store';

const SALT_BYTES = 32;
const KEY_BYTES = 32;
const NONCE_BYTES = 12;
const TAG_BYTES = 16;

/** Creates a cipher that encrypts with the `current` secret, and also decrypts with the `earlier` ones. */
export const createCipher = (
  current: Uint8Array,
  earlier: readonly Uint8Array[],
): ArchiveCipher => ({
  encrypt(bytes) {
    const salt = randomBytes(SALT_BYTES);
    const cipher = createCipheriv('aes-256-gcm', ...keyAndNonce(current, salt));
    return new Uint8Array(
      Buffer.concat([salt, cipher.update(bytes), cipher.final(), cipher.getAuthTag()]),
    );
  },
  decrypt(bytes) {
    if (bytes.length < SALT_BYTES + TAG_BYTES) return undefined;
    const salt = bytes.subarray(0, SALT_BYTES);
    for (const secret of [current, ...earlier]) {
      const decipher = createDecipheriv('aes-256-gcm', ...keyAndNonce(secret, salt));
      decipher.setAuthTag(bytes.subarray(-TAG_BYTES));
      const plain = decipher.update(bytes.subarray(SALT_BYTES, -TAG_BYTES));
      try {
        decipher.final();
        return new Uint8Array(plain);
      } catch {
        // Authentication failed with this secret, so try the next one.
      }
    }
    return undefined;
  },
});

function keyAndNonce(secret: Uint8Array, salt: Uint8Array): [Uint8Array, Uint8Array] {
  const derived = hkdfSync('sha256', secret, salt, 'relevo archive 1', KEY_BYTES + NONCE_BYTES);
  return [new Uint8Array(derived, 0, KEY_BYTES), new Uint8Array(derived, KEY_BYTES)];
}
