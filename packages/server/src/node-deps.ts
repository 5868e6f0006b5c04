import type { Cipher, ObjectStore } from '@relevo/base/object-store';
import type { CertificateExpiry, Ports, TokenVerifier } from '@relevo/base/ports';
import type { RegistryGet } from '@relevo/base/registry-get';
import type { CompressionCodecs } from '@relevo/record/compression';

/** The ports, the cluster secrets, and the codecs for checking and reading batches. */
export interface NodeDeps extends Ports {
  /**
   * One or two secrets shared by the nodes of the cluster; the first is used for our own proofs.
   * Empty: the cluster has none.
   */
  readonly clusterSecrets: readonly Uint8Array[];
  /** From `sasl.admin.password.file`. */
  readonly adminPassword?: string | undefined;
  /** Undefined: OAUTHBEARER is not configured. */
  readonly tokens?: TokenVerifier | undefined;
  readonly certificates?: () => readonly CertificateExpiry[];
  /** Why the TLS files on disk are not the ones in use; undefined: they are. */
  readonly tlsRefusal?: () => string | undefined;
  /** From `archive.store`. */
  readonly objectStore?: ObjectStore | undefined;
  /** From `archive.secret.file`. */
  readonly archiveCipher?: Cipher | undefined;
  /** Mirrors read other schema registries with it. */
  readonly registryGet?: RegistryGet | undefined;
  readonly codecs: CompressionCodecs;
}
