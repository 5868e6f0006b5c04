/** The Azure store with answers that Azurite cannot give, from a server on this machine. */
import dns from 'node:dns';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { inspect } from 'node:util';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { resolveAzureAccount } from '@relevo/runtime/stores/azure-account';
import { AzureStore } from '@relevo/runtime/stores/azure-store';
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { keysIn } from '../../base/test/object-store-contract.ts';
import { listen } from '../../../test/lib/servers/fake-bucket.ts';

const DEFAULTS = { account: '', endpoint: '', credentials: 'environment' } as const;
const HEADERS = { 'x-ms-request-id': '1', etag: '"1"' };
const ABC = new TextEncoder().encode('abc');

afterEach(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

const succeeds =
  (status: number, body = ''): http.RequestListener =>
  (_, response) =>
    response.writeHead(status, { ...HEADERS, 'content-length': body.length }).end(body);
const fails =
  (status: number, code: string): http.RequestListener =>
  ({ url }, response) =>
    response.writeHead(status, { 'x-ms-error-code': code }).end(`<Message>${url}</Message>`);

function storeAt(
  endpoint: string,
  options: {
    variables: NodeJS.ProcessEnv;
    idleTimeoutMs?: number;
    credentials?: 'managed-identity';
  },
) {
  const calls = new AbortController();
  onTestFinished(() => calls.abort());
  return new AzureStore('azure://logs', {
    ...DEFAULTS,
    endpoint,
    signal: calls.signal,
    ...options,
  });
}

/** A store whose server gives these answers in turn, and then repeats the last one. */
async function answering(answers: http.RequestListener[], options = {}) {
  const server = http.createServer((...call) =>
    (answers.length > 1 ? answers.shift() : answers[0])(...call),
  );
  const variables = { AZURE_STORAGE_SAS_TOKEN: 'sig=hunter2' };
  return storeAt(`http://127.0.0.1:${await listen(server)}/tester`, { variables, ...options });
}

async function failure(call: Promise<unknown>) {
  const error = await call.catch((caught: unknown) => caught);
  expect(inspect(error)).not.toContain('hunter2');
  return error;
}

test.each([
  [409, 'BlobImmutableDueToPolicy', 'REFUSED', true],
  [409, 'BlobImmutableDueToLegalHold', 'REFUSED', true],
  [409, 'BlobBeingRehydrated', 'UNAVAILABLE', false],
  [403, 'AuthenticationFailed', 'REFUSED', false],
  [500, 'OperationTimedOut', 'UNAVAILABLE', false],
  [404, '', 'REFUSED', false],
  [202, '', 'REFUSED', false],
])('%i %s is %s', async (status, said, code, isLocked) => {
  const store = await answering([fails(status, said)]);
  expect(await failure(store.delete('a'))).toMatchObject({ code, isLocked });
});

test('each kind of request names an old version of the API', async () => {
  const versions = [];
  const store = await answering([
    (request, response) => {
      versions.push(request.headers['x-ms-version']);
      fails(400, 'InvalidHeaderValue')(request, response);
    },
  ]);
  const calls = [store.put('a', [ABC]), store.get('a'), store.delete('a'), keysIn(store, '')];
  await Promise.all(calls.map(failure));
  expect(versions).toEqual(calls.map(() => '2021-12-02'));
});

test('slow-downs are waited out, and a range that a proxy ignores is cut', async () => {
  vi.stubEnv('HTTPS_PROXY', '127.0.0.1:1');
  const store = await answering([...Array(4).fill(fails(503, 'ServerBusy')), succeeds(200, 'abc')]);
  expect(await store.get('a', { position: 1, length: 1 })).toEqual(ABC.slice(1, 2));
});

test('a write whose answer was lost succeeds under a lock, unless the object differs', async () => {
  const locked = [fails(409, 'BlobImmutableDueToPolicy'), succeeds(200, 'abc')];
  const store = await answering([({ socket }) => socket.destroy(), ...locked, ...locked]);
  await store.put('a', [ABC]);
  expect(await failure(store.put('a', []))).toMatchObject({ isLocked: true });
});

test('a listing keeps names that look like numbers, leaves out directories, and follows its marker', async () => {
  const blob = (name: string, metadata = '') =>
    `<Blob><Name>${name}</Name><Properties><Content-Length>3</Content-Length></Properties><Metadata>${metadata}</Metadata></Blob>`;
  const page = (blobs: string, marker: string) =>
    succeeds(
      200,
      `<EnumerationResults><Blobs>${blobs}</Blobs><NextMarker>${marker}</NextMarker></EnumerationResults>\n`,
    );
  const store = await answering([
    page(blob('007') + blob('a', '<hdi_isfolder>true</hdi_isfolder>'), '2'),
    page('', '3'),
    page(blob('1e3'), ''),
  ]);
  expect(await keysIn(store, '')).toEqual(['007', '1e3']);
});

test('an answer that stalls or breaks off is an outage, not damage or an empty folder', async () => {
  const stalls = await answering([(_, response) => response.writeHead(206, HEADERS).write('a')], {
    idleTimeoutMs: 50,
  });
  const outage = { code: 'UNAVAILABLE' };
  expect(await failure(stalls.get('a', { position: 0, length: 2 }))).toMatchObject(outage);
  const breaks = await answering([succeeds(200, '<EnumerationResults><Blobs/>hunter2')]);
  expect(await failure(keysIn(breaks, 'a/'))).toMatchObject(outage);
});

test.each([
  ['AccountName=shop;AccountKey=a==', 'https://shop.blob.core.windows.net'],
  ['"accountname=shop; AccountKey=a==;EndpointSuffix=cloud.test"', 'https://shop.blob.cloud.test'],
  ['BlobEndpoint=https://blobs.test/;SharedAccessSignature=sv=1&sig=a', 'https://blobs.test'],
  ['UseDevelopmentStorage=true', 'http://127.0.0.1:10000/devstoreaccount1'],
])('the connection string %s means %s', (AZURE_STORAGE_CONNECTION_STRING, endpoint) =>
  expect(
    resolveAzureAccount({ ...DEFAULTS, variables: { AZURE_STORAGE_CONNECTION_STRING } }),
  ).toMatchObject({
    endpoint,
  }),
);

test.each([
  ['', '', 'there are no credentials'],
  ['DefaultEndpointsProtocol=https', '', 'put it in quotes'],
  ['AccountKey=hunter2', '', 'set archive.azure.account'],
  ['AccountName=shop;AccountKey=hunter2', 'other', 'another account'],
  ['BlobEndpoint=https://blobs.test?sig=hunter2;AccountKey=a', 'shop', 'must be a URL'],
])('the connection string "%s" is refused', (AZURE_STORAGE_CONNECTION_STRING, account, advice) => {
  const find = () =>
    resolveAzureAccount({ ...DEFAULTS, account, variables: { AZURE_STORAGE_CONNECTION_STRING } });
  expect(find).toThrow(advice);
  expect(find).not.toThrow('hunter2');
});

test.each(['AZURE_FEDERATED_TOKEN_FILE', 'AZURE_CLIENT_SECRET'])(
  '%s gets a token, also after a refusal',
  async (variable) => {
    // The library must find neither the machine's own identity nor any host but this test's server.
    for (const name of Object.keys(process.env))
      if (/^(AZURE|MSAL)_|_PROXY$/i.test(name)) vi.stubEnv(name, undefined);
    const authority = await createCertificate({ subject: 'CN=Company' });
    const identity = await createCertificate({ subject: 'CN=a', hosts: ['127.0.0.1'] }, authority);
    let logins = 0;
    const server = https.createServer(identity, (request, response) => {
      const json = (status: number, body: object) =>
        response.writeHead(status).end(JSON.stringify(body));
      if (request.headers.authorization === 'Bearer granted')
        return succeeds(202)(request, response);
      const url = `https://${request.headers.host}/tenant/v2.0`;
      if (request.method === 'GET')
        return void json(200, {
          issuer: url,
          token_endpoint: url,
          authorization_endpoint: url,
          jwks_uri: url,
        });
      void text(request).then((form) =>
        logins++ > 0 && form.includes('hunter2')
          ? json(200, { token_type: 'Bearer', access_token: 'granted', expires_in: 3600 })
          : json(401, { error: 'invalid_client', error_description: 'AADSTS7000215: hunter2' }),
      );
    });
    const origin = `https://127.0.0.1:${await listen(server)}`;
    vi.spyOn(dns, 'lookup').mockImplementation((host) =>
      expect.unreachable(`a look-up of ${host}`),
    );
    const directory = mkdtempSync(join(tmpdir(), 'relevo-entra-'));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    const [ca, token] = ['ca.pem', 'token'].map((name) => join(directory, name));
    writeFileSync(ca, authority.cert);
    writeFileSync(token, 'hunter2');
    const variables = {
      AWS_CA_BUNDLE: ca,
      // Azure's library cannot parse a proxy without a scheme.
      HTTPS_PROXY: new URL(origin).host,
      AZURE_AUTHORITY_HOST: origin,
      AZURE_TENANT_ID: 'tenant',
      AZURE_CLIENT_ID: 'client',
      [variable]: variable.endsWith('FILE') ? token : 'hunter2',
    };
    for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
    const store = storeAt(`${origin}/tester`, { variables });
    expect(await failure(store.delete('a'))).toMatchObject({
      code: 'REFUSED',
      message: expect.stringContaining('AADSTS7000215'),
    });
    await store.delete('a');
    await store.delete('b');
    expect(logins).toBe(2);
  },
);

test('the token of a managed identity does not pass a proxy', async () => {
  for (const name of Object.keys(process.env))
    if (/^(AZURE|MSAL|IDENTITY|IMDS|MSI)_|_PROXY$/i.test(name)) vi.stubEnv(name, undefined);
  // Even if the library ignores the address below, it must not reach a real metadata service.
  const connect = Reflect.get(Socket.prototype, 'connect');
  vi.spyOn(Socket.prototype, 'connect').mockImplementation(function (this: Socket, ...args) {
    expect(args.flat()[0]).toHaveProperty('host', '127.0.0.1');
    return Reflect.apply(connect, this, args);
  });
  const asked: string[] = [];
  const issuer = async (name: string) => {
    const server = http.createServer((_, response) => {
      asked.push(name);
      const expires_on = Math.round(Date.now() / 1000) + 3600;
      response.end(JSON.stringify({ access_token: 'granted', expires_on, resource: 'storage' }));
    });
    return `http://127.0.0.1:${await listen(server)}`;
  };
  const authority = await createCertificate({ subject: 'CN=Company' });
  const identity = await createCertificate({ subject: 'CN=a', hosts: ['127.0.0.1'] }, authority);
  const origin = `https://127.0.0.1:${await listen(https.createServer(identity, succeeds(202)))}`;
  const directory = mkdtempSync(join(tmpdir(), 'relevo-entra-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, 'ca.pem'), authority.cert);
  vi.stubEnv('AWS_CA_BUNDLE', join(directory, 'ca.pem'));
  vi.stubEnv('AZURE_POD_IDENTITY_AUTHORITY_HOST', await issuer('metadata service'));
  vi.stubEnv('HTTPS_PROXY', await issuer('proxy'));
  await storeAt(`${origin}/tester`, { variables: {}, credentials: 'managed-identity' }).delete('a');
  expect(asked).toEqual(['metadata service']);
});
