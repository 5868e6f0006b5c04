import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import { pipelineTemplate } from '@relevo/connect';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { MINIO, startMinio } from '../../lib/servers/minio.ts';
import { expectToFollow, movingAddress, serve } from './by-hand.ts';
import { check, deliver, fileSinkSuite, frozenServerTest, verify } from './file-sink-suite.ts';
import { connectStage } from './stage.ts';

if ('missing' in MINIO) process.stderr.write(`SKIPPED: MinIO: ${MINIO.missing}\n`);

describe.skipIf('missing' in MINIO)('the S3 sink', () => {
  const stage = connectStage();
  let minio;
  beforeAll(async () => void (minio = await startMinio(stage.directory)));
  afterAll(() => minio?.kill());

  fileSinkSuite(stage, () => minio);
  frozenServerTest(stage, () => minio);

  test('it leaves a server that is out of service when the address leads to another', async () => {
    const address = await movingAddress(
      await serve((_, response) =>
        response
          .writeHead(503)
          .end('<Error><Code>SlowDown</Code><Message>drained</Message></Error>'),
      ),
    );
    const sink = { ...minio.sink('follows'), endpoint: `http://${address.host}` };
    await expectToFollow(stage, sink, /drained/, () => address.moveTo(minio.port));
  });

  /** Notes the requests to MinIO. Like Google's service, it answers 404 to the deletion of a missing key. */
  async function watched() {
    const requests = [];
    const server = createServer((near, answer) => {
      const { method, url, headers } = near;
      const [path] = url.split('?');
      const isMissing = !requests.some((each) => each.path === path);
      requests.push({ method, url, path, headers });
      if (method === 'DELETE' && isMissing)
        return void answer.writeHead(404).end('<Error><Code>NoSuchKey</Code></Error>');
      const options = { host: '127.0.0.1', port: minio.port, method, path: url, headers };
      near.pipe(request(options, (far) => far.pipe(answer.writeHead(far.statusCode, far.headers))));
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    onTestFinished(() => void server.close());
    return { requests, endpoint: `http://127.0.0.1:${server.address().port}` };
  }

  /** Three parts of an upload, and a small file in the folder of another day. */
  async function archive(name, settings) {
    const large = Array.from({ length: 60 }, (_, index) => ({
      value: randomBytes(80_000 + 997 * index).toString('hex'),
    }));
    await stage.write(name, [{ value: 'small', timestamp: Date.now() - 86_400_000 }, ...large]);
    const pipeline = { name, topics: name, sink: { ...minio.sink(name), ...settings } };
    await deliver(stage, pipeline, 61);
    expect(await verify(stage, pipeline)).toMatchObject({ counts: { equal: 61 }, differences: [] });
  }

  test('all parts but the last have the same size, as R2 requires', async () => {
    const { requests, endpoint } = await watched();
    await archive('parts', { endpoint });
    const parts = requests.filter(({ url }) => url.includes('partNumber='));
    expect(parts).toHaveLength(3);
    expect(parts[1].headers['content-length']).toBe(parts[0].headers['content-length']);
  });

  test('each upload has Content-MD5, as a bucket with Object Lock requires', async () => {
    const { requests, endpoint } = await watched();
    await minio.client.createBucket({ Bucket: 'locked', ObjectLockEnabledForBucket: true });
    await minio.client.putObjectLockConfiguration({
      Bucket: 'locked',
      ObjectLockConfiguration: {
        ObjectLockEnabled: 'Enabled',
        Rule: { DefaultRetention: { Mode: 'COMPLIANCE', Days: 1 } },
      },
    });
    await archive('locked', { endpoint, bucket: 'locked' });
    const uploads = requests.filter(
      ({ method, headers }) => method === 'PUT' && !headers['x-amz-copy-source'],
    );
    expect(uploads.length).toBeGreaterThanOrEqual(4);
    expect(uploads.filter(({ headers }) => !headers['content-md5'])).toEqual([]);
  });

  test('the deletion of a missing key may get 404', async () => {
    const { endpoint } = await watched();
    expect(await check(stage, { ...minio.sink('google'), endpoint })).toContain('can write');
  });

  test.each([
    ['AES256', { encryption: 'AES256' }],
    ['aws:kms', { kmsKeyId: 'archive-key' }],
  ])('staged and final objects are encrypted with %s', async (method, settings) => {
    const { requests, endpoint } = await watched();
    const name = method.replace(':', '-');
    await archive(name, { endpoint, ...settings });
    const creations = requests.filter(
      ({ method, url }) => method.startsWith('P') && !url.includes('uploadId='),
    );
    expect(
      new Set(creations.map(({ headers }) => headers['x-amz-server-side-encryption'])),
    ).toEqual(new Set([method]));
    const { Contents } = await minio.client.listObjectsV2({
      Bucket: 'archive',
      Prefix: `${name}/`,
    });
    const stored = await minio.client.headObject({ Bucket: 'archive', Key: Contents[0].Key });
    expect(stored.ServerSideEncryption).toBe(method);
  });

  test('temporary credentials work, and the template passes their token on', async () => {
    const role = minio.assumeRole({ Effect: 'Allow', Action: 's3:*', Resource: 'arn:aws:s3:::*' });
    const sink = minio.sink('role');
    expect(await check(stage, { ...sink, ...role })).toContain('can write');
    expect(await check(stage, { ...sink, sessionToken: '' })).toContain('can write');
    expect(await check(stage, { ...sink, ...role, sessionToken: '' })).toMatch(
      /^FatalError.*"sessionToken"/,
    );
    expect(await pipelineTemplate('s3-out')).toMatch(
      /^ {2}sessionToken: \$\{AWS_SESSION_TOKEN:-\}/m,
    );
  });

  test("a refusal has the server's reason", async () => {
    const role = minio.assumeRole({
      Effect: 'Allow',
      Action: 's3:ListBucket',
      Resource: 'arn:aws:s3:::*',
    });
    expect(await check(stage, { ...minio.sink('denied'), ...role })).toMatch(
      /^FatalError.*AccessDenied "Access Denied\."/,
    );
  });

  test.each([
    [{ bucket: 'absent' }, /^FatalError.*aws s3 mb/],
    [{ accessKeyId: 'nobody' }, /^FatalError.*"accessKeyId"/],
    [{ secretAccessKey: 'wrong' }, /^FatalError.*"secretAccessKey"/],
  ])('check says what to do about %j', async (settings, advice) => {
    expect(await check(stage, { ...minio.sink(''), ...settings })).toMatch(advice);
  });
});
