/** Turns Kafka's `ssl.enabled.protocols` and `ssl.cipher.suites` into options of Node.js. */
import { createSecureContext } from 'node:tls';
import type { SecureContextOptions } from 'node:tls';

const VERSIONS = ['TLSv1.2', 'TLSv1.3'] as const;
type TlsVersion = (typeof VERSIONS)[number];

/** The enabled TLS versions and cipher suites. An empty list selects the defaults of Node.js. */
export interface TlsAlgorithms {
  readonly protocols: readonly TlsVersion[];
  /** The cipher suites, by their IANA names (as in Java) or their OpenSSL names. */
  readonly cipherSuites: readonly string[];
}

/** Not a real cipher suite, but common in Java configurations. Relevo ignores it in `ssl.cipher.suites`. */
const RENEGOTIATION_SIGNAL = 'TLS_EMPTY_RENEGOTIATION_INFO_SCSV';

/** Builds Node's TLS options. TLS versions with no usable cipher suite are disabled; throws if none is left. */
export function tlsAlgorithmOptions(
  { protocols, cipherSuites }: TlsAlgorithms,
  keyType: string,
): SecureContextOptions {
  if (protocols.length === 0 && cipherSuites.length === 0) return {};
  const suites = cipherSuites.filter((name) => name !== RENEGOTIATION_SIGNAL).map(openSslName);
  const enabled = VERSIONS.filter((one) => protocols.length === 0 || protocols.includes(one));
  const [minVersion, newer] = enabled.filter(
    (version) => cipherSuites.length === 0 || suites.some((suite) => fits(suite, version, keyType)),
  );
  if (minVersion === undefined) {
    throw new Error(
      `none of ssl.cipher.suites works with ${enabled.join(' or ')} and the node's ${keyType.toUpperCase()} key: add one that does`,
    );
  }
  return {
    minVersion,
    maxVersion: newer ?? minVersion,
    ...(suites.length > 0 && { ciphers: suites.join(':'), dhparam: 'auto' }),
  };
}

/** Whether a cipher suite works with this TLS version and key type. Suites named `TLS_…` are for TLS 1.3 only. */
const fits = (suite: string, version: TlsVersion, keyType: string): boolean =>
  suite.startsWith('TLS_')
    ? version === 'TLSv1.3'
    : version === 'TLSv1.2' && suite.includes('ECDSA') !== keyType.startsWith('rsa');

function openSslName(given: string): string {
  let name = given.toUpperCase();
  if (name.includes('_WITH_')) {
    name = name
      .replaceAll(/^TLS_(RSA_WITH_)?|WITH_|CBC_|(?<=POLY1305)_SHA256/g, '')
      .replace('AES_', 'AES')
      .replaceAll('_', '-');
  }
  if (isSupported(name)) return name;
  throw new Error(
    `ssl.cipher.suites: ${given} is unknown or not supported: remove it. Suites have names such as ` +
      'TLS_AES_256_GCM_SHA384, TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384 or ECDHE-RSA-AES256-GCM-SHA384',
  );
}

/** Whether OpenSSL knows this cipher suite. It is tested alone, because unknown names in a list cause no error. */
function isSupported(name: string): boolean {
  // Reject patterns such as `HIGH`, and suites that lack encryption or certificates.
  if (!/^\w+[-_][\w-]+$/.test(name) || /NULL|PSK|SRP|^A(EC)?DH/.test(name)) return false;
  try {
    createSecureContext({ ciphers: name });
    return true;
  } catch {
    return false;
  }
}
