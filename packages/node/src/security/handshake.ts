/**
 * Computes the proofs with which two nodes show each other that they know the cluster secret.
 * proto/relevo/cluster/v1/membership.proto has the order of the messages. The functions are pure:
 * the HMAC and the nonces are passed in.
 *
 * A proof is an HMAC of these texts, each prefixed with its length:
 *
 *     "relevo member 1", "listener" or "caller", path, cluster id, caller's node id,
 *     listener's node id, caller's nonce, listener's nonce
 *
 * Each side proves itself with its first secret and accepts any of its secrets from the other side,
 * so that a new secret can be rolled out. A proof does not reveal the secret, and is useless on
 * another stream, because it covers a nonce chosen by the side that checks it. A man in the middle
 * who forwards everything is not detected; that needs TLS.
 */
import { ByteWriter, utf8Encode } from '@relevo/base/bytes';
import type { HmacSha256 } from '@relevo/base/ports';

export const PEER_HANDSHAKE_NONCE_BYTES = 32;
const PROOF_BYTES = 32;
const LABEL = 'relevo member 1';

/** The facts of one handshake that both sides know, and that their proofs (HMACs) cover. */
export interface HandshakeTranscript {
  /** The path of the method that was called. */
  readonly path: string;
  readonly clusterId: string;
  readonly callerId: number;
  readonly listenerId: number;
  readonly callerNonce: Uint8Array;
  readonly listenerNonce: Uint8Array;
}

export type HandshakeSide = 'caller' | 'listener';

/**
 * Computes the HMAC with which one side proves that it knows the cluster secret. Only the first of
 * `secrets` is used.
 */
export function handshakeProof(
  side: HandshakeSide,
  encounter: HandshakeTranscript,
  secrets: readonly Uint8Array[],
  hmacSha256: HmacSha256,
): Uint8Array {
  const [secret] = secrets;
  if (secret === undefined) throw new RangeError('a proof needs a secret');
  return hmacSha256(secret, statementOf(side, encounter));
}

/** Whether `proof` was made with any of the secrets. */
export function isValidHandshakeProof(
  side: HandshakeSide,
  encounter: HandshakeTranscript,
  proof: Uint8Array,
  secrets: readonly Uint8Array[],
  hmacSha256: HmacSha256,
): boolean {
  const statement = statementOf(side, encounter);
  let proved = false;
  for (const secret of secrets) {
    if (areEqual(hmacSha256(secret, statement), proof)) proved = true;
  }
  return proved;
}

function statementOf(side: HandshakeSide, encounter: HandshakeTranscript): Uint8Array {
  const { path, clusterId, callerId, listenerId, callerNonce, listenerNonce } = encounter;
  const writer = new ByteWriter(512);
  for (const text of [LABEL, side, path, clusterId, String(callerId), String(listenerId)]) {
    const bytes = utf8Encode(text);
    writer.uint32(bytes.length).raw(bytes);
  }
  for (const nonce of [callerNonce, listenerNonce]) writer.uint32(nonce.length).raw(nonce);
  return writer.written();
}

/** Compares two proofs in constant time, so that the duration does not reveal where they differ. */
function areEqual(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== PROOF_BYTES || b.length !== PROOF_BYTES) return false;
  let difference = 0;
  for (let at = 0; at < PROOF_BYTES; at++) difference |= (a[at] ?? 0) ^ (b[at] ?? 0);
  return difference === 0;
}
