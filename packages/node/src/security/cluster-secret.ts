/**
 * The secret that the nodes of a cluster share. The file holds one or two secrets: a node
 * authenticates itself with the first, and accepts either from other nodes. To roll out a new
 * secret, restart all nodes three times: with the secrets (old, new) in the file, then (new, old),
 * then only the new one.
 */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { decodeTextFile } from '@relevo/base/text-files';

const SECRET_LENGTH_MIN = 32;
const SECRET_LENGTH_MAX = 1024;
const SECRETS_MAX = 2;
/** The permission bits forbidden on a secret file. Group read is allowed, because Kubernetes' `fsGroup` sets it. */
const MODE_OF_OTHERS = 0o037;

/** Why a secret cannot be used. The message never contains the secret. */
export class ClusterSecretError extends Error {
  override readonly name = 'SecretError';
}

/**
 * Parses a secret file. It is read as UTF-8 if possible, even if it looks like UTF-16: running
 * nodes have already read it that way, and all nodes must derive the same secret.
 */
export function parseSecretFile(
  bytes: Uint8Array,
  file: string,
  warn: (warning: string) => void,
): readonly Uint8Array[] {
  const text = utf8Decode(bytes);
  let secrets: readonly Uint8Array[];
  try {
    secrets = splitSecretLines(text, file);
  } catch {
    return splitSecretLines(decodeTextFile(bytes, { lenient: true }).replaceAll('\r', '\n'), file);
  }
  if (text.includes('\0')) {
    warn(
      `${file} looks like UTF-16, but is read as UTF-8: it only matches copies with the same bytes`,
    );
  }
  return secrets;
}

/**
 * Parses a secret file: one secret per line, ignoring empty lines and # comments. It may have at
 * most two secrets, unless `hasHistory` is set, as for the file that keeps the keys of old backups.
 */
export function splitSecretLines(
  text: string,
  file: string,
  { hasHistory = false }: { readonly hasHistory?: boolean } = {},
): readonly Uint8Array[] {
  const lines = text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '' && !line.startsWith('#'));
  const how = 'create one with `relevo secret create FILE`';
  if (lines.length === 0) throw new ClusterSecretError(`${file} contains no secret; ${how}`);
  if (lines.length > SECRETS_MAX && !hasHistory) {
    throw new ClusterSecretError(
      `${file} contains ${lines.length} secrets; at most two are allowed, one per line`,
    );
  }
  for (const [at, line] of lines.entries()) {
    if (line.length >= SECRET_LENGTH_MIN && line.length <= SECRET_LENGTH_MAX) continue;
    throw new ClusterSecretError(
      `${file}: secret ${at + 1} has ${line.length} characters; it must have ${SECRET_LENGTH_MIN} to ` +
        `${SECRET_LENGTH_MAX}, chosen at random: ${how}`,
    );
  }
  return lines.map(utf8Encode);
}

/** Throws if anybody but the owner may write the file, or anybody outside its group may read it. */
export function checkSecretFileMode(
  mode: number,
  file: string,
  what = "the cluster's secret",
): void {
  if ((mode & MODE_OF_OTHERS) === 0) return;
  throw new ClusterSecretError(
    `${file} contains ${what}, but other users can read or change it ` +
      `(mode ${(mode & 0o777).toString(8).padStart(4, '0')}); run chmod 600 ${file}, or mount it with defaultMode: 0440 in Kubernetes`,
  );
}
