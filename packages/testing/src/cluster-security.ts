/** Creates the certificates and secrets of a secure test cluster. They are new at each start, so they never expire. */
import { randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import type { BrokerSettings } from './options.ts';
import type { TestCluster } from './test-cluster.ts';

export type TestClusterCredentials = Pick<TestCluster, 'credentials' | 'caFile'>;

export const NO_TEST_CLUSTER_CREDENTIALS: TestClusterCredentials = {
  credentials: {},
  caFile: undefined,
};

const FOLDER = 'secure';
const FILES = {
  'ssl.ca.location': 'ca.pem',
  'ssl.certificate.location': 'broker.pem',
  'ssl.key.location': 'broker.key',
  'sasl.admin.password.file': 'admin-password',
  'cluster.secret.file': 'cluster-secret',
} as const;

/** The broker settings for TLS and authentication, with their files under the cluster's directory `path`. */
export const testClusterSecuritySettings = (path: string): BrokerSettings => ({
  'listener.security.protocol.map': 'default:SASL_SSL,http:SASL_SSL',
  ...Object.fromEntries(
    Object.entries(FILES).map(([key, name]) => [key, join(path, FOLDER, name)]),
  ),
});

/** Writes the files that `testClusterSecuritySettings` names. */
export async function writeTestSecurityFiles(path: string): Promise<TestClusterCredentials> {
  const authority = await createCertificate({ subject: 'CN=Relevo test CA' });
  const hosts = ['127.0.0.1', 'localhost'];
  const broker = await createCertificate({ subject: 'CN=broker', hosts }, authority);
  const password = newSecret();
  const write = (key: keyof typeof FILES, content: string): string => {
    const file = join(path, FOLDER, FILES[key]);
    writeFileSync(file, content, { mode: 0o600 });
    return file;
  };
  mkdirSync(join(path, FOLDER), { recursive: true });
  write('ssl.certificate.location', broker.cert);
  write('ssl.key.location', broker.key);
  write('sasl.admin.password.file', password);
  write('cluster.secret.file', newSecret());
  return {
    caFile: write('ssl.ca.location', authority.cert),
    credentials: {
      ssl: { ca: authority.cert },
      sasl: { mechanism: 'scram-sha-256', username: 'admin', password },
    },
  };
}

const newSecret = (): string => randomBytes(32).toString('base64url');
