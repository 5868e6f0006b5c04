/** The archive's S3 client against real servers. */
import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { S3Store, type S3Options } from '@relevo/runtime/stores/s3-store';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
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
