/** A MongoDB replica set of one member, from conda-forge. It asks for a login, and takes TLS as well as plain TCP. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { driver } from '@relevo/connect/drivers';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { installed } from '../../interop/install.ts';
import { ROOT } from '../paths.ts';
import { freePorts } from '../ports.ts';
import { BROKER, secureFiles } from '../secure-files.ts';
import { until } from '../wait.ts';
import { startDaemon } from './daemon.ts';

export const mongodb = driver('mongodb', { name: 'test', directory: ROOT, logger: console });

export const MONGOD = installed('mongodb', {
  needs: 'micromamba',
  version: 'mongodb=8',
  install: (folder) =>
    execFileSync(
      'micromamba',
      ['create', '-qy', '-p', join(folder, 'env'), '-c', 'conda-forge', 'mongodb=8'],
      { timeout: 600_000 },
    ),
  command: (folder) => [join(folder, 'env/bin/mongod')],
});

export async function startMongodb(directory: string, ...options: string[]) {
  if ('missing' in MONGOD) throw new Error(`MongoDB is missing: ${MONGOD.missing}`);
  const [port] = await freePorts(1);
  const { authority, write, tls } = await secureFiles();
  const { cert, key } = await createCertificate(BROKER, authority);
  const daemon = await startDaemon(
    [
      ...MONGOD.command,
      ...`--bind_ip 127.0.0.1 --port ${port} --nounixsocket --replSet rs --wiredTigerCacheSizeGB 0.25`.split(
        ' ',
      ),
      ...[
        '--dbpath',
        mkdtempSync(join(directory, 'mongodb-')),
        '--keyFile',
        write('members', 'members'),
      ],
      ...[
        '--tlsMode=allowTLS',
        '--tlsAllowConnectionsWithoutCertificates',
        '--tlsCAFile',
        write('ca.pem', tls.ca),
      ],
      ...['--tlsCertificateKeyFile', write('server.pem', `${cert}\n${key}`), ...options],
    ],
    'Waiting for connections',
  );
  const host = `127.0.0.1:${port}`;
  const first = new mongodb.MongoClient(`mongodb://${host}/?directConnection=true`);
  const admin = first.db('admin');
  await admin.command({ replSetInitiate: { _id: 'rs', members: [{ _id: 0, host }] } });
  await until('a primary', async () => (await admin.command({ hello: 1 })).isWritablePrimary);
  await admin.command({ createUser: 'root', pwd: 'hunter2', roles: ['root'] });
  await first.close();
  const url = `mongodb://root:hunter2@${host}`;
  const client = new mongodb.MongoClient(url, { serverSelectionTimeoutMS: 120_000 });
  return { ...daemon, port, url, tls, client, close: () => client.close().then(daemon.kill) };
}
