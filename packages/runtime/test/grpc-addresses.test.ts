/** Peers that return at other addresses. The sockets are real, and the test answers the name lookups. */
import dns from 'node:dns';
import { once } from 'node:events';
import { connect, createServer, isIP } from 'node:net';
import { pipeline } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { createServer as createTlsServer } from 'node:tls';
import { Worker } from 'node:worker_threads';
import { RpcError, createRpcRoute, SILENT_LOGGER } from '@relevo/base/ports';
import { createCertificate } from '@relevo/runtime/certificate-authority';
import { GrpcDialer } from '@relevo/runtime/grpc-dialer';
import { GrpcTransport } from '@relevo/runtime/grpc-transport';
import { tlsConnect } from '@relevo/runtime/tls-connect';
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { echo, echoStream, unusedAddress } from './transport-peer.ts';

const [OLD, NEW, BEHIND] = ['127.0.0.2', '127.0.0.3', '127.0.0.4'];
const transport = new GrpcTransport({ logger: SILENT_LOGGER });
let port = 0;
let lookups = 0;
let records: () => string[] | Promise<string[]>;

beforeEach(async () => {
  port = Number((await unusedAddress()).split(':')[1]);
  lookups = 0;
  records = () => [OLD];
  const spy = vi.spyOn(dns.promises, 'lookup').mockImplementation(async () => {
    lookups++;
    const found = await records();
    if (found.length === 0) throw Object.assign(new Error('no such name'), { code: 'ENOTFOUND' });
    return found.map((address) => ({ address, family: isIP(address) }));
  });
  return () => spy.mockRestore();
});

/** Starts a server that answers calls with its IP address, and echoes streams. */
async function serve(ip: string, node?: string) {
  const routes = [
    createRpcRoute(echo, (text) => new Promise((resolve) => text === 'hang' || resolve(ip))),
    createRpcRoute(echoStream, (stream) => ({
      onMessage: (text) => void stream.send(text),
      onEnd: () => stream.end(),
    })),
  ].map((one) => ({ ...one, node }));
  const listener = await transport.listen(`${ip}:${port}`, routes);
  onTestFinished(() => listener.close(0));
  return listener;
}

const forward = (socket) => pipeline(socket, connect(port, BEHIND), socket, () => undefined);

async function listen(server, ip: string) {
  await once(server.listen(port, ip), 'listening');
  onTestFinished(() => void server.close());
}

/**
 * Starts a proxy from OLD to BEHIND, and returns a function that silences it. Its thread then stops
 * and its backlog is full, so that the kernel drops attempts to connect.
 */
async function mortalProxy() {
  const code = `
    const net = require('node:net');
    const { parentPort } = require('node:worker_threads');
    net.createServer((s) => require('node:stream').pipeline(s, net.connect(${port}, '${BEHIND}'), s, () => {}))
      .listen({ host: '${OLD}', port: ${port}, backlog: 1 }, () => parentPort.postMessage(0));
    parentPort.on('message', () => {
      parentPort.postMessage(0);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    });`;
  const worker = new Worker(code, { eval: true, execArgv: [] });
  onTestFinished(async () => {
    await worker.terminate();
  });
  await once(worker, 'message');
  return async () => {
    worker.postMessage(0);
    await once(worker, 'message');
    await expect
      .poll(() => transport.probe(`${OLD}:${port}`, 50), { timeout: 4000 })
      .toBe('silent');
  };
}

function dial(options = {}, name = 'broker.test') {
  const channel = new GrpcDialer(options).dial(`${name}:${port}`);
  onTestFinished(() => channel.close());
  const open = () => {
    const seen: string[] = [];
    const stream = channel.open(echoStream, {
      onMessage: (text) => seen.push(text),
      onEnd: (error) => seen.push(error?.status ?? 'OK'),
    });
    return { stream, seen };
  };
  return { channel, open, ask: (deadlineMs = 4000) => channel.call(echo, '', { deadlineMs }) };
}

const soon = (value) => expect.poll(value, { timeout: 4000 });

// Only Linux has all of 127.0.0.x, and drops connections beyond the backlog.
describe.runIf(process.platform === 'linux')('a peer with a host name', () => {
  test('is reached at its new address by the first call after a restart', async () => {
    const [old, { ask }] = [await serve(OLD), dial()];
    expect(await ask()).toBe(OLD);
    await old.close(0);
    const silence = await mortalProxy();
    await silence();
    await serve(NEW);
    records = () => [NEW];
    expect(await ask()).toBe(NEW);
  });

  test('gets the waiting calls when DNS was stale, then empty, and is right at last', async () => {
    const silence = await mortalProxy();
    await silence();
    await serve(NEW);
    records = () => [[OLD], [OLD], []][lookups - 1] ?? [NEW];
    const { ask, open } = dial();
    const [kept, cancelled] = [open(), open()];
    for (const text of 'abc') kept.stream.send(text);
    kept.stream.end();
    cancelled.stream.send('x');
    cancelled.stream.cancel(new RpcError('CANCELLED', 'enough'));
    await expect(ask(20)).rejects.toMatchObject({ status: 'DEADLINE_EXCEEDED' });
    expect(await ask()).toBe(NEW);
    await soon(() => kept.seen).toEqual(['a', 'b', 'c', 'OK']);
    expect(cancelled.seen).toEqual(['CANCELLED']);
  });

  test('is reached if it listens only some time after DNS has changed', async () => {
    await listen(createServer(), OLD);
    records = () => (lookups === 1 ? [OLD] : [NEW]);
    const answer = dial().ask().catch(String);
    await soon(() => lookups).toBeGreaterThan(2);
    await serve(NEW);
    expect(await answer).toBe(NEW);
  });

  test('is followed when its connection goes silent without a reset', async () => {
    const [silence] = await Promise.all([mortalProxy(), serve(BEHIND), serve(NEW)]);
    const { ask, open } = dial();
    const { seen } = open();
    expect(await ask()).toBe(BEHIND);
    await silence();
    records = () => [NEW];
    await expect(ask()).rejects.toThrow(`${OLD} is silent`);
    expect(await ask()).toBe(NEW);
    expect(seen).toEqual(['UNAVAILABLE']);
  });

  test('keeps a quiet connection that works, although DNS has changed', async () => {
    await Promise.all([serve(OLD), serve(NEW)]);
    const { channel, ask, open } = dial();
    const { seen } = open();
    await ask();
    records = () => [NEW];
    await expect(channel.call(echo, 'hang', { deadlineMs: 50 })).rejects.toThrow('no answer');
    await soon(() => lookups).toBeGreaterThan(2);
    expect([await ask(), seen]).toEqual([OLD, []]);
  });

  test('is not looked up again once it has confirmed its name', async () => {
    await Promise.all([serve(OLD, '2@a'), serve(NEW)]);
    const { channel, ask } = dial();
    channel.expectedNode = () => '2@a';
    await ask();
    records = () => [NEW];
    for (let round = 0; round < 12; round++) {
      expect(await ask()).toBe(OLD);
      await sleep(100);
    }
  });

  test.each([
    ['another node', '1@a'],
    ['a node of an older release', undefined],
  ])('is looked for again if stale DNS has led to %s', async (_, node) => {
    await Promise.all([serve(OLD, node), serve(NEW, '2@a')]);
    const { channel, ask, open } = dial();
    channel.expectedNode = () => '2@a';
    const { seen } = open();
    expect(await ask()).toBe(OLD);
    const checking = setInterval(() => void ask().catch(String), 20);
    onTestFinished(() => clearInterval(checking));
    // Nobody listens there, so it is this answer that is wrong.
    records = () => [BEHIND];
    await soon(() => lookups).toBeGreaterThan(3);
    expect(seen).toEqual([]);
    records = () => [NEW];
    await soon(() => seen).toEqual(['UNAVAILABLE']);
    expect(await ask()).toBe(NEW);
  });

  test.each(['fails', 'hangs'])('is reached at its last address while DNS %s', async (how) => {
    const [first, { ask, open }] = [await serve(OLD), dial()];
    const { seen } = open();
    await ask();
    await first.close(0);
    await soon(() => seen).toHaveLength(1);
    const hanging = new Promise<string[]>((resolve) => onTestFinished(() => resolve([])));
    const failure = Object.assign(new Error('no server'), { code: 'EAI_AGAIN' });
    records = () => (how === 'hangs' ? hanging : Promise.reject(failure));
    await expect(ask()).rejects.toThrow('ECONNREFUSED');
    await serve(OLD);
    expect(await ask()).toBe(OLD);
    expect(await dial().ask()).toBe(OLD);
  });

  test('is followed although its last address refuses sooner than DNS answers', async () => {
    await serve(NEW);
    const { ask } = dial();
    await expect(ask()).rejects.toThrow('ECONNREFUSED');
    let slow: Promise<string[]> | undefined;
    records = () => (slow = new Promise((resolve) => setTimeout(resolve, 400, [NEW])));
    await soon(() => ask().catch(String)).toBe(NEW);
    // The next test must not share a lookup that is still running.
    await slow;
  });

  test('is looked up with the other resolver of grpc-js, if its variable says so', async () => {
    await serve(NEW);
    vi.stubEnv('GRPC_NODE_USE_ALTERNATIVE_RESOLVER', 'true');
    vi.spyOn(dns.promises, 'resolve4').mockResolvedValue([NEW]);
    vi.spyOn(dns.promises, 'resolve6').mockRejectedValue(new Error('no data'));
    onTestFinished(() => void vi.unstubAllEnvs().restoreAllMocks());
    expect(await dial().ask()).toBe(NEW);
  });

  test('fails at once while its name is unknown or nobody listens', async () => {
    const { ask } = dial();
    records = () => [];
    await expect(ask()).rejects.toThrow(`cannot connect to broker.test:${port}: unknown host name`);
    records = () => [OLD, NEW];
    await Promise.all([ask(), ask()].map((call) => expect(call).rejects.toThrow('ECONNREFUSED')));
    await serve(NEW);
    expect(await ask()).toBe(NEW);
  });

  test('is reached over IPv6 if its other addresses hang or refuse', async () => {
    await Promise.all([listen(createServer(), OLD), serve(NEW)]);
    records = () => [OLD, `::ffff:${BEHIND}`, BEHIND, `::ffff:${NEW}`];
    expect(await dial().ask()).toBe(NEW);
    expect(await dial({}, `[::ffff:${NEW}]`).ask()).toBe(NEW);
  });

  test('is reached over a slow link, while DNS gives other addresses in turn', async () => {
    await serve(BEHIND);
    const slowly = vi.fn((socket) => void setTimeout(forward, 2000, socket));
    await listen(createServer(slowly), OLD);
    records = () => [lookups % 2 === 1 ? OLD : NEW];
    const { ask } = dial();
    await expect(ask(100)).rejects.toMatchObject({ status: 'DEADLINE_EXCEEDED' });
    expect(await ask()).toBe(BEHIND);
    expect(slowly).toHaveBeenCalledOnce();
  });

  test('needs a certificate for its name, and not for its address', async () => {
    const root = await createCertificate({ subject: 'CN=root' });
    const { cert, key } = await createCertificate(
      { subject: 'CN=n', hosts: ['broker.test', OLD] },
      root,
    );
    await serve(BEHIND);
    await listen(createTlsServer({ cert, key, ALPNProtocols: ['h2'] }, forward), OLD);
    const tls = tlsConnect({ ca: root.cert });
    expect(await dial({ tls }).ask()).toBe(BEHIND);
    await expect(dial({ tls }, 'other.test').ask()).rejects.toThrow('connect to a name that is in');
  });

  test('takes one thread for a lookup that hangs, and calls still end', async () => {
    records = () => new Promise((resolve) => onTestFinished(() => resolve([])));
    const [late, closed] = [dial({ connectMs: 600 }, 'new.test'), dial({}, 'new.test')];
    const { seen } = closed.open();
    await expect(late.ask()).rejects.toThrow('within 600 ms');
    closed.channel.close();
    await soon(() => seen).toEqual(['CANCELLED']);
    expect(lookups).toBe(1);
  });
});
