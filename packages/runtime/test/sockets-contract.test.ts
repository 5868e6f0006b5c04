import { once } from 'node:events';
import { connect } from 'node:net';
import { setImmediate } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { NodeTimers } from '@relevo/runtime/clock';
import { NodeSockets } from '@relevo/runtime/sockets';
import { expect, test } from 'vitest';
import { socketsContract } from '../../base/test/sockets-contract.ts';
import type { SocketsWorld } from '../../base/test/sockets-contract.ts';
import { unusedAddress } from './transport-peer.ts';

/** Listens for one connection, and never accepts it. */
const SILENT = `
  const { createServer } = require('node:net');
  const { parentPort } = require('node:worker_threads');
  const server = createServer();
  server.listen({ port: 0, host: '127.0.0.1', backlog: 1 }, () => {
    parentPort.postMessage(server.address().port);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  });
`;
/** Linux lets one more than the backlog wait. */
const WAITING = 2;

async function makeWorld(): Promise<SocketsWorld> {
  const opened: (() => unknown)[] = [];
  return {
    server: new NodeSockets(),
    client: new NodeSockets(),
    timers: new NodeTimers(),
    listenAddress: '127.0.0.1:0',
    unusedAddress: await unusedAddress(),
    silentAddress: async () => {
      const worker = new Worker(SILENT, { eval: true });
      opened.push(() => worker.terminate());
      const [port] = (await once(worker, 'message')) as [number];
      for (let i = 0; i < WAITING; i++) {
        const socket = connect({ port, host: '127.0.0.1' });
        socket.on('error', () => undefined);
        opened.push(() => socket.destroy());
        await once(socket, 'connect');
      }
      return `127.0.0.1:${port}`;
    },
    run: (scenario) => scenario(),
    dispose: async () => {
      await Promise.all(opened.map((close) => close()));
    },
  };
}

socketsContract('sockets of Node.js', makeWorld);

test('what has arrived during a pause is delivered, also if the peer resets the connection', async () => {
  const events: string[] = [];
  const listener = await new NodeSockets().listen('127.0.0.1:0', (socket) => {
    socket.pause();
    socket.send([Buffer.from('hello')]);
    return {
      onBytes: (bytes) => events.push(Buffer.from(bytes).toString()),
      onEnd: () => events.push('end'),
    };
  });
  const client = connect({ port: Number(listener.address.split(':')[1]), host: '127.0.0.1' });
  client.write('last words');
  await once(client, 'data');
  // Both sides run on this event loop, so the listener reads before the reset.
  for (let turn = 0; turn < 3; turn++) await setImmediate();
  client.resetAndDestroy();
  await listener.close(60_000);
  expect(events).toEqual(['last words', 'end']);
});
