/** Generates Go from `proto/` as a module of its own, and compiles it. */
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { ROOT } from '../lib/paths.ts';
import { GRPCIO } from './clients.ts';
import { fromGoProxy, required } from './install.ts';

const PROTOBUF = 'v1.36.12';
const GRPC = 'v1.86.0';

test('the stubs for Go compile', { timeout: 600_000 }, async () => {
  const [python] = required(GRPCIO.name, GRPCIO.installation);
  const plugins = [
    required(
      'protoc-gen-go',
      fromGoProxy('google.golang.org/protobuf/cmd/protoc-gen-go', PROTOBUF),
    ),
    required(
      'protoc-gen-go-grpc',
      fromGoProxy('google.golang.org/grpc/cmd/protoc-gen-go-grpc', 'v1.6.2'),
    ),
  ].map(([path]) => `--plugin=${path}`);
  const home = mkdtempSync(join(tmpdir(), 'relevo-go-'));
  onTestFinished(() => rmSync(home, { recursive: true }));
  const proto = join(ROOT, 'proto');
  const files = readdirSync(proto, { recursive: true, encoding: 'utf8' }).filter((path) =>
    path.endsWith('.proto'),
  );
  const run = promisify(execFile);
  await run(
    python,
    [
      '-m',
      'grpc_tools.protoc',
      `-I${proto}`,
      ...plugins,
      '--go_out=.',
      '--go-grpc_out=.',
      ...files,
    ],
    { cwd: home },
  );

  const go = (...args: string[]) =>
    run('go', args, { cwd: join(home, 'relevo'), env: { ...process.env, CGO_ENABLED: '0' } });
  await go('mod', 'init', 'relevo');
  await go('get', `google.golang.org/grpc@${GRPC}`, `google.golang.org/protobuf@${PROTOBUF}`);
  await go('build', '-mod=mod', '-gcflags=all=-N -l -dwarf=false', './...');
  expect((await go('doc', './client/v1', 'ProduceClient')).stdout).toContain('Send(ctx');
});
