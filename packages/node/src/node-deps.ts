import type { ArchiveCipher, ObjectStore } from '@relevo/base/object-store';
import type { CertificateExpiry, InjectableIoPorts, TokenVerifier } from '@relevo/base/ports';
import type { SchemaRegistryHttpGet } from '@relevo/domain/registry-get';
import type { MirrorSourceCredentialProviders } from '@relevo/domain/source-logins';
import type { CompressionCodecs } from '@relevo/record/compression';

/**
 * What a node gets from outside: the ports (clock, disk, network and so on), the cluster secrets,
 * and the codecs for checking and reading batches.
 */
export interface NodeDeps extends InjectableIoPorts {
  /**
   * One or two secrets shared by the nodes of the cluster; this node authenticates itself with the
   * first. Empty if the cluster has no secret.
   */
  readonly clusterSecrets: readonly Uint8Array[];
  /** The password of the user `admin`, from `sasl.admin.password.file`. */
  readonly adminPassword?: string | undefined;
  /** Verifies the tokens of OAUTHBEARER logins. Undefined if that mechanism is not configured. */
  readonly tokens?: TokenVerifier | undefined;
  readonly certificates?: () => readonly CertificateExpiry[];
  /** Returns why the changed TLS files on disk were not loaded, or undefined if they are in use. */
  readonly tlsRefusal?: () => string | undefined;
  /** Returns an entry of each of the node's directories that is open to other users of the machine. */
  readonly openFiles?: () => readonly string[];
  /** The object store for tiered storage and restore points, from `archive.store`. */
  readonly objectStore?: ObjectStore | undefined;
  /**
   * Encrypts and decrypts the metadata of restore points, with the secrets in
   * `archive.secret.file`.
   */
  readonly archiveCipher?: ArchiveCipher | undefined;
  /** The function with which mirrors read the schema registries of other clusters. */
  readonly registryGet?: SchemaRegistryHttpGet | undefined;
  readonly sourceLogins?: MirrorSourceCredentialProviders | undefined;
  /** The host's IP addresses. If they are not given, the node cannot detect that a restart has changed them. */
  readonly ipAddresses?: readonly string[] | undefined;
  /** The heap size, from which the memory limits for state kept on behalf of clients are derived. Default: 4 GiB. */
  readonly heapBytes?: number | undefined;
  /** The memory that the process may use. Below 1 GiB, it accepts fewer batches at a time. Default: no limit. */
  readonly memoryBytes?: number | undefined;
  readonly codecs: CompressionCodecs;
}
