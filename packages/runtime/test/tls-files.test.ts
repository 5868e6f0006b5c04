import { X509Certificate, createPrivateKey } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { tlsAlgorithmOptions } from '@relevo/runtime/tls-algorithms';
import { parseTlsFiles } from '@relevo/runtime/tls-files';
import { expect, test } from 'vitest';

const SETTINGS = {
  files: { certificate: 'node.pem', key: 'node.key', ca: 'ca.pem' },
  keyPassword: '',
  protocols: [],
  cipherSuites: [],
};
const ca = await createCertificate({ subject: 'CN=CA' });
const node = await createCertificate({ subject: 'CN=node' }, ca);

test.each([
  [
    'with CRLF and a byte order mark',
    (text) => Buffer.from(`\uFEFF${text.replaceAll('\n', '\r\n')}`),
  ],
  ['as UTF-16', (text) => Buffer.from(`\uFEFF${text}`, 'utf16le')],
  [
    'indented, below a comment',
    (text) => Buffer.from(`Bag Attributes\n${text}`.replaceAll('\n', '\n  ')),
  ],
  ['joined without line feeds', (text) => Buffer.from(text.replaceAll('-\n-', '--'))],
])('one file with key and chain works %s', (_, saved) => {
  const both = saved(node.key.toString() + node.cert + ca.cert);
  const { chain, options } = parseTlsFiles(SETTINGS, [both, both, saved(ca.cert)]);
  expect(chain.map(({ subject }) => subject)).toEqual(['CN=node', 'CN=CA']);
  expect(() => createSecureContext(options)).not.toThrow();
});

test.each([
  ['node.key does not belong', [node.cert, ca.key]],
  ['node.pem is not a whole PEM file', [new X509Certificate(node.cert).raw, node.key]],
  ['node.key is not a whole PEM file', [node.cert, node.key.slice(0, 100)]],
  ['ca.pem is not a whole PEM file', [node.cert, node.key, ca.cert + ca.cert.slice(0, 200)]],
])('%s', (reason, contents) => {
  expect(() =>
    parseTlsFiles(
      SETTINGS,
      contents.map((one) => Buffer.from(one)),
    ),
  ).toThrow(reason);
});

test.each(['pkcs8', 'sec1'])('an encrypted key needs its password: %s', (type) => {
  const key = createPrivateKey(node.key).export({
    type,
    format: 'pem',
    cipher: 'aes-256-cbc',
    passphrase: 'sésame',
  });
  const both = Buffer.from((key as string) + node.cert);
  const open = (keyPassword) => parseTlsFiles({ ...SETTINGS, keyPassword }, [both, both]);
  expect(open('sésame').leaf.subject).toBe('CN=node');
  expect(() => open('')).toThrow('set ssl.key.password');
  expect(() => open('guess')).toThrow('ssl.key.password does not open it');
});

test.each([
  ['TLS_CHACHA20_POLY1305_SHA256', 'TLS_CHACHA20_POLY1305_SHA256', 'TLSv1.3'],
  ['TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256', 'ECDHE-RSA-CHACHA20-POLY1305', 'TLSv1.2'],
  ['TLS_DHE_RSA_WITH_AES_256_CBC_SHA256', 'DHE-RSA-AES256-SHA256', 'TLSv1.2'],
  ['TLS_RSA_WITH_AES_128_GCM_SHA256', 'AES128-GCM-SHA256', 'TLSv1.2'],
  ['ecdhe-rsa-aes128-sha', 'ECDHE-RSA-AES128-SHA', 'TLSv1.2'],
])('the suite %s is %s, and leaves only %s', (name, ciphers, version) => {
  expect(tlsAlgorithmOptions({ protocols: [], cipherSuites: [name] }, 'rsa')).toMatchObject({
    ciphers,
    minVersion: version,
    maxVersion: version,
  });
});

test.each([
  [[], 'TLS_RSA_WITH_NULL_SHA', 'unknown or not supported'],
  [[], 'TLS_AES_512_GCM_SHA384', 'unknown or not supported'],
  [[], 'TLS_RSA_WITH_RC4_128_SHA', 'unknown or not supported'],
  [[], 'ECDHE-RSA-AES128-SHA', 'EC key'],
  [['TLSv1.2'], 'TLS_AES_128_GCM_SHA256', 'works with TLSv1.2'],
])('%j with %s is refused', (protocols, name, reason) => {
  expect(() => tlsAlgorithmOptions({ protocols, cipherSuites: [name] }, 'ec')).toThrow(reason);
});
