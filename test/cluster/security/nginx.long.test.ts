/** Logins through a real nginx. Its `grpc_pass` opens a connection to the broker for each call. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Relevo } from '@relevo/client';
import { expect, onTestFinished, test } from 'vitest';
import { fromConda, installed } from '../../interop/install.ts';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { freePorts } from '../../lib/ports.ts';
import { secureFiles } from '../../lib/secure-files.ts';
import { startDaemon } from '../../lib/servers/daemon.ts';
import { ONE_BROKER } from './callers.ts';

const NGINX = installed('nginx', fromConda('nginx=1.31.1', 'sbin/nginx'));

test('SCRAM through grpc_pass fails with the cause, and both ways out work', async ({ skip }) => {
  if ('missing' in NGINX) return skip(NGINX.missing);
  const files = await secureFiles();
  const settings = { ...files.settings, ...ONE_BROKER, ...LONG_TIMEOUTS };
  const cluster = await TestCluster.create({ brokers: 1, settings });
  const [broker] = cluster.bootstrap;
  onTestFinished(() => cluster.destroy());
  cluster.broker(1).start();

  const [byCall, byConnection] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const home = mkdtempSync(join(tmpdir(), 'relevo-nginx-'));
  onTestFinished(() => rmSync(home, { recursive: true }));
  const folders = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'];
  writeFileSync(
    join(home, 'nginx.conf'),
    `load_module ${join(NGINX.command[0], '../../lib/nginx/modules/ngx_stream_module.so')};
    user root; daemon off; master_process off; pid pid; error_log stderr notice; events {}
    stream { server { listen ${byConnection}; proxy_pass ${broker}; } }
    http {
      access_log off; ${folders.map((name) => `${name}_temp_path ${name};`).join(' ')}
      server { listen ${byCall}; http2 on; location / { grpc_pass grpcs://${broker}; } }
    }`,
  );
  const command = [...NGINX.command, '-p', home, '-c', 'nginx.conf', '-e', 'stderr'];
  const nginx = await startDaemon(command, 'getrlimit');
  onTestFinished(() => nginx.kill());

  const scram = { ...files.admin.sasl, mechanism: 'scram-sha-256' } as const;
  const patient = { waitForBrokers: true, connectTimeoutMs: 60_000 };
  for (const wayOut of [
    { bootstrap: byConnection, tls: files.tls, sasl: scram },
    { bootstrap: byCall, sasl: { ...scram, mechanism: 'plain', allowPlaintext: true } } as const,
  ]) {
    await (await Relevo.connect({ ...wayOut, ...patient })).close();
  }
  await expect(Relevo.connect({ bootstrap: byCall, sasl: scram })).rejects.toThrow(
    /SCRAM.*grpc_pass.*TCP.*PLAIN/,
  );
});
