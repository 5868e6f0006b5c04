import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { MINIO, startMinio } from '../../lib/servers/minio.ts';
import { check, fileSinkSuite, frozenServerTest } from './file-sink-suite.ts';
import { connectStage } from './stage.ts';

if ('missing' in MINIO) process.stderr.write(`SKIPPED: MinIO: ${MINIO.missing}\n`);

describe.skipIf('missing' in MINIO)('the S3 sink', () => {
  const stage = connectStage();
  let minio;
  beforeAll(async () => void (minio = await startMinio(stage.directory)));
  afterAll(() => minio?.kill());

  fileSinkSuite(stage, () => minio);
  frozenServerTest(stage, () => minio);

  test.each([
    [{ bucket: 'absent' }, /^FatalError.*aws s3 mb/],
    [{ accessKeyId: 'nobody' }, /^FatalError.*"accessKeyId"/],
    [{ secretAccessKey: 'wrong' }, /^FatalError.*"secretAccessKey"/],
  ])('check says what to do about %j', async (settings, advice) => {
    expect(await check(stage, { ...minio.sink(''), ...settings })).toMatch(advice);
  });
});
