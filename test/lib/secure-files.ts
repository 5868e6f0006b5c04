/** What secure brokers need, in a temporary folder: a CA, their certificate, and the admin's password. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { atExit } from './at-exit.ts';

export const ADMIN = { username: 'admin', password: 'the password of the admin' };
export const BROKER = { subject: 'CN=broker', hosts: ['127.0.0.1', 'localhost'] };

export async function secureFiles() {
  const directory = mkdtempSync(join(tmpdir(), 'relevo-secure-'));
  atExit(() => rmSync(directory, { recursive: true, force: true }));
  /** Returns the path. */
  const write = (name: string, content: string | Uint8Array) => {
    writeFileSync(join(directory, name), content, { mode: 0o600 });
    return join(directory, name);
  };
  const authority = await createCertificate({ subject: 'CN=Test CA' });
  const { cert, key } = await createCertificate(BROKER, authority);
  const tls = { ca: authority.cert };
  return {
    authority,
    write,
    /** For `TestCluster`: SASL_SSL for gRPC and Kafka, and plain HTTP. */
    settings: {
      'listener.security.protocol.map': 'default:SASL_SSL',
      'ssl.certificate.location': write('broker.pem', cert),
      'ssl.key.location': write('broker.key', key),
      'ssl.ca.location': write('ca.pem', authority.cert),
      'sasl.admin.password.file': write('admin-password', `${ADMIN.password}\n`),
    },
    tls,
    /** For `Relevo.connect`. */
    admin: { tls, sasl: ADMIN, logLevel: 'silent' as const },
  };
}
