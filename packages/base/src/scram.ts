/**
 * SCRAM key derivation (RFC 5802, RFC 7677), shared by clients and brokers. As in Kafka, a password
 * is hashed as its UTF-8 bytes, without SASLprep normalization.
 */
import type { Cryptography, HashName } from './ports.ts';

/** The SCRAM mechanisms. Each one's code in the Kafka protocol is its index + 1. */
export const SCRAM_MECHANISMS = ['SCRAM-SHA-256', 'SCRAM-SHA-512'] as const;
export type ScramMechanism = (typeof SCRAM_MECHANISMS)[number];

/** Kafka's limits for the number of SCRAM iterations. */
export const SCRAM_ITERATIONS_MIN = 4096;
export const SCRAM_ITERATIONS_MAX = 16_384;
export const SCRAM_SALT_BYTES = 24;

export const scramHashNameOf = (mechanism: ScramMechanism): HashName =>
  mechanism === 'SCRAM-SHA-256' ? 'sha256' : 'sha512';

export interface ScramKeys {
  /** SCRAM's ClientKey, with which a client proves that it knows the password. Brokers store only its hash. */
  readonly clientKey: Uint8Array;
  readonly storedKey: Uint8Array;
  readonly serverKey: Uint8Array;
}

export function scramKeys(
  { hash, hmac }: Cryptography,
  mechanism: ScramMechanism,
  saltedPassword: Uint8Array,
): ScramKeys {
  const name = scramHashNameOf(mechanism);
  const clientKey = hmac(name, saltedPassword, 'Client Key');
  return {
    clientKey,
    storedKey: hash(name, clientKey),
    serverKey: hmac(name, saltedPassword, 'Server Key'),
  };
}

export const xor = (a: Uint8Array, b: Uint8Array): Uint8Array =>
  Uint8Array.from(a, (byte, at) => byte ^ (b[at] ?? 0));
