/** Converts trust stores and key stores to PEM. As in Java, the content decides between JKS and PKCS #12. */
import { X509Certificate, createPrivateKey } from 'node:crypto';
import { decodeTextFile } from '@relevo/base/text-files';

const PEM = /-----BEGIN ([A-Z\d ]+)-----(.*?)-----END \1-----/gs;
const PEM_HEADER = /(?:Proc-Type|DEK-Info): \S+/g;

export interface KeyStore {
  readonly certificates: readonly X509Certificate[];
  /** The private keys, as unencrypted PEM. */
  readonly keys: readonly string[];
}

/** Reads a JKS, PKCS #12 or PEM store. Without `keyPassword`, its private keys are skipped. */
export async function readKeyStore(
  bytes: Buffer,
  password: string,
  keyPassword?: string,
): Promise<KeyStore> {
  const text = await pemOf(bytes, password, keyPassword);
  const blocks = [...text.matchAll(PEM)].map(([, label = '', body = '']) => {
    // PEM inside a properties file has lost its line breaks.
    const headers = body.match(PEM_HEADER)?.concat('') ?? [];
    const lines =
      body
        .replaceAll(PEM_HEADER, '')
        .replaceAll(/\s|\\n/g, '')
        .match(/.{1,64}/g) ?? [];
    return [`-----BEGIN ${label}-----`, ...headers, ...lines, `-----END ${label}-----`].join('\n');
  });
  if (blocks.length !== text.match(/-----BEGIN/g)?.length)
    throw new Error('it is not a whole store in the format JKS, PKCS #12 or PEM');
  const all = (label: string): string[] => blocks.filter((one) => one.endsWith(`${label}-----`));
  const decrypted = (key: string): string =>
    String(
      createPrivateKey({ key, passphrase: keyPassword }).export({ type: 'pkcs8', format: 'pem' }),
    );
  return {
    certificates: all('CERTIFICATE').map((one) => new X509Certificate(one)),
    keys: keyPassword === undefined ? [] : all('PRIVATE KEY').map(decrypted),
  };
}

/** Returns the certificate of the key, followed by its issuers. */
export function certificateChainOf(
  key: string,
  all: readonly X509Certificate[],
): X509Certificate[] {
  const chain: X509Certificate[] = [];
  let next = all.find((one) => one.checkPrivateKey(createPrivateKey(key)));
  while (next !== undefined && !chain.includes(next)) {
    chain.push(next);
    next = all.find((one) => chain.at(-1)?.checkIssued(one));
  }
  return chain;
}

async function pemOf(bytes: Buffer, password: string, keyPassword?: string): Promise<string> {
  const start = bytes.toString('hex', 0, 10);
  if (start.startsWith('feedfeed')) {
    const { default: jks } = await import('jks-js');
    const texts = jks.parseJks(bytes, password).flatMap((entry) => {
      const chain = 'chain' in entry ? entry.chain : [entry.cert];
      const hasKey = 'chain' in entry && keyPassword !== undefined;
      const key = hasKey ? jks.decrypt(entry.protectedPrivateKey, keyPassword) : '';
      return [key, ...chain.map(({ value }) => new X509Certificate(value).toString())];
    });
    return texts.join('');
  }
  // PKCS #12 is an ASN.1 sequence that starts with the version 3.
  if (!/^30(..)+02010330/.test(start)) return decodeTextFile(bytes, { lenient: true });
  const { asn1, pem, pkcs12, pki } = (await import('node-forge')).default;
  const store = pkcs12.pkcs12FromAsn1(asn1.fromDer(bytes.toString('binary')), password);
  const texts = store.safeContents
    .flatMap(({ safeBags }) => safeBags)
    .map((bag) => {
      if (bag.key) return pki.privateKeyToPem(bag.key);
      if (bag.cert) return pki.certificateToPem(bag.cert);
      // node-forge decodes only RSA, so other keys and certificates are converted from raw ASN.1.
      const type = bag.type === pki.oids['certBag'] ? 'CERTIFICATE' : 'PRIVATE KEY';
      return pem.encode({ type, body: asn1.toDer(bag.asn1).getBytes() });
    });
  return texts.join('');
}
