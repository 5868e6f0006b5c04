/** Azurite, Microsoft's emulator of Blob Storage, with a fixed key, one container and no telemetry. */
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import {
  AZURE_API_VERSION,
  ContainerClient,
  StorageSharedKeyCredential,
} from '@relevo/runtime/stores/azure-library';
import { fromNpm, required } from '../../interop/install.ts';
import { freePorts } from '../ports.ts';
import { pause } from '../wait.ts';
import { startDaemon } from './daemon.ts';

const OUTAGE_MS = 1500;

export async function startAzurite(directory: string) {
  const command = required('azurite', {
    ...fromNpm('', 'azurite@3.38.0'),
    command: (folder) => [process.execPath, join(folder, 'node_modules/.bin/azurite-blob')],
  });
  const [port, ownPort] = await freePorts(2);
  const [account, key] = ['tester', btoa('hunter2hunter2')];
  const daemon = await startDaemon(
    [
      ...['env', `AZURITE_ACCOUNTS=${account}:${key}`, ...command],
      ...['--disableTelemetry', '--silent'],
      ...['--blobHost', '127.0.0.1', '--blobPort', String(ownPort)],
      ...['--location', mkdtempSync(join(directory, 'azurite-'))],
    ],
    'successfully listens',
  );
  const sockets = new Set<Socket>();
  let outages = 0;
  const link = createServer({ noDelay: true }, (socket) => {
    if (outages > 0) return void socket.destroy();
    sockets.add(socket);
    const server = connect({ host: '127.0.0.1', port: ownPort, noDelay: true });
    pipeline(socket, server, socket, () => sockets.delete(socket));
  });
  await once(link.listen(port, '127.0.0.1').unref(), 'listening');
  const endpoint = `http://127.0.0.1:${port}/${account}`;
  const client = new ContainerClient(
    `${endpoint}/archive`,
    new StorageSharedKeyCredential(account, key),
    { version: AZURE_API_VERSION },
  );
  await client.create();
  return {
    account,
    key,
    endpoint,
    client,
    environment: {
      AZURE_STORAGE_CONNECTION_STRING: `AccountName=${account};AccountKey=${key};BlobEndpoint=${endpoint}`,
    },
    kill: () => (link.close(), daemon.kill()),
    /** Breaks all connections for a while. A real crash would lose the last seconds of Azurite's writes. */
    cutOff: async (): Promise<void> => {
      outages++;
      for (const socket of sockets) socket.destroy();
      await pause(OUTAGE_MS);
      outages--;
    },
  };
}
