/** A release with a bucket in MinIO is deleted, and comes back under another name, as the chart's README.md describes. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { mkdirSync, mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { startDaemon } from '../../lib/servers/daemon.ts';
import { GATEWAY, STATE, api } from '../lib/kubernetes.ts';
import { underLoad } from '../lib/load.ts';
import type { Release } from '../lib/release.ts';
import type { Releases } from '../lib/releases.ts';
import { minio } from '../lib/tools.ts';

const ADDRESS = `${GATEWAY}:9000`;
const SECRETS = {
  bucket: { AWS_ACCESS_KEY_ID: 'tester', AWS_SECRET_ACCESS_KEY: randomUUID() },
  encryption: { secret: randomUUID() },
};
const ARCHIVE = {
  store: 's3://logs/orders',
  region: 'us-east-1',
  endpoint: `http://${ADDRESS}`,
  credentialsSecret: 'bucket',
  encryptionSecret: 'encryption',
};

export async function restore(releases: Releases): Promise<void> {
  const home = mkdtempSync(join(STATE, 'minio-'));
  mkdirSync(join(home, 'data/logs'), { recursive: true });
  const server = await startDaemon(
    [
      'env',
      `HOME=${home}`,
      'MINIO_UPDATE=off',
      'MINIO_BROWSER=off',
      `MINIO_ROOT_USER=${SECRETS.bucket.AWS_ACCESS_KEY_ID}`,
      `MINIO_ROOT_PASSWORD=${SECRETS.bucket.AWS_SECRET_ACCESS_KEY}`,
      ...minio(),
      'server',
      join(home, 'data'),
      `--address=${ADDRESS}`,
    ],
    'API:',
  );
  try {
    const lost = await releases.fresh();
    await createSecrets(lost);
    await lost.install({ archive: ARCHIVE });
    await lost.rolledOut();
    const load = await underLoad(lost, (running) => running.flows());
    await lost.relevo('backup', 'create');

    const restored = await releases.fresh('orders2');
    await createSecrets(restored);
    restored.save('image.yaml');
    restored.save('bucket.yaml', JSON.stringify({ archive: ARCHIVE }));
    assert.match(await restored.type('helm install orders2'), new RegExp(load.topic));
    await restored.type('restore latest --execute');
    const relevo = await restored.connect('reader');
    await load.assertStored(relevo);
    await relevo.close();
    await underLoad(restored, async () => {
      await restored.relevo('backup', 'create');
    });
  } finally {
    await server.kill();
  }
}

async function createSecrets(release: Release): Promise<void> {
  for (const [name, stringData] of Object.entries(SECRETS))
    await api(`/api/v1/namespaces/${release.namespace}/secrets`, {
      metadata: { name },
      stringData,
    });
}
