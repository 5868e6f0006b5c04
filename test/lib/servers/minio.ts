/** MinIO from conda-forge, with one bucket. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { driver } from '@relevo/connect/drivers';
import { installed } from '../../interop/install.ts';
import { freePorts } from '../ports.ts';
import { until } from '../wait.ts';
import { startDaemon } from './daemon.ts';
import { s3Environment } from './s3-environment.ts';

export const MINIO = installed('minio', {
  needs: 'micromamba',
  version: 'minio-server',
  install: (folder) =>
    execFileSync(
      'micromamba',
      ['create', '-qy', '-p', join(folder, 'env'), '-c', 'conda-forge', 'minio-server'],
      { timeout: 600_000 },
    ),
  command: (folder) => [join(folder, 'env/bin/minio')],
});

export async function startMinio(directory: string, region = 'us-east-1') {
  if ('missing' in MINIO) throw new Error(`MinIO is missing: ${MINIO.missing}`);
  const [port] = await freePorts(1);
  const [endpoint, Bucket] = [`http://127.0.0.1:${port}`, 'archive'];
  const credentials = { accessKeyId: 'tester', secretAccessKey: 'hunter2hunter2' };
  const home = mkdtempSync(join(directory, 'minio-'));
  const daemon = await startDaemon(
    [
      ...['env', `HOME=${home}`, 'MINIO_UPDATE=off', 'MINIO_BROWSER=off'],
      `MINIO_SITE_REGION=${region}`,
      `MINIO_KMS_SECRET_KEY=archive-key:${Buffer.alloc(32, 1).toString('base64')}`,
      `MINIO_ROOT_USER=${credentials.accessKeyId}`,
      `MINIO_ROOT_PASSWORD=${credentials.secretAccessKey}`,
      ...[...MINIO.command, 'server', join(home, 'data'), '--address', `127.0.0.1:${port}`],
    ],
    'API:',
  );
  const { S3, paginateListObjectsV2 } = driver('@aws-sdk/client-s3', {
    name: 'test',
    directory,
    logger: console,
  });
  const client = new S3({
    endpoint,
    credentials: { ...credentials },
    region,
    forcePathStyle: true,
  });
  await until('a bucket', () => client.createBucket({ Bucket }));
  return {
    ...daemon,
    client,
    port,
    environment: s3Environment(endpoint, credentials, region),
    /** Temporary credentials, limited to the statements of a policy. */
    assumeRole(...Statement) {
      const Policy = JSON.stringify({ Version: '2012-10-17', Statement });
      const form = new URLSearchParams({ Action: 'AssumeRole', Version: '2011-06-15', Policy });
      const login = [
        '--aws-sigv4',
        `aws:amz:${region}:sts`,
        '--user',
        Object.values(credentials).join(':'),
      ];
      const xml = execFileSync(
        'curl',
        ['-sf', '--noproxy', '*', ...login, '-d', form.toString(), endpoint],
        { encoding: 'utf8' },
      );
      const field = (name) => new RegExp(`<${name}>(.+?)<`).exec(xml)[1];
      return {
        accessKeyId: field('AccessKeyId'),
        secretAccessKey: field('SecretAccessKey'),
        sessionToken: field('SessionToken'),
      };
    },
    sink: (prefix: string) => ({ kind: 's3', endpoint, bucket: Bucket, prefix, ...credentials }),
    async download(folder: string) {
      const copy = mkdtempSync(join(home, 'copy-'));
      for await (const page of paginateListObjectsV2(
        { client },
        { Bucket, Prefix: `${folder}/` },
      )) {
        for (const { Key } of page.Contents ?? []) {
          const { Body } = await client.getObject({ Bucket, Key });
          mkdirSync(dirname(join(copy, Key)), { recursive: true });
          writeFileSync(join(copy, Key), await Body.transformToByteArray());
        }
      }
      return join(copy, folder);
    },
  };
}
