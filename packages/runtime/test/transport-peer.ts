/** A server in its own process, for tests that kill it. Argument: the address to listen on. */
import { createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { createRpcRoute, SILENT_LOGGER } from '@relevo/base/ports';
import type { RpcMessageCodec, Method } from '@relevo/base/ports';
import { GrpcTransport } from '@relevo/runtime/grpc-transport';

export const textCodec: RpcMessageCodec<string> = {
  encode: (text) => Buffer.from(text),
  decode: (bytes) => Buffer.from(bytes).toString(),
};
export const echoStream: Method<string, string, 'bidi'> = {
  path: '/test.Test/Stream',
  kind: 'bidi',
  audience: 'client',
  request: textCodec,
  response: textCodec,
};
export const echo: Method<string, string, 'unary'> = {
  path: '/test.Test/Echo',
  kind: 'unary',
  audience: 'client',
  request: textCodec,
  response: textCodec,
};

const [address] = process.argv.slice(2);
if (address !== undefined && process.send !== undefined) {
  const transport = new GrpcTransport({ logger: SILENT_LOGGER });
  const listener = await transport.listen(address, [
    createRpcRoute(echoStream, (stream) => ({
      onMessage: (text) => void stream.send(text),
      onEnd: () => stream.end(),
    })),
    createRpcRoute(echo, (text) => Promise.resolve(text)),
  ]);
  process.send(listener.address);
}

/** An address on which nobody listens. */
export async function unusedAddress(): Promise<string> {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as AddressInfo;
  await new Promise((resolve) => server.close(resolve));
  return `127.0.0.1:${port}`;
}
