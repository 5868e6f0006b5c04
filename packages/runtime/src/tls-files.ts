/** Reads and checks the PEM files of a node. */
import { X509Certificate, createPrivateKey } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import type { SecureContext, SecureContextOptions } from 'node:tls';
import { errorMessageOf } from '@relevo/base/errors';
import { decodeTextFile } from '@relevo/base/text-files';
import { tlsAlgorithmOptions } from './tls-algorithms.ts';
import type { TlsAlgorithms } from './tls-algorithms.ts';

export interface TlsFiles {
  /** The node's certificate, followed by those of intermediate CAs. */
  readonly certificate: string;
  /** The file with the private key. It may be the same as the certificate's. */
  readonly key: string;
  /** The file with the trusted CAs. If empty, those of Node.js are used. */
  readonly ca: string;
}

export interface TlsSettings extends TlsAlgorithms {
  readonly files: TlsFiles;
  /** The password of the private key. It is empty if the key is not encrypted. */
  readonly keyPassword: string;
  /** The hosts that the node advertises for its listeners with TLS. */
  readonly hosts: readonly string[];
  /** The certificate subjects that identify cluster nodes. If empty, nodes need no client certificates. */
  readonly nodeSubjects: readonly string[];
}

export interface TlsMaterial {
  /** The bytes of the files, in the order of `tlsFilePaths`. */
  readonly contents: readonly Uint8Array[];
  /** The node's own certificate, with which `chain` begins. */
  readonly leaf: X509Certificate;
  readonly chain: readonly X509Certificate[];
  readonly authorities: readonly X509Certificate[];
  readonly options: SecureContextOptions;
  readonly context: SecureContext;
}

export const tlsFilePaths = ({ certificate, key, ca }: TlsFiles): string[] =>
  ca === '' ? [certificate, key] : [certificate, key, ca];

/** Parses the TLS files, given in the order of `tlsFilePaths`. Errors name the file and say what to do. */
export function parseTlsFiles(settings: TlsSettings, contents: readonly Uint8Array[]): TlsMaterial {
  const { files, keyPassword: passphrase } = settings;
  const [cert = '', key = '', ca] = contents.map(pemText);
  const chain = parsePemCertificates(cert, files.certificate);
  const [leaf] = chain;
  if (leaf?.checkPrivateKey(keyIn(key, passphrase, files.key)) !== true) {
    throw new Error(
      `the key in ${files.key} does not belong to the first certificate in ${files.certificate}`,
    );
  }
  const authorities = ca === undefined ? [] : parsePemCertificates(ca, files.ca);
  const algorithms = tlsAlgorithmOptions(settings, leaf.publicKey.asymmetricKeyType ?? '');
  const options = { cert, key, passphrase, ...(ca !== undefined && { ca }), ...algorithms };
  return { contents, leaf, chain, authorities, options, context: createSecureContext(options) };
}

export const pemText = (bytes: Uint8Array): string =>
  decodeTextFile(bytes, { lenient: true })
    .replaceAll(/\s*[\r\n]\s*/g, '\n')
    // Start each PEM block on a new line. Concatenated files may have no line break between them.
    .replaceAll(/\uFEFF?-----BEGIN /g, '\n-----BEGIN ')
    // Restore the blank line that OpenSSL requires after the headers of an encrypted key.
    .replace(/^DEK-Info:.*\n/m, '$&\n');

export function parsePemCertificates(text: string, file: string): X509Certificate[] {
  const blocks = text
    .split(/(?=-----BEGIN )/)
    .filter((block) => block.startsWith('-----BEGIN CERT'));
  try {
    if (blocks.length === 0) throw new Error('no line "BEGIN CERTIFICATE"');
    return blocks.map((block) => new X509Certificate(block));
  } catch (cause) {
    const advice = 'convert DER, PKCS #12 and JKS files with openssl or keytool';
    throw new Error(
      `${file} is not a whole PEM file with certificates (${errorMessageOf(cause)}): ${advice}`,
      { cause },
    );
  }
}

function keyIn(key: string, passphrase: string, file: string): ReturnType<typeof createPrivateKey> {
  try {
    return createPrivateKey({ key, passphrase });
  } catch (cause) {
    const advice = passphrase === '' ? 'set ssl.key.password' : 'ssl.key.password does not open it';
    const message = /ENCRYPTED.*-----END [A-Z ]+KEY-----/s.test(key)
      ? `the key in ${file} is encrypted: ${advice}`
      : `${file} is not a whole PEM file with a private key`;
    throw new Error(message, { cause });
  }
}

export const certificateValidFromMs = ({ validFrom }: X509Certificate): number =>
  Date.parse(validFrom);
export const certificateValidUntilMs = ({ validTo }: X509Certificate): number =>
  Date.parse(validTo);

/** Formats a certificate's subject per RFC 2253, as Kafka does. Node.js lists the parts in the opposite order. */
export const certificateSubject = ({ subject = '' }: Partial<X509Certificate>): string =>
  subject.split('\n').toReversed().join(',').replaceAll(' + ', '+');

export function isCertificateChainSignedBy(
  chain: readonly X509Certificate[],
  authorities: readonly X509Certificate[],
): boolean {
  let below: X509Certificate | undefined;
  for (const link of chain) {
    if (below !== undefined && !(link.ca && below.verify(link.publicKey))) return false;
    if (authorities.some(({ publicKey }) => link.verify(publicKey))) return true;
    below = link;
  }
  return false;
}
