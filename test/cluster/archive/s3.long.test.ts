/** The archive's S3 client against real servers. */
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { S3Store, type S3Options } from '@relevo/runtime/stores/s3-store';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { keysIn, objectStoreContract } from '../../../packages/base/test/object-store-contract.ts';
import { MINIO, startMinio } from '../../lib/servers/minio.ts';
import { s3Environment } from '../../lib/servers/s3-environment.ts';
import { SEAWEEDFS, startSeaweedfs } from '../../lib/servers/seaweedfs.ts';

const directory = mkdtempSync(join(tmpdir(), 'relevo-s3-'));
afterAll(() => rmSync(directory, { recursive: true }));
const ONE = Uint8Array.of(1);

function storeWith(
  environment,
  { bucket = 'archive', ...options }: Partial<S3Options> & { bucket?: string } = {},
) {
  for (const name of Object.keys(environment)) vi.stubEnv(name, environment[name]);
  const { AWS_ENDPOINT_URL: endpoint, AWS_REGION: region } = environment;
  return new S3Store(`s3://${bucket}/My_logs.v1/${randomUUID()}/`, {
    endpoint,
    region,
    ...options,
  });
}

const fails = (call: Promise<unknown>, code: string, text: string) =>
  expect(call).rejects.toMatchObject({ code, message: expect.stringContaining(text) });

describe.each([
  ['MinIO', MINIO, startMinio],
  ['SeaweedFS', SEAWEEDFS, startSeaweedfs],
])('%s', (_, program, start) => {
  describe.skipIf('missing' in program)('as a store', () => {
    let server: Awaited<ReturnType<typeof start>>;
    beforeAll(async () => void (server = await start(directory)));
    afterAll(() => server.kill());

    objectStoreContract((body) => body(storeWith(server.environment)));

    test.each(['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY'])(
      'a wrong %s is named',
      async (name) => {
        const store = storeWith({ ...server.environment, [name]: 'mistyped' });
        await fails(store.get('a/b'), 'REFUSED', `correct ${name}`);
        await fails(store.put('a/b', [new Uint8Array(16 << 20)]), 'REFUSED', `correct ${name}`);
        await expect(store.get('a/b')).rejects.not.toThrow('mistyped');
      },
    );

    test('a missing bucket is neither a missing object nor an empty folder', async () => {
      const store = storeWith(server.environment, { bucket: 'other' });
      await fails(store.get('a/b'), 'REFUSED', 'create the bucket other');
      await fails(keysIn(store, 'a/'), 'REFUSED', 'create the bucket other');
    });

    test('bytes that change on the way are not stored', async () => {
      const [store, part] = [storeWith(server.environment), Uint8Array.of(1)];
      const written = store.put('a/b', [part]);
      part[0] = 2;
      await fails(written, 'UNAVAILABLE', 'BadDigest');
      await fails(store.get('a/b'), 'NOT_FOUND', 'a/b');
    });

    test('a frozen or dead server is unavailable', async () => {
      const store = storeWith(server.environment, { idleTimeoutMs: 1000 });
      await store.put('a/b', [ONE]);
      server.signal('SIGSTOP');
      await fails(store.put('a/c', [new Uint8Array(16 << 20)]), 'UNAVAILABLE', 'no answer in');
      server.signal('SIGCONT');
      expect(await store.get('a/b')).toEqual(ONE);
      await server.kill();
      await fails(store.get('a/b'), 'UNAVAILABLE', 'ECONNREFUSED');
    });
  });
});

describe.skipIf('missing' in MINIO)('an account', () => {
  let minio: Awaited<ReturnType<typeof startMinio>>;
  beforeAll(async () => void (minio = await startMinio(directory, 'eu-west-1')));
  afterAll(() => minio.kill());

  test('a wrong region or protocol is named', async () => {
    const get = (options) => storeWith(minio.environment, options).get('a/b');
    await fails(get({ region: 'us-east-2' }), 'REFUSED', 'from us-east-2 to eu-west-1');
    await fails(get({ endpoint: `https://127.0.0.1:${minio.port}` }), 'REFUSED', 's3.endpoint');
  });

  test('the failures of a proxy are retried on one connection, and its pages are no answers', async () => {
    const faults: ((response: ServerResponse) => void)[] = [];
    const connections = new Set();
    const proxy = createServer((incoming, response) => {
      const { method, url, headers, socket } = incoming;
      connections.add(socket);
      if (faults.length > 0) return faults.shift()(response);
      incoming.pipe(
        request(minio.environment.AWS_ENDPOINT_URL + url, { method, headers }, (answer) =>
          answer.pipe(response.writeHead(answer.statusCode, answer.headers)),
        ),
      );
    }).listen(0, '127.0.0.1');
    onTestFinished(() => void proxy.close());
    await once(proxy, 'listening');
    const endpoint = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    const store = storeWith(minio.environment, { endpoint });
    const answer = (...statuses: number[]) =>
      faults.push(
        ...statuses.map((status) => (response) => response.writeHead(status).end('<html/>')),
      );

    answer(500, 503);
    await store.put('a/b', [ONE, ONE]);
    answer(500, 500, 500, 404, 200, 200);
    await fails(store.get('a/b'), 'UNAVAILABLE', 'answers 500');
    await fails(store.get('a/b'), 'REFUSED', 'no answer of S3');
    await fails(store.put('a/b', [ONE]), 'REFUSED', 'no answer of S3');
    await fails(keysIn(store, 'a/'), 'REFUSED', 'no answer of S3');
    expect(connections.size).toBe(1);
    faults.push((response) => response.write(ONE, () => response.destroy()));
    expect(await store.get('a/b')).toEqual(Uint8Array.of(1, 1));
  });

  test('objects are encrypted with the KMS key', async () => {
    const store = storeWith(minio.environment, { kmsKeyId: 'archive-key' });
    await store.put('a/b', [ONE]);
    expect(await store.get('a/b')).toEqual(ONE);
    const Key = `${store.location.replace('s3://archive/', '')}/a/b`;
    const { SSEKMSKeyId } = await minio.client.headObject({ Bucket: 'archive', Key });
    expect(SSEKMSKeyId).toBe('arn:aws:kms:archive-key');
  });

  const CALLS = {
    's3:PutObject': (store) => store.put('a/b', [ONE]),
    's3:GetObject': (store) => store.get('a/b'),
    's3:ListBucket': (store) => keysIn(store, 'a/'),
    's3:DeleteObject': (store) => store.delete('a/b'),
  };
  test.each(Object.keys(CALLS))('a role without %s is told so', async (missing) => {
    const Action = Object.keys(CALLS).filter((right) => right !== missing);
    const role = minio.assumeRole({ Effect: 'Allow', Action, Resource: ['arn:aws:s3:::archive*'] });
    const store = storeWith(s3Environment(minio.environment.AWS_ENDPOINT_URL, role, 'eu-west-1'));
    const all = async () => {
      for (const call of Object.values(CALLS)) await call(store);
    };
    await fails(all(), 'REFUSED', `allow ${missing} on arn:aws:s3:::archive`);
  });

  test('a file with credentials is read again after a refusal', async () => {
    const file = join(directory, 'credentials');
    const save = (secret: string) =>
      writeFileSync(file, `[default]\naws_access_key_id=tester\naws_secret_access_key=${secret}\n`);
    const store = storeWith({
      ...minio.environment,
      AWS_ACCESS_KEY_ID: '',
      AWS_SHARED_CREDENTIALS_FILE: file,
    });
    await fails(store.get('a/b'), 'REFUSED', 'there are no credentials');
    save('revoked');
    await fails(store.get('a/b'), 'REFUSED', 'SignatureDoesNotMatch');
    save(minio.environment.AWS_SECRET_ACCESS_KEY);
    await fails(store.get('a/b'), 'NOT_FOUND', 'a/b');
  });
});
