/** Kills and freezes real server processes, and checks how fast the client notices. */
import { fork } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { fileURLToPath } from 'node:url';
import { SILENT_LOGGER } from '@relevo/base/ports';
import type { RpcChannel, RpcError } from '@relevo/base/ports';
import { ClientTimers } from '@relevo/runtime/clock';
import { GrpcTransport } from '@relevo/runtime/grpc-transport';
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { echo, echoStream } from './transport-peer.ts';

const PEER = fileURLToPath(new URL('./transport-peer.ts', import.meta.url));
const transport = new GrpcTransport({ logger: SILENT_LOGGER });
const children: ChildProcess[] = [];
const channels: RpcChannel[] = [];

afterEach(() => {
  for (const channel of channels.splice(0)) channel.close();
  for (const child of children.splice(0)) child.kill('SIGKILL');
});

async function start(address: string): Promise<{ child: ChildProcess; address: string }> {
  const child = fork(PEER, [address], {
    execArgv: ['--import', 'tsx'],
  });
  children.push(child);
  const [taken] = (await once(child, 'message')) as [string];
  return { child, address: taken };
}

function dial(address: string): RpcChannel {
  const channel = transport.dial(address);
  channels.push(channel);
  return channel;
}

/** Opens a stream; `ended` resolves when it ends. */
async function openStream(channel: RpcChannel): Promise<{ ended: Promise<RpcError | undefined> }> {
  return new Promise((resolve, reject) => {
    const ended = new Promise<RpcError | undefined>((resolveEnd) => {
      const stream = channel.open(echoStream, {
        onMessage: () => resolve({ ended }),
        onEnd: (error) => {
          resolveEnd(error);
          reject(error ?? new Error('it ended'));
        },
      });
      stream.send('hello');
    });
  });
}

/** Much longer than the tests' own time limit. */
const NEVER_MS = 3_600_000;

test('SIGKILL of the server ends its streams', async () => {
  for (let i = 0; i < 3; i++) {
    const { child, address } = await start('127.0.0.1:0');
    const { ended } = await openStream(dial(address));
    child.kill('SIGKILL');
    expect(await ended).toMatchObject({ status: 'UNAVAILABLE' });
  }
});

test('a closed channel leaves no socket behind, although a frozen server reads nothing', async () => {
  const { child, address } = await start('127.0.0.1:0');
  const sockets: Socket[] = [];
  const note = (message: unknown): void =>
    void sockets.push((message as { socket: Socket }).socket);
  subscribe('net.client.socket', note);
  onTestFinished(() => void unsubscribe('net.client.socket', note));
  const channel = dial(address);
  await openStream(channel);
  const socket = sockets.find(({ remotePort }) => address.endsWith(`:${remotePort}`));
  child.kill('SIGSTOP');
  // More than the kernel buffers. A write that never completes would keep the process from exiting.
  const events = { onMessage: () => undefined, onEnd: () => undefined };
  for (let i = 0; i < 4; i++) channel.open(echoStream, events).send('x'.repeat(4 << 20));
  await vi.waitFor(
    () => expect(process.getActiveResourcesInfo()).toContain('SimpleWriteWrap'),
    20_000,
  );
  channel.close();
  await vi.waitFor(() => expect(socket?.destroyed).toBe(true), 20_000);
});

test('a dead address is refused each time, and reached by the first call after it is back', async () => {
  const first = await start('127.0.0.1:0');
  const channel = dial(first.address);
  const { ended } = await openStream(channel);
  first.child.kill('SIGKILL');
  await ended;
  // After so many failures the backoff of grpc-js would be a minute or more. Our calls connect at once.
  for (let i = 0; i < 30; i++) {
    const error: RpcError = await channel
      .call(echo, 'x', { deadlineMs: NEVER_MS })
      .then(expect.unreachable, (thrown) => thrown);
    expect(error.status).toBe('UNAVAILABLE');
    // While the kernel is still cleaning up the process, new connections may break at once.
    expect(error.message).toMatch(/ECONNREFUSED|ECONNRESET|broke while connecting/);
  }
  await start(first.address);
  expect(await channel.call(echo, 'back', { deadlineMs: NEVER_MS })).toBe('back');
});

test('after calls in a tight loop while the server was down, the next one reaches it', async () => {
  const first = await start('127.0.0.1:0');
  const channel = dial(first.address);
  await channel.call(echo, 'x', { deadlineMs: NEVER_MS });
  first.child.kill('SIGKILL');
  await once(first.child, 'exit');
  let listens = false;
  let refused = 0;
  const second = start(first.address).then(() => (listens = true));
  while (!listens) {
    const reached = await channel.call(echo, 'x', { deadlineMs: NEVER_MS }).then(
      () => true,
      () => false,
    );
    if (reached) break;
    refused++;
  }
  await second;
  expect(refused).toBeGreaterThan(0);
  expect(await channel.call(echo, 'back', { deadlineMs: NEVER_MS })).toBe('back');
});

test('if the server accepts connections but hangs, calls end at their deadline', async () => {
  const { child, address } = await start('127.0.0.1:0');
  child.kill('SIGSTOP');
  const channel = dial(address);
  await expect(channel.call(echo, 'x', { deadlineMs: 100 })).rejects.toMatchObject({
    status: 'DEADLINE_EXCEEDED',
  });
  expect(await transport.probe(address, 1000)).toBe('accepted');
  child.kill('SIGCONT');
  expect(await channel.call(echo, 'thawed', { deadlineMs: 5000 })).toBe('thawed');
});

const block = (ms: number): void =>
  void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

test('a caller that was blocked reads the answer before its timeouts fire', async () => {
  const { child, address } = await start('127.0.0.1:0');
  const channel = dial(address);
  await channel.call(echo, 'first', { deadlineMs: 60_000 });
  child.kill('SIGSTOP');
  const answer = channel.call(echo, 'in time', { deadlineMs: 1500 });
  const timeout = new Promise((resolve) => new ClientTimers().after(1500, () => resolve('late')));
  // The request leaves within these turns.
  for (let turn = 0; turn < 10; turn++) await new Promise(setImmediate);
  child.kill('SIGCONT');
  block(2000);
  expect(await Promise.race([answer, timeout])).toBe('in time');
});

test('a caller that was blocked gives a slow server the whole time of a ping', async () => {
  const { child, address } = await start('127.0.0.1:0');
  const { ended } = await openStream(dial(address));
  child.kill('SIGSTOP');
  block(2100);
  expect((await ended)?.message).toContain('no answer to a ping for 5000 ms');
});
