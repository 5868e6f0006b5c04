/** `http-receiver.mjs` in a process of its own. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePorts } from '../ports.ts';
import { startDaemon } from './daemon.ts';

export async function startReceiver(directory: string, tls?: { cert: string; key: string }) {
  const [port] = await freePorts(1);
  const path = join(directory, `requests-${port}`);
  const program = join(import.meta.dirname, 'http-receiver.mjs');
  return {
    ...(await startDaemon(
      [process.execPath, program, JSON.stringify({ port, path, tls })],
      'listening',
    )),
    url: `${tls ? 'https' : 'http'}://127.0.0.1:${port}`,
    requests: () =>
      readFileSync(path, 'utf8')
        .split('\n')
        .filter((line) => line.endsWith('};'))
        .map((line) => JSON.parse(line.slice(0, -1))),
  };
}
