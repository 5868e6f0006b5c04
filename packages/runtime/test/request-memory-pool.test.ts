import { once } from 'node:events';
import { connect, createServer } from 'node:http2';
import type { ClientHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { LargeMessageProgressDetector } from '@relevo/base/arrival-watch';
import { BATCH_BYTES_MAX } from '@relevo/base/limits';
import { createRpcRoute, SILENT_LOGGER } from '@relevo/base/ports';
import type { RpcMessageCodec, Method } from '@relevo/base/ports';
import { GrpcTransport } from '@relevo/runtime/grpc-transport';
import { expect, onTestFinished, test, vi } from 'vitest';

const RAW: RpcMessageCodec<Uint8Array> = { encode: (bytes) => bytes, decode: (bytes) => bytes };
const METHOD: Method<Uint8Array, Uint8Array, 'bidi'> = {
  path: '/test.Large/Stream',
  kind: 'bidi',
  audience: 'client',
  request: RAW,
  response: RAW,
};
const IGNORE = { onMessage: () => undefined, onEnd: () => undefined };
const GRPC = { 'content-type': 'application/grpc' };
const LONG_WAIT = { timeout: 60_000 };
const transport = new GrpcTransport({ logger: SILENT_LOGGER });

/** The header of a message of this size, and its first byte. */
function beginning(bytes: number): Buffer {
  const start = Buffer.alloc(6);
  start.writeUInt32BE(bytes, 1);
  return start;
}

test('large messages arrive in turns, small ones at once, and a caller that stalls loses its turn', async () => {
  const events: (number | 'ended')[] = [];
  const listener = await transport.listen('127.0.0.1:0', [
    createRpcRoute(METHOD, () => ({
      onMessage: ({ length }) => void events.push(length),
      onEnd: () => void events.push('ended'),
    })),
  ]);
  const session = connect(`http://${listener.address}`);
  const channel = transport.dial(listener.address);
  onTestFinished(() => {
    session.destroy();
    channel.close();
    return listener.close(0);
  });
  const begin = async (start: Buffer): Promise<ClientHttp2Stream> => {
    const call = session.request({ ':method': 'POST', ':path': METHOD.path, ...GRPC });
    call.on('error', () => undefined).resume();
    await once(call, 'response');
    await new Promise((written) => call.write(start, written));
    return call;
  };
  const stalled = await begin(beginning(BATCH_BYTES_MAX));
  const trailers = once(stalled, 'trailers');
  await begin(beginning(BATCH_BYTES_MAX));
  // On the same connection, so it arrives after the two.
  await begin(beginning(1));
  await vi.waitFor(() => expect(events).toEqual([1]), LONG_WAIT);

  channel.open(METHOD, IGNORE).send(new Uint8Array(BATCH_BYTES_MAX));
  channel.open(METHOD, IGNORE).send(new Uint8Array(2));
  await vi.waitFor(() => expect(events).toContain(BATCH_BYTES_MAX), LONG_WAIT);
  expect(events).toEqual([1, 2, 'ended', BATCH_BYTES_MAX]);
  expect(decodeURI((await trailers)[0]['grpc-message'])).toContain('takes too long');
});

test('a client sees whether a message is still arriving', async () => {
  const server = createServer();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const channel = transport.dial(`127.0.0.1:${(server.address() as AddressInfo).port}`);
  onTestFinished(() => {
    channel.close();
    server.close();
  });
  const stream = channel.open(METHOD, IGNORE);
  const watch = new LargeMessageProgressDetector();
  const [call] = await once(server, 'stream');
  call.on('error', () => undefined).respond({ ':status': 200, ...GRPC });
  expect(watch.isReceiving(stream)).toBe(false);
  for (const piece of [beginning(100), Buffer.of(0)]) {
    call.write(piece);
    await vi.waitFor(() => expect(watch.isReceiving(stream)).toBe(true), LONG_WAIT);
    expect(watch.isReceiving(stream)).toBe(false);
  }
});
