/** A mirror's schema registry and token endpoint behind HTTPS_PROXY. */
import dns from 'node:dns';
import http from 'node:http';
import https from 'node:https';
import { connect } from 'node:net';
import { pipeline } from 'node:stream';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { schemaRegistryHttpGet } from '@relevo/runtime/registry-get';
import { mirrorSourceAuthHelpers } from '@relevo/runtime/source-logins';
import { afterEach, expect, test, vi } from 'vitest';
import { listen } from '../../../test/lib/servers/fake-bucket.ts';

const authority = await createCertificate({ subject: 'CN=Company' });
const identity = await createCertificate({ subject: 'CN=a', hosts: ['id.corp.test'] }, authority);
const TLS = { ca: authority.cert, cert: identity.cert, key: identity.key };

afterEach(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

/** Every host name and every tunnel leads to a server that requires a client certificate. */
async function network(proxyStatus = 200) {
  const routes: string[] = [];
  const port = await listen(
    https.createServer({ ...TLS, requestCert: true }, ({ method }, answer) => answer.end(method)),
  );
  const proxy = http.createServer().on('connect', (_, socket) => {
    routes.push('proxy');
    socket.write(`HTTP/1.1 ${proxyStatus} -\r\n\r\n`);
    pipeline(socket, connect(port, '127.0.0.1'), socket, () => {});
  });
  vi.stubEnv('https_proxy', `127.0.0.1:${await listen(proxy)}`);
  vi.stubEnv('no_proxy', 'elsewhere.test');
  const { lookup } = dns;
  vi.spyOn(dns, 'lookup').mockImplementation((_, ...rest) => {
    routes.push('direct');
    lookup('127.0.0.1', ...rest);
  });
  const to = (host: string) => ({ ...TLS, origin: `https://${host}.corp.test:${port}`, path: '/' });
  return { routes, to };
}

test("requests share a tunnel, with the mirror's own CA and certificate", async () => {
  const { routes, to } = await network();
  expect(await schemaRegistryHttpGet(to('id'))).toMatchObject({ text: 'GET' });
  expect(await mirrorSourceAuthHelpers.postForm(to('id'), 'a=1')).toMatchObject({ text: 'POST' });
  expect(routes).toEqual(['proxy']);
});

test('a tunnel is not reused by a request with stricter checks', async () => {
  const { routes, to } = await network();
  await schemaRegistryHttpGet(to('id'));
  await schemaRegistryHttpGet({ ...to('other'), skipsHostCheck: true });
  expect(routes).toEqual(['proxy', 'proxy']);
  await expect(schemaRegistryHttpGet(to('other'))).rejects.toThrow('altnames');
  await expect(schemaRegistryHttpGet({ ...to('id'), ca: undefined })).rejects.toThrow(
    'certificate',
  );
});

test('without a tunnel the host is tried directly, and a failure names both', async () => {
  const { routes, to } = await network(407);
  await schemaRegistryHttpGet(to('id'));
  expect(routes).toEqual(['proxy', 'direct']);
  await expect(schemaRegistryHttpGet(to('other'))).rejects.toThrow(/altnames.*HTTPS_PROXY.*407/);
  vi.stubEnv('no_proxy', 'corp.test');
  await expect(schemaRegistryHttpGet(to('other'))).rejects.not.toThrow('HTTPS_PROXY');
});
