/** Mosquitto from conda-forge. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { fromConda, installed } from '../../interop/install.ts';
import { freePorts } from '../ports.ts';
import { startDaemon } from './daemon.ts';

export const MOSQUITTO = installed('mosquitto', fromConda('mosquitto=2.0.20', 'sbin/mosquitto'));

/** `settings`: lines of its configuration. */
export async function startMosquitto(...settings: string[]) {
  if ('missing' in MOSQUITTO) throw new Error(`Mosquitto is missing: ${MOSQUITTO.missing}`);
  const ports = await freePorts(1);
  const home = mkdtempSync(join(tmpdir(), 'relevo-mosquitto-'));
  const file = join(home, 'mosquitto.conf');
  writeFileSync(
    file,
    `listener ${ports[0]} 127.0.0.1
user ${userInfo().username}
persistence_location ${home}
allow_anonymous true
connection_messages false
set_tcp_nodelay true
${settings.join('\n')}
`,
  );
  const daemon = await startDaemon([...MOSQUITTO.command, '-c', file], ' running');
  const destroy = () => daemon.kill().then(() => rmSync(home, { recursive: true }));
  return { ...daemon, ports, destroy };
}
