import { X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { tlsMaterial } from '@relevo/runtime/tls-files';
import { expect, test } from 'vitest';

const FILES = { certificate: 'node.pem', key: 'node.key', ca: 'ca.pem' };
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
  const both = saved(node.key + node.cert + ca.cert);
  const { chain, options } = tlsMaterial(FILES, [both, both, saved(ca.cert)]);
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
    tlsMaterial(
      FILES,
      contents.map((one) => Buffer.from(one)),
    ),
  ).toThrow(reason);
});
