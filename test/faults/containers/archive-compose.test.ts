/** The profile `archive` of docker-compose.yml. SeaweedFS comes from conda-forge, so no image registry is needed. */
import { execFileSync } from 'node:child_process';
import { dirname } from 'node:path';
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { printedIn } from '../../lib/printed.ts';
import { SEAWEEDFS } from '../../lib/servers/seaweedfs.ts';
import { composeOf, shellOf } from './lib/compose.ts';
import { assertEngine } from './lib/engine.ts';

const PROJECT = `relevo-archive-${process.pid}`;
const compose = (line: string) => composeOf(PROJECT)(`--profile archive ${line}`);
const type = (text: string) =>
  shellOf(PROJECT)(printedIn('deploy/README.md', text, { relevo_archive: `${PROJECT}_archive` }));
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
    await type('archive backup create');
    expect(await type('archive backup restore')).toContain('paid');
  },
  400_000,
);
