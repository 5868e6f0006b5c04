/** The profile `archive` of docker-compose.yml. SeaweedFS comes from conda-forge, so no image registry is needed. */
import { execFileSync } from 'node:child_process';
import { dirname } from 'node:path';
import { Relevo } from '@relevo/client';
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { SEAWEEDFS } from '../../lib/servers/seaweedfs.ts';
import { composeOf } from './lib/compose.ts';
import { assertEngine } from './lib/engine.ts';

const PROJECT = `relevo-archive-${process.pid}`;
const compose = (line: string) => composeOf(PROJECT)(`--profile archive ${line}`);
const DOCKERFILE = `FROM ${process.env['BASE_IMAGE'] ?? 'busybox:glibc'}\nCOPY weed /usr/bin/weed`;

beforeAll(assertEngine);

test.skipIf('missing' in SEAWEEDFS)(
  'a cluster comes back from the bucket alone',
  async () => {
    const [weed] = 'command' in SEAWEEDFS ? SEAWEEDFS.command : [];
    execFileSync('docker', ['build', '-qt', PROJECT, '-f', '-', dirname(weed)], {
      input: DOCKERFILE,
    });
    vi.stubEnv('S3_IMAGE', PROJECT);
    onTestFinished(async () => {
      await compose('down --volumes --timeout 0');
      execFileSync('docker', ['image', 'rm', PROJECT]);
    });
    await compose('run --rm archive topic create orders');
    const relevo = await Relevo.connect({ bootstrap: 'localhost:19291' });
    await relevo.producer().send({ topic: 'orders', value: 'paid' });
    await relevo.close();
    await compose('run --rm archive backup create');

    await compose('down');
    execFileSync('docker', ['volume', 'rm', ...[1, 2, 3].map((id) => `${PROJECT}_archive-${id}`)]);
    await compose('run --rm archive backup restore latest --execute');
    expect(await compose('run --rm archive consume orders')).toContain('paid');
  },
  400_000,
);
