/** Creates CAs and certificates for development and tests. Production uses a CA of its own. */
import { KeyObject, createPrivateKey, webcrypto } from 'node:crypto';
import { isIP } from 'node:net';
import { performance } from 'node:perf_hooks';

/** A certificate and its private key, as PEM. */
export interface CertificateAndKey {
  readonly cert: string;
  readonly key: string;
}

export interface CertificateOptions {
  /** For example `O=Example, CN=billing`. */
  readonly subject: string;
  /** The names and IP addresses of a server. Default: none. */
  readonly hosts?: readonly string[];
  /** The validity in days. Default: 3650 for a CA, and otherwise 825, which is the most that macOS accepts. */
  readonly days?: number;
  /** The time from which `days` count, in ms since 1970. Default: now. */
  readonly issuedMs?: number;
  /** Whether the certificate is a CA. Default: true if it has no issuer. */
  readonly isAuthority?: boolean;
  /** The extended key usages of the certificate. Default: both. */
  readonly purposes?: readonly ('serverAuth' | 'clientAuth')[];
}

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
const DAY_MS = 86_400_000;

/** Creates a key and a certificate for a server, client or CA. Without `issuer`, it is self-signed. */
export async function createCertificate(
  options: CertificateOptions,
  issuer?: CertificateAndKey,
): Promise<CertificateAndKey> {
  await import('reflect-metadata');
  const x509 = await import('@peculiar/x509');
  const {
    subject,
    hosts = [],
    isAuthority = issuer === undefined,
    days = isAuthority ? 3650 : 825,
    purposes = ['serverAuth', 'clientAuth'],
    // TLS checks certificates by the machine's date, also while a test fakes `Date`.
    issuedMs = performance.timeOrigin + performance.now(),
  } = options;
  const { publicKey, privateKey } = await webcrypto.subtle.generateKey(ALGORITHM, true, [
    'sign',
    'verify',
  ]);
  const parent = issuer && new x509.X509Certificate(issuer.cert);
  const { KeyUsageFlags: usage, ExtendedKeyUsage: purpose } = x509;
  const names = hosts.map((value) => ({ type: isIP(value) === 0 ? 'dns' : 'ip', value }) as const);
  const certificate = await x509.X509CertificateGenerator.create({
    subject,
    issuer: parent?.subject ?? subject,
    // Backdate the certificate by a day, so that machines whose clocks are behind accept it.
    notBefore: new Date(issuedMs + (Math.min(days, 0) - 1) * DAY_MS),
    notAfter: new Date(issuedMs + days * DAY_MS),
    publicKey,
    signingKey: issuer ? await signingKeyOf(issuer) : privateKey,
    signingAlgorithm: ALGORITHM,
    extensions: [
      new x509.BasicConstraintsExtension(isAuthority, undefined, true),
      new x509.KeyUsagesExtension(isAuthority ? usage.keyCertSign : usage.digitalSignature, true),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(parent?.publicKey ?? publicKey),
      ...(isAuthority
        ? []
        : [new x509.ExtendedKeyUsageExtension(purposes.map((name) => purpose[name]))]),
      ...(names.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension(names)]),
    ],
  });
  return {
    cert: `${certificate.toString('pem')}\n`,
    key: String(KeyObject.from(privateKey).export({ type: 'pkcs8', format: 'pem' })),
  };
}

const signingKeyOf = ({ key }: CertificateAndKey): Promise<webcrypto.CryptoKey> =>
  webcrypto.subtle.importKey(
    'pkcs8',
    createPrivateKey(key).export({ type: 'pkcs8', format: 'der' }),
    ALGORITHM,
    false,
    ['sign'],
  );
