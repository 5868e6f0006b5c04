/** Three servers of NATS with JetStream, built with Go. */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fromGoProxy, installed } from '../../interop/install.ts';
import { freePorts } from '../ports.ts';
import { startDaemon } from './daemon.ts';

/** `settingsOf`: added to the configuration of a server. The first is 0. `jetstream`: added to that section. */
export async function startNatsCluster(settingsOf?: (at: number) => object, jetstream = {}) {
  const nats = installed(
    'nats-server',
    fromGoProxy('github.com/nats-io/nats-server/v2', 'v2.15.4', []),
  );
  if ('missing' in nats) throw new Error(`NATS is missing: ${nats.missing}`);
  const [ports, routes] = [await freePorts(3), await freePorts(3)];
  const daemons = ports.map((port, at) => {
    const home = mkdtempSync(join(tmpdir(), 'nats-'));
    const file = join(home, 'nats.conf');
    const settings = {
      server_name: `n${at}`,
      listen: `127.0.0.1:${port}`,
      jetstream: { store_dir: home, ...jetstream },
      cluster: {
        name: 'bench',
        listen: `127.0.0.1:${routes[at]}`,
        routes: routes.map((route) => `nats://127.0.0.1:${route}`),
      },
      ...settingsOf?.(at),
    };
    writeFileSync(file, JSON.stringify(settings, null, 2));
    return startDaemon([...nats.command, '-c', file], 'metadata leader');
  });
  return { ports, daemons: await Promise.all(daemons) };
}
