/** The limits for clients with real connections. */
import { RpcError, createRpcRoute, SILENT_LOGGER } from '@relevo/base/ports';
import type { RpcChannel, RpcStreamSender, Method, StreamEvents } from '@relevo/base/ports';
import { ConnectionLimiter } from '@relevo/runtime/client-limits';
import { GrpcDialer } from '@relevo/runtime/grpc-dialer';
import { GrpcTransport } from '@relevo/runtime/grpc-transport';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { echo, echoStream } from './transport-peer.ts';

const internalStream: Method<string, string, 'bidi'> = {
  ...echoStream,
  path: '/test.Cluster/Stream',
  audience: 'cluster',
};
const refusals: string[] = [];
const limiter = new ConnectionLimiter({ connections: 4, calls: 12, callsPerConnection: 5 }, (why) =>
  refusals.push(why),
);
const transport = new GrpcTransport({ logger: SILENT_LOGGER, clients: limiter });
const channels: RpcChannel[] = [];
let address = '';
let close: () => Promise<void>;

beforeEach(async () => {
  const answer = (stream: RpcStreamSender<string>): StreamEvents<string> => ({
    onMessage: () => void stream.send('open'),
    onEnd: () => undefined,
  });
  const listener = await transport.listen('127.0.0.1:0', [
    createRpcRoute(echo, (text) => Promise.resolve(text)),
    createRpcRoute(echoStream, answer),
    createRpcRoute(internalStream, (stream, { onProved }) => {
      onProved?.();
      return answer(stream);
    }),
  ]);
  address = listener.address;
  close = () => listener.close(0);
});

afterEach(async () => {
  for (const channel of channels.splice(0)) channel.close();
  await close();
  refusals.length = 0;
});

function dial(): RpcChannel {
  const channel = transport.dial(address);
  channels.push(channel);
  return channel;
}

/** A stream that the server has accepted, or the error that it was rejected with. */
const open = (
  channel: RpcChannel,
  method: Method<string, string, 'bidi'> = echoStream,
): Promise<RpcStreamSender<string> | RpcError> =>
  new Promise((resolve) => {
    const stream = channel.open(method, {
      onMessage: () => resolve(stream),
      onEnd: (error) => resolve(error ?? new RpcError('OK', 'ended')),
    });
    stream.send('x');
  });

const EXHAUSTED = { status: 'RESOURCE_EXHAUSTED', code: 'THROTTLED' };

test('calls above the limit wait until a stream ends, and their caller is told', async () => {
  const told: unknown[] = [];
  const channel = new GrpcDialer({ onCallLimit: (...facts) => told.push(facts) }).dial(address);
  channels.push(channel);
  const [first] = await Promise.all(Array.from({ length: 5 }, () => open(channel)));
  await expect(channel.call(echo, 'x', { deadlineMs: 50 })).rejects.toMatchObject({
    status: 'DEADLINE_EXCEEDED',
  });
  const waiting = [channel.call(echo, 'late', { deadlineMs: 60_000 }), open(channel)];
  await vi.waitFor(() => expect(told).toEqual([[address, { limit: 5, waiting: 2 }]]), 10_000);
  expect(limiter.calls).toBe(5);

  if (first === undefined || first instanceof RpcError) throw new Error('it was opened');
  first.end();
  expect(await waiting[0]).toBe('late');
  expect(await waiting[1]).not.toBeInstanceOf(RpcError);
  expect(refusals).toEqual([]);
});

// A server on Node.js 24 still counts a cancelled stream while it reads the call that follows it.
test('a call that has waited for a cancelled stream runs, or fails so that it is retried', async () => {
  const channel = dial();
  const [first] = await Promise.all(Array.from({ length: 5 }, () => open(channel)));
  const call = (): Promise<string> => channel.call(echo, 'late', { deadlineMs: 60_000 });
  const waiting = call().catch((error: RpcError) =>
    error.status === 'UNAVAILABLE' ? call() : Promise.reject(error),
  );
  await expect(channel.call(echo, 'x', { deadlineMs: 50 })).rejects.toMatchObject({
    status: 'DEADLINE_EXCEEDED',
  });

  if (first === undefined || first instanceof RpcError) throw new Error('it was opened');
  first.cancel(new RpcError('CANCELLED', 'enough'));
  expect(await waiting).toBe('late');
  expect(refusals).toEqual([]);
});

test('beside calls between nodes, which must not wait, those above the limit are rejected', async () => {
  const channel = dial();
  await open(channel, internalStream);
  const opened = await Promise.all(Array.from({ length: 5 }, () => open(channel)));
  expect(opened.filter((one) => one instanceof RpcError)).toEqual([]);
  const refused = await open(channel);
  const message = expect.stringContaining('this connection has 5 open calls') as unknown;
  expect(refused).toMatchObject({ ...EXHAUSTED, message });
  // Other kinds of calls count too. The connection itself still works.
  await expect(channel.call(echo, 'x', { deadlineMs: 60_000 })).rejects.toMatchObject(EXHAUSTED);
  expect(await open(channel, internalStream)).not.toBeInstanceOf(RpcError);
  expect(await dial().call(echo, 'other', { deadlineMs: 60_000 })).toBe('other');

  const [first] = opened;
  if (first === undefined || first instanceof RpcError) throw new Error('it was opened');
  first.cancel(new RpcError('CANCELLED', 'enough'));
  await vi.waitFor(() => expect(limiter.calls).toBe(4), 10_000);
  expect(await open(channel)).not.toBeInstanceOf(RpcError);
  expect(refusals).toHaveLength(2);
});

test('there is a limit for all connections together, and broken ones free their calls', async () => {
  const opened: (RpcStreamSender<string> | RpcError)[] = [];
  for (const channel of [dial(), dial(), dial()]) {
    for (let i = 0; i < 5; i++) opened.push(await open(channel));
  }
  const errors = opened.filter((one) => one instanceof RpcError);
  expect(errors).toHaveLength(3);
  for (const error of errors) expect(error).toMatchObject(EXHAUSTED);
  for (const channel of channels.splice(0)) channel.close();
  await vi.waitFor(() => expect([limiter.calls, limiter.connections]).toEqual([0, 0]), 10_000);
  expect(await open(dial())).not.toBeInstanceOf(RpcError);
});

test('with too many connections an idle one is closed, not one with calls', async () => {
  const busy = dial();
  const stream = await open(busy);
  for (let i = 0; i < 8; i++) {
    expect(await dial().call(echo, `caller ${i}`, { deadlineMs: 60_000 })).toBe(`caller ${i}`);
  }
  await vi.waitFor(() => expect(limiter.connections).toBe(4), 10_000);
  expect(stream).not.toBeInstanceOf(RpcError);
  expect(limiter.calls).toBe(1);
  // Clients whose connections were closed connect again.
  for (const channel of channels) {
    expect(await channel.call(echo, 'again', { deadlineMs: 60_000 })).toBe('again');
  }
});

test('a node of the cluster is let in while clients hold all connections, and no further client is', async () => {
  for (let i = 0; i < 4; i++) expect(await open(dial())).not.toBeInstanceOf(RpcError);
  const node = dial();
  expect(await open(node, internalStream)).not.toBeInstanceOf(RpcError);
  // It also calls services for clients, on behalf of its own clients.
  expect(await node.call(echo, 'forwarded', { deadlineMs: 60_000 })).toBe('forwarded');
  const refused = dial().call(echo, 'x', { deadlineMs: 60_000 });
  await expect(refused).rejects.toMatchObject(EXHAUSTED);
});
