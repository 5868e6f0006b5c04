/** Calls a connector without a worker, so that a test decides when each call happens, and when it arrives. */
import { once } from 'node:events';
import { createServer as createHttpServer, type RequestListener } from 'node:http';
import { connect, createServer } from 'node:net';
import { encode } from '@relevo/connect/values';
import { expect, onTestFinished } from 'vitest';
import { freePorts } from '../../lib/ports.ts';
import { pause, until } from '../../lib/wait.ts';

export async function connectorOf(stage, document) {
  const { connector } = await stage.pipeline(document);
  onTestFinished(() => connector.close?.());
  return connector;
}

export const checkOf = async (stage, document) =>
  (await (await connectorOf(stage, document)).check(AbortSignal.timeout(60_000))).join('\n');

/** Its `write` takes pairs of key and value, as the records after its offset. */
export async function writerOf(stage, document) {
  const sink = await connectorOf(stage, document);
  const { signal } = new AbortController();
  const partition = { topic: document.topics, topicId: 'id', partition: 0, offset: 0 };
  const writer = await sink.open({ ...partition, checkpoint: '', signal });
  let { offset } = writer;
  const write = async (...pairs) => {
    const rows = pairs.map(([key, value]) =>
      sink.convert({ ...partition, key: encode(key), value: encode(value) }),
    );
    await writer.write(rows, offset + rows.length);
    offset += rows.length;
  };
  return { sink, offset, write };
}

/** A proxy to a local port. It holds a connection back from the request that contains `text`, until `release`. */
export async function holdingProxy(target: number, text: string) {
  const [port] = await freePorts(1);
  const held = [];
  let isReleased = false;
  const server = createServer((near) => {
    const far = connect(target, '127.0.0.1');
    far.on('error', () => near.destroy()).pipe(near);
    near.on('error', () => undefined).on('close', () => far.destroy());
    near.on('data', (chunk) => {
      if (!isReleased && chunk.includes(text)) {
        far.cork();
        held.push(far);
      }
      far.write(chunk);
    });
  }).listen(port, '127.0.0.1');
  onTestFinished(() => void server.close());
  return {
    host: `127.0.0.1:${port}`,
    holds: () => until(`a request with "${text}"`, () => held.length > 0),
    release() {
      isReleased = true;
      for (const far of held) far.uncork();
    },
  };
}

/** An address that moves, as a name or a load balancer does in a failover. Open connections stay where they are. */
export async function movingAddress(target: number) {
  const [port] = await freePorts(1);
  const sockets = [];
  const server = createServer((near) => {
    const far = connect(target, '127.0.0.1');
    sockets.push(near, far);
    near.on('error', () => undefined).on('close', () => far.destroy());
    far.on('error', () => undefined).on('close', () => near.destroy());
    near.pipe(far).pipe(near);
  }).listen(port, '127.0.0.1');
  onTestFinished(() => void server.close());
  return {
    host: `127.0.0.1:${port}`,
    moveTo: (next: number) => void (target = next),
    /** Lets the open connections fall silent, as when a machine loses power. */
    silence: () => sockets.splice(0).forEach((socket) => socket.unpipe()),
  };
}

/** An HTTP server that never closes a connection. Returns its port. */
export async function serve(listener: RequestListener): Promise<number> {
  const server = createHttpServer({ keepAliveTimeout: 600_000 }, listener).listen(0, '127.0.0.1');
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return server.address().port;
}

/** Expects a sink to fail with `error` until `move` is called, and to open a partition within a few tries afterwards. */
export async function expectToFollow(stage, sink, error: RegExp, move: () => unknown) {
  const connector = await connectorOf(stage, { name: 'follows', topics: 'follows', sink });
  const { signal } = new AbortController();
  const partition = { topic: 'follows', topicId: 'id', partition: 0, offset: 0, checkpoint: '' };
  const open = async () => (await connector.open({ ...partition, signal })).close?.();
  await expect(open()).rejects.toThrow(error);
  await move();
  // Like a worker, wait before each try. A connection takes a moment to become idle.
  const retry = () => pause(200).then(open);
  await retry().catch(retry).catch(retry);
}
