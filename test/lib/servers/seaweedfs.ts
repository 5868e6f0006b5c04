/** SeaweedFS from conda-forge. It creates a bucket at the first write. */
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { fromConda, installed } from '../../interop/install.ts';
import { freePorts } from '../ports.ts';
import { startDaemon } from './daemon.ts';
import { s3Environment } from './s3-environment.ts';

export const SEAWEEDFS = installed('seaweedfs', fromConda('seaweedfs', 'bin/weed'));

export async function startSeaweedfs(directory: string) {
  if ('missing' in SEAWEEDFS) throw new Error(`SeaweedFS is missing: ${SEAWEEDFS.missing}`);
  const ports = await freePorts(8);
  const environment = s3Environment(`http://127.0.0.1:${ports[0]}`);
  const daemon = await startDaemon(
    [
      ...['env', ...Object.entries(environment).map((entry) => entry.join('='))],
      ...[...SEAWEEDFS.command, 'server', `-dir=${mkdtempSync(join(directory, 'seaweedfs-'))}`],
      ...['-ip=127.0.0.1', '-ip.bind=127.0.0.1', '-master.telemetry=false', '-volume.max=32'],
      ...['-master.volumeSizeLimitMB=64', '-s3', '-s3.port.iceberg=0'],
      ...['s3', 'master', 'volume', 'filer'].flatMap((part, at) => [
        `-${part}.port=${ports[at]}`,
        `-${part}.port.grpc=${ports[at + 4]}`,
      ]),
    ],
    'Start Seaweed S3 API Server',
  );
  return { ...daemon, environment };
}
