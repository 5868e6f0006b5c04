/** Reads and checks the PEM files of a node. */
import { X509Certificate, createPrivateKey } from 'node:crypto';
import { messageOf } from '@relevo/base/errors';
import { savedText } from '@relevo/base/saved-text';

export interface TlsFiles {
  /** The node's certificate, followed by those of intermediate CAs. */
  readonly certificate: string;
  /** May be the same file. */
  readonly key: string;
  /** Empty: the CAs that Node.js trusts. */
  readonly ca: string;
}

export interface TlsMaterial {
  readonly chain: readonly X509Certificate[];
  readonly authorities: readonly X509Certificate[];
  /** For `createSecureContext`. */
  readonly options: { readonly cert: string; readonly key: string; readonly ca?: string };
}

export const pathsOf = ({ certificate, key, ca }: TlsFiles): string[] =>
  ca === '' ? [certificate, key] : [certificate, key, ca];

/** `contents`: in the order of `pathsOf`. Throws an Error that names the file and says what to do. */
export function tlsMaterial(files: TlsFiles, contents: readonly Uint8Array[]): TlsMaterial {
  const [cert = '', key = '', ca] = contents.map((bytes) =>
    savedText(bytes, { lenient: true })
      .replaceAll(/\s*[\r\n]\s*/g, '\n')
      // `cat` joins files that lack a last line feed.
      .replaceAll(/\uFEFF?-----BEGIN /g, '\n-----BEGIN '),
  );
  const chain = certificatesIn(cert, files.certificate);
  if (chain[0]?.checkPrivateKey(keyIn(key, files.key)) !== true) {
    throw new Error(
      `the key in ${files.key} does not belong to the first certificate in ${files.certificate}`,
    );
  }
  const authorities = ca === undefined ? [] : certificatesIn(ca, files.ca);
  return { chain, authorities, options: { cert, key, ...(ca !== undefined && { ca }) } };
}

function certificatesIn(text: string, file: string): X509Certificate[] {
  const blocks = text
    .split(/(?=-----BEGIN )/)
    .filter((block) => block.startsWith('-----BEGIN CERT'));
  try {
    if (blocks.length === 0) throw new Error('no line "BEGIN CERTIFICATE"');
    return blocks.map((block) => new X509Certificate(block));
  } catch (cause) {
    const advice = 'convert DER, PKCS #12 and JKS files with openssl or keytool';
    throw new Error(
      `${file} is not a whole PEM file with certificates (${messageOf(cause)}): ${advice}`,
      { cause },
    );
  }
}

function keyIn(key: string, file: string): ReturnType<typeof createPrivateKey> {
  try {
    return createPrivateKey({ key, passphrase: '' });
  } catch (cause) {
    const advice = '`openssl pkey -in FILE` removes a password';
    throw new Error(`${file} is not a whole PEM file with an unencrypted private key: ${advice}`, {
      cause,
    });
  }
}
