/** One port with the real servers of three protocols. */
import { connect } from 'node:net';
import type { Socket as NetSocket } from 'node:net';
import { createRpcRoute } from '@relevo/base/ports';
import type { Method, Socket } from '@relevo/base/ports';
import { startHealthAndMetricsServer } from '@relevo/runtime/http-server';
import { createIoPorts } from '@relevo/runtime/ports';
import { detectConnectionProtocol } from '@relevo/runtime/shared-port';
import { afterEach, expect, test } from 'vitest';

const closers: (() => unknown)[] = [];
afterEach(async () => {
  for (const close of closers.splice(0).toReversed()) await close();
});

const text = {
  encode: (value: string) => Buffer.from(value),
  decode: (bytes: Uint8Array) => Buffer.from(bytes).toString(),
};
const echo: Method<string, string, 'unary'> = {
  path: '/test.Echo/Say',
  kind: 'unary',
  audience: 'client',
  request: text,
  response: text,
};

/** Kafka clients get back what they send, and the address that they have reached. */
async function served(): Promise<string> {
  const sharedAddress = '127.0.0.1:0';
  const ports = createIoPorts({ network: { sharedAddress }, logger: { level: 'silent' } });
  const say = createRpcRoute(echo, (request) => Promise.resolve(`heard ${request}`));
  const grpc = await ports.transport.listen(sharedAddress, [say]);
  const kafka = await ports.sockets.listen(sharedAddress, (socket: Socket) => ({
    onBytes: (bytes) => void socket.send([bytes, Buffer.from(` at ${socket.local}`)]),
    onEnd: () => undefined,
  }));
  const http = await startHealthAndMetricsServer({
    host: '127.0.0.1',
    port: 0,
    metrics: ports.metrics,
    shared: ports.listenPorts.at(sharedAddress),
    unhealthy: () => undefined,
    unready: () => undefined,
  });
  closers.push(
    () => grpc.close(0),
    () => kafka.close(0),
    () => http.close(),
  );
  expect([grpc.address, http.address]).toEqual([kafka.address, kafka.address]);
  return kafka.address;
}

const dialled = (address: string): NetSocket => {
  const socket = connect(Number(address.split(':')[1]), '127.0.0.1');
  closers.push(() => socket.destroy());
  return socket;
};

const answerTo = (socket: NetSocket, ...pieces: readonly string[]): Promise<string> =>
  new Promise((resolve) => {
    socket.setNoDelay(true);
    socket.on('data', (bytes) => resolve(bytes.toString('latin1')));
    for (const piece of pieces) socket.write(Buffer.from(piece, 'latin1'));
  });

test('gRPC, HTTP and Kafka clients use the same port', async () => {
  const address = await served();
  const { transport } = createIoPorts({ logger: { level: 'silent' } });
  const channel = transport.dial(address);
  closers.push(() => channel.close());
  const said = 'x'.repeat(300_000);
  const calls = [said, 'b'].map((one) => channel.call(echo, one, { deadlineMs: 5000 }));
  expect(await Promise.all(calls)).toEqual([`heard ${said}`, 'heard b']);
  const health = await fetch(`http://${address}/healthz`);
  expect([health.status, await health.json()]).toEqual([200, { status: 'ok' }]);
  expect((await fetch(`http://${address}/metrics`)).status).toBe(200);
  expect((await fetch(`http://${address}/healthz`, { method: 'POST' })).status).toBe(404);
  const answer = await answerTo(dialled(address), '\0\0\0\x05hello');
  expect(answer).toBe(`\0\0\0\x05hello at ${address}`);
});

test('a load balancer tells the address that the client has reached', async () => {
  const address = await served();
  const header = 'PROXY TCP4 198.51.100.7 192.0.2.1 51234 9092\r\n';
  expect(await answerTo(dialled(address), header, '\0\0')).toBe('\0\0 at 192.0.2.1:9092');
});

test('the first bytes tell the protocol as soon as they can', () => {
  const of = (start: string): unknown => detectConnectionProtocol(Buffer.from(start, 'latin1'));
  expect(['', 'P', 'PR'].map(of)).toEqual([undefined, undefined, undefined]);
  expect(['PRI', 'PO', 'PU', 'PRO', 'G', 'H', 'D'].map(of)).toEqual([
    'gRPC',
    ...Array.from({ length: 6 }, () => 'HTTP'),
  ]);
  expect(['\0', '\x06'].map(of)).toEqual(['Kafka', 'Kafka']);
});

test('another protocol joins with a matcher for its first bytes', async () => {
  const sharedAddress = '127.0.0.1:0';
  const { sockets } = createIoPorts({ network: { sharedAddress }, logger: { level: 'silent' } });
  const saying = (name: string) => (socket: Socket) => ({
    onBytes: () => void socket.send([Buffer.from(name)]),
    onEnd: () => undefined,
  });
  const isAmqp = (bytes: Uint8Array): boolean | undefined =>
    bytes.length < 4 ? undefined : text.decode(bytes).startsWith('AMQP');
  const kafka = await sockets.listen(sharedAddress, saying('Kafka'));
  const amqp = await sockets.listen(sharedAddress, saying('AMQP'), isAmqp);
  closers.push(
    () => kafka.close(0),
    () => amqp.close(0),
  );
  expect(detectConnectionProtocol(text.encode('AM'), [isAmqp])).toBeUndefined();
  expect(await answerTo(dialled(amqp.address), 'AM', 'QP')).toBe('AMQP');
  expect(await answerTo(dialled(amqp.address), '\0\0\0\x05hello')).toBe('Kafka');
  await expect(sockets.listen(sharedAddress, saying('other'))).rejects.toThrow(/own matcher/);
});
