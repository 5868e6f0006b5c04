import { execFile } from 'node:child_process';
import { once } from 'node:events';
import {
  connect as connectHttp2,
  constants as http2Constants,
  createServer as createHttp2Server,
} from 'node:http2';
import type { Settings } from 'node:http2';
import { createServer, connect as connectTcp } from 'node:net';
import type { AddressInfo } from 'node:net';
import { promisify } from 'node:util';
import { Client, credentials, status as grpcStatus } from '@grpc/grpc-js';
import { ApiError } from '@relevo/base/errors';
import { RpcError, createRpcRoute, SILENT_LOGGER } from '@relevo/base/ports';
import type {
  RpcChannel,
  RpcMessageCodec,
  Listener,
  RpcStreamSender,
  Method,
  RpcRoute,
  StreamEvents,
} from '@relevo/base/ports';
import { ErrorDetailCodec, errorDetail } from '@relevo/rpc/gen/common/errors';
import {
  GRPC_MESSAGE_BYTES_MAX,
  GRPC_STREAM_QUEUE_BYTES,
  HTTP2_WINDOW_BYTES,
} from '@relevo/runtime/grpc-options';
import { GrpcTransport } from '@relevo/runtime/grpc-transport';
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { holdLargeHeap } from './large-heap.ts';
import { echo, echoStream, textCodec } from './transport-peer.ts';

const LOCAL = '127.0.0.1:0';
const errors: string[] = [];
const logger = {
  ...SILENT_LOGGER,
  error: (event: string, fields?: object) => void errors.push(event + JSON.stringify(fields)),
};
const transport = new GrpcTransport({ logger });
const listeners: Listener[] = [];
const channels: RpcChannel[] = [];

afterEach(async () => {
  for (const channel of channels.splice(0)) channel.close();
  await Promise.all(listeners.splice(0).map((listener) => listener.close(0)));
  errors.length = 0;
});

async function serve(...routes: RpcRoute[]): Promise<RpcChannel> {
  const listener = await transport.listen(LOCAL, routes);
  listeners.push(listener);
  return dial(listener.address);
}

function dial(address: string): RpcChannel {
  const channel = transport.dial(address);
  channels.push(channel);
  return channel;
}

/** Records the events of a stream, with promises for expected ones. */
class Recorder<In> implements StreamEvents<In> {
  readonly messages: In[] = [];
  readonly ended: Promise<RpcError | undefined>;
  drains = 0;
  ends = 0;
  #end: (error: RpcError | undefined) => void = () => undefined;

  constructor() {
    this.ended = new Promise((resolve) => (this.#end = resolve));
  }

  onMessage(message: In): void {
    expect(this.ends).toBe(0);
    this.messages.push(message);
  }

  onDrain(): void {
    this.drains++;
  }

  onEnd(error: RpcError | undefined): void {
    this.ends++;
    this.#end(error);
  }

  async received(count: number): Promise<readonly In[]> {
    await vi.waitFor(() => expect(this.messages.length).toBeGreaterThanOrEqual(count), 20_000);
    return this.messages;
  }
}

const bytesCodec: RpcMessageCodec<Uint8Array> = {
  encode: (bytes) => bytes,
  decode: (bytes) => bytes,
};
const bytesStream: Method<Uint8Array, Uint8Array, 'bidi'> = {
  path: '/test.Test/Bytes',
  kind: 'bidi',
  audience: 'client',
  request: bytesCodec,
  response: bytesCodec,
};
const numbers: Method<string, string, 'serverStream'> = {
  path: '/test.Test/Numbers',
  kind: 'serverStream',
  audience: 'client',
  request: textCodec,
  response: textCodec,
};

const echoRoutes = [
  createRpcRoute(echo, (text) => Promise.resolve(text)),
  createRpcRoute(echoStream, (stream) => ({
    onMessage: (text) => void stream.send(text),
    onEnd: (error) => error ?? stream.end(),
  })),
];

/** A handler that blocks for `ms`. */
function compute(ms: number): void {
  for (const endMs = performance.now() + ms; performance.now() < endMs;);
}

describe('many messages at once', () => {
  const COUNT = 400;

  test('do not block the event loop when handlers are slow, and all arrive in order', async () => {
    const seen: string[] = [];
    let turns = 0;
    const turn = (): void => {
      turns++;
      if (seen.length < COUNT) setImmediate(turn);
    };
    const channel = await serve(
      createRpcRoute(echoStream, () => ({
        onMessage: (text) => {
          if (seen.length === 0) turn();
          compute(1);
          seen.push(text);
        },
        onEnd: () => undefined,
      })),
    );
    const stream = channel.open(echoStream, new Recorder<string>());
    const sent = Array.from({ length: COUNT }, (_, at) => `message ${at}`);
    for (const text of sent) stream.send(text);
    await vi.waitFor(() => expect(seen.length).toBe(COUNT), 20_000);
    expect(seen).toEqual(sent);
    // They arrive in a few packets. Without an allowance there would be hardly more turns than packets.
    expect(turns).toBeGreaterThan(20);
  });

  test('leave a busy process in a few turns of the event loop, not one in each', async () => {
    const seen: string[] = [];
    const channel = await serve(
      createRpcRoute(echoStream, () => ({
        onMessage: (text) => void seen.push(text),
        onEnd: () => undefined,
      })),
    );
    const stream = channel.open(echoStream, new Recorder<string>());
    stream.send('the first one opens the stream');
    await vi.waitFor(() => expect(seen.length).toBe(1), 20_000);
    for (let at = 0; at < COUNT; at++) stream.send(String(at));
    let turns = 0;
    for (; seen.length <= COUNT; turns++) await new Promise((resolve) => setImmediate(resolve));
    // At most 32 are passed to gRPC at a time, and that takes two or three turns.
    expect(turns).toBeLessThan(COUNT / 2);
  });

  test.each(['start', 'first message'])(
    'a burst of calls with a costly %s takes many turns, and loses no message',
    async (costly) => {
      const seen: string[] = [];
      let [inTurn, mostInTurn] = [0, 0];
      const work = (step: string): void => {
        if (step !== costly) return;
        if (inTurn === 0) setImmediate(() => (inTurn = 0));
        mostInTurn = Math.max(mostInTurn, ++inTurn);
        compute(4);
      };
      const onMessage = (text: string): void => {
        work('first message');
        seen.push(text);
      };
      const channel = await serve(
        createRpcRoute(echoStream, () => {
          work('start');
          return { onMessage, onEnd: () => undefined };
        }),
      );
      const texts = Array.from({ length: 60 }, (_, at) => String(at));
      for (const text of texts) channel.open(echoStream, new Recorder<string>()).send(text);
      await vi.waitFor(() => expect(seen.length).toBe(texts.length), 20_000);
      expect(new Set(seen)).toEqual(new Set(texts));
      expect(mostInTurn).toBeLessThan(15);
    },
  );

  test('the end comes after all messages', async () => {
    const channel = await serve(
      createRpcRoute(echoStream, (stream) => ({
        onMessage: (text) => void stream.send(text),
        onHalfClose: () => stream.end(),
        onEnd: () => undefined,
      })),
    );
    const recorder = new (class extends Recorder<string> {
      override onMessage(message: string): void {
        compute(0.5);
        super.onMessage(message);
      }
    })();
    const stream = channel.open(echoStream, recorder);
    for (let at = 0; at < COUNT; at++) stream.send(String(at));
    stream.end();
    expect(await recorder.ended).toBeUndefined();
    expect(recorder.messages.length).toBe(COUNT);
  });
});

describe('calls', () => {
  test('a unary call gets its answer', async () => {
    const channel = await serve(...echoRoutes);
    expect(await channel.call(echo, 'hello', { deadlineMs: 5000 })).toBe('hello');
    expect(await channel.call(echo, '', { deadlineMs: 5000 })).toBe('');
  });

  test('many parallel calls each get their own answer', async () => {
    const channel = await serve(...echoRoutes);
    const texts = Array.from({ length: 200 }, (_, i) => `call ${i}`);
    const calls = texts.map((text) => channel.call(echo, text, { deadlineMs: 10_000 }));
    expect(await Promise.all(calls)).toStrictEqual(texts);
  });

  test('an ApiError arrives with status, code and detail', async () => {
    const channel = await serve(
      createRpcRoute(echo, () =>
        Promise.reject(new ApiError('UNKNOWN_TOPIC_OR_PARTITION', 'no "ü"')),
      ),
    );
    const call = channel.call(echo, '', { deadlineMs: 5000 });
    const error: RpcError = await call.then(expect.unreachable, (thrown) => thrown);
    expect(error).toBeInstanceOf(RpcError);
    expect(error).toMatchObject({
      status: 'NOT_FOUND',
      code: 'UNKNOWN_TOPIC_OR_PARTITION',
      message: 'no "ü"',
    });
    expect(errors).toEqual([]);
  });

  test('an RpcError with its own detail arrives unchanged', async () => {
    const detail = ErrorDetailCodec.encode(
      errorDetail({ code: 41, currentLeader: { brokerId: 2, leaderEpoch: 7, address: 'b:1' } }),
    );
    const thrown = new RpcError('UNAVAILABLE', 'ask b', { code: 'NOT_CONTROLLER', detail });
    const channel = await serve(createRpcRoute(echo, () => Promise.reject(thrown)));
    const error: RpcError = await channel
      .call(echo, '', { deadlineMs: 5000 })
      .then(expect.unreachable, (caught) => caught);
    expect(error).toMatchObject({ status: 'UNAVAILABLE', code: 'NOT_CONTROLLER' });
    expect(ErrorDetailCodec.decode(error.detail ?? new Uint8Array()).currentLeader?.address).toBe(
      'b:1',
    );
  });

  test.each([
    ['throws', (): Promise<string> => failWith('a bug')],
    ['rejects', (): Promise<string> => Promise.reject(new Error('a bug'))],
  ])(
    'a handler that %s with any other error is a bug: INTERNAL and a log line',
    async (_, fail) => {
      const channel = await serve(createRpcRoute(echo, fail));
      await expect(channel.call(echo, '', { deadlineMs: 5000 })).rejects.toMatchObject({
        status: 'INTERNAL',
        message: 'a bug',
      });
      expect(errors).toHaveLength(1);
      expect(errors[0]).toContain('/test.Test/Echo');
    },
  );

  test('no answer in time: DEADLINE_EXCEEDED, and the outcome is unknown', async () => {
    const channel = await serve(createRpcRoute(echo, () => new Promise(() => undefined)));
    await expect(channel.call(echo, '', { deadlineMs: 50 })).rejects.toMatchObject({
      status: 'DEADLINE_EXCEEDED',
      message: expect.stringMatching(/no answer to .*Echo within 50 ms; the outcome is unknown/),
    });
  });

  test('an unknown method is UNIMPLEMENTED', async () => {
    const channel = await serve();
    await expect(channel.call(echo, '', { deadlineMs: 5000 })).rejects.toMatchObject({
      status: 'UNIMPLEMENTED',
    });
  });

  test('a malformed request is rejected, a malformed answer is reported', async () => {
    const broken: RpcMessageCodec<string> = {
      encode: (text) => textCodec.encode(text),
      decode: () => failWith('not a string'),
    };
    const channel = await serve(
      createRpcRoute({ ...echo, request: broken }, () => Promise.resolve('')),
      ...echoRoutes.slice(1),
    );
    await expect(channel.call(echo, '', { deadlineMs: 5000 })).rejects.toMatchObject({
      status: 'INVALID_ARGUMENT',
      code: 'INVALID_REQUEST',
    });
    const events = new Recorder<string>();
    channel.open({ ...echoStream, response: broken }, events).send('x');
    expect(await events.ended).toMatchObject({ status: 'INTERNAL' });
  });

  test('requests and answers above the size limit are rejected', async () => {
    const channel = await serve(
      createRpcRoute(echo, () => Promise.resolve('x'.repeat(GRPC_MESSAGE_BYTES_MAX + 1))),
    );
    for (const text of ['', 'x'.repeat(GRPC_MESSAGE_BYTES_MAX + 1)]) {
      await expect(channel.call(echo, text, { deadlineMs: 5000 })).rejects.toMatchObject({
        status: 'RESOURCE_EXHAUSTED',
        message: expect.stringContaining(`the limit is ${GRPC_MESSAGE_BYTES_MAX}`),
      });
    }
  });

  test("the handler gets the caller's address and the host name it used", async () => {
    const channel = await serve(
      createRpcRoute(echo, (_, peer) => Promise.resolve(`${peer.address} ${peer.authority}`)),
    );
    const answer = await channel.call(echo, '', { deadlineMs: 5000 });
    expect(answer).toMatch(new RegExp(`^127\\.0\\.0\\.1:\\d+ ${channel.address}$`));
  });
});

function failWith(message: string): never {
  throw new Error(message);
}

describe('streams', () => {
  test('messages arrive in order, and both sides end normally', async () => {
    const channel = await serve(...echoRoutes);
    const events = new Recorder<string>();
    const stream = channel.open(echoStream, events);
    const texts = Array.from({ length: 500 }, (_, i) => `message ${i}`);
    for (const text of texts) expect(stream.send(text)).toBe(true);
    stream.end();
    expect(stream.send('too late')).toBe(false);
    expect(await events.ended).toBeUndefined();
    expect(events.messages).toStrictEqual(texts);
    expect(stream.queuedBytes()).toBe(0);
  });

  test('large messages on one connection arrive whole, and their reads are freed at once', async () => {
    holdLargeHeap();
    const freed = vi.spyOn(ArrayBuffer.prototype, 'transfer');
    onTestFinished(() => freed.mockRestore());
    const channel = await serve(...echoRoutes);
    const echoes = ['a', 'b'].map(async (name) => {
      const events = new Recorder<string>();
      const stream = channel.open(echoStream, events);
      const texts = [10, 2_000_000, 10, 300_000].map((size) => name.repeat(size));
      for (const text of texts) stream.send(text);
      stream.end();
      await events.ended;
      expect(events.messages.join() === texts.join()).toBe(true);
    });
    await Promise.all(echoes);
    expect(freed.mock.calls.length).toBeGreaterThan(10);
  });

  test('open, cancel and resume never call a handler synchronously', async () => {
    const channel = await serve(...echoRoutes);
    const events = new Recorder<string>();
    const stream = channel.open(echoStream, events);
    stream.send('a');
    stream.pause();
    stream.resume();
    stream.cancel(new RpcError('CANCELLED', 'enough'));
    expect(events.ends + events.messages.length).toBe(0);
    expect(await events.ended).toMatchObject({ status: 'CANCELLED', message: 'enough' });
    const later = new Recorder<string>();
    channel.close();
    channel.open(echoStream, later);
    expect(later.ends).toBe(0);
    expect(await later.ended).toMatchObject({ status: 'CANCELLED' });
  });

  test('the server can continue to send after the client has ended', async () => {
    const channel = await serve(
      createRpcRoute(echoStream, (stream) => ({
        onMessage: () => undefined,
        onEnd: () => {
          for (const text of ['a', 'b', 'c']) stream.send(text);
          stream.end();
        },
      })),
    );
    const events = new Recorder<string>();
    channel.open(echoStream, events).end();
    expect(await events.ended).toBeUndefined();
    expect(events.messages).toStrictEqual(['a', 'b', 'c']);
  });

  test('a cancel on one side reaches the other', async () => {
    const atServer = new Recorder<string>();
    const channel = await serve(
      createRpcRoute(echoStream, (stream) => ({
        onMessage: (text) => {
          if (text === 'refuse me') stream.cancel(new RpcError('ABORTED', 'as you say'));
          else stream.send(text);
        },
        onEnd: (error) => atServer.onEnd(error),
      })),
    );
    const first = new Recorder<string>();
    channel.open(echoStream, first).send('refuse me');
    expect(await first.ended).toMatchObject({ status: 'ABORTED' });
    expect(await atServer.ended).toMatchObject({ status: 'ABORTED' });
    const second = new Recorder<string>();
    const stream = channel.open(echoStream, second);
    stream.send('a');
    await second.received(1);
    stream.cancel(new RpcError('CANCELLED', 'enough'));
    await vi.waitFor(() => expect(atServer.ends).toBe(2), 20_000);
  });

  test('streams cancelled while messages arrive end exactly once at the server', async () => {
    const sides: RpcStreamSender<string>[] = [];
    let ends = 0;
    const channel = await serve(
      createRpcRoute(echoStream, (stream) => {
        sides.push(stream);
        return {
          onMessage: (text) => void stream.send(text.repeat(100)),
          onEnd: () => {
            ends++;
          },
        };
      }),
    );
    const streams = Array.from({ length: 100 }, () => new Recorder<string>());
    for (const [i, events] of streams.entries()) {
      const stream = channel.open(echoStream, events);
      for (let sent = 0; sent <= i; sent++) stream.send('x'.repeat(100));
      void events.received(1).then(() => stream.cancel(new RpcError('CANCELLED', 'enough')));
    }
    await vi.waitFor(() => expect(ends).toBe(streams.length), 10_000);
    const over = (): boolean => sides.every((stream) => !stream.send('too late'));
    await vi.waitFor(() => expect(over()).toBe(true), 10_000);
    expect(ends).toBe(streams.length);
  });

  test('a client that cancels thousands of streams keeps its connection', async () => {
    const peers = new Set<string>();
    const channel = await serve(
      createRpcRoute(echoStream, (stream, { address }) => {
        peers.add(address);
        return { onMessage: (text) => void stream.send(text), onEnd: () => undefined };
      }),
    );
    const openAndCancel = () =>
      new Promise((resolve) => {
        const stream = channel.open(echoStream, {
          onMessage: () => stream.cancel(new RpcError('CANCELLED', 'enough')),
          onEnd: (error) => resolve(error?.message),
        });
        stream.send('a');
      });
    for (let round = 0; round < 80; round++)
      expect(new Set(await Promise.all(Array.from({ length: 50 }, openAndCancel)))).toEqual(
        new Set(['enough']),
      );
    expect(peers.size).toBe(1);
  });

  test('a listener can close even if a peer does not react', async () => {
    const listener = await transport.listen(LOCAL, [
      createRpcRoute(echo, (text) => Promise.resolve(text)),
    ]);
    const port = Number(listener.address.split(':').at(-1));
    // Its side of the connection stays open when ours is closed.
    const idle = connectTcp({ host: '127.0.0.1', port, allowHalfOpen: true });
    await once(idle, 'connect');
    let closed = false;
    void listener.close(50).then(() => (closed = true));
    await vi.waitFor(() => expect(closed).toBe(true), 20_000);
    idle.destroy();
  });

  test('a listener can close at the moment when a connection breaks', async () => {
    let [isOpen, isClosed] = [false, false];
    const listener = await transport.listen(LOCAL, [
      createRpcRoute(echoStream, () => {
        isOpen = true;
        return {
          onMessage: () => undefined,
          onEnd: () => void listener.close(0).then(() => (isClosed = true)),
        };
      }),
    ]);
    const session = connectHttp2(`http://${listener.address}`).on('error', () => undefined);
    onTestFinished(() => session.destroy());
    const headers = {
      ':method': 'POST',
      ':path': echoStream.path,
      'content-type': 'application/grpc',
    };
    session.request(headers).on('error', () => undefined);
    await vi.waitFor(() => expect(isOpen).toBe(true), 20_000);
    session.goaway(http2Constants.NGHTTP2_INTERNAL_ERROR);
    await vi.waitFor(() => expect(isClosed).toBe(true), 20_000);
  });

  test('a handler that throws ends the stream with its error', async () => {
    const channel = await serve(
      createRpcRoute(echoStream, () => ({
        onMessage: () => {
          throw new ApiError('THROTTLED', 'slow down');
        },
        onEnd: () => undefined,
      })),
    );
    const events = new Recorder<string>();
    channel.open(echoStream, events).send('x');
    expect(await events.ended).toMatchObject({ status: 'RESOURCE_EXHAUSTED', code: 'THROTTLED' });
  });

  test('a server stream runs until it ends or the caller cancels it', async () => {
    const atServer = new Recorder<string>();
    const channel = await serve(
      createRpcRoute(numbers, (limit, stream) => {
        for (let i = 0; i < Number(limit); i++) stream.send(String(i));
        if (limit !== '3') stream.end();
        return atServer;
      }),
    );
    const whole = new Recorder<string>();
    channel.subscribe(numbers, '1000', whole);
    expect(await whole.ended).toBeUndefined();
    expect(whole.messages.at(-1)).toBe('999');
    expect(await atServer.ended).toBeUndefined();
    const part = new Recorder<string>();
    const stream = channel.subscribe(numbers, '3', part);
    await part.received(3);
    expect(atServer.ends).toBe(1);
    stream.cancel(new RpcError('CANCELLED', 'enough'));
    await vi.waitFor(() => expect(atServer.ends).toBe(2), 20_000);
  });

  test('a paused receiver gets nothing, and the sender is slowed down', async () => {
    const atServer = new Recorder<Uint8Array>();
    let pause: (() => void) | undefined;
    let resume: (() => void) | undefined;
    const channel = await serve(
      createRpcRoute(bytesStream, (stream) => {
        pause = () => stream.pause();
        resume = () => stream.resume();
        pause();
        return atServer;
      }),
    );
    const events = new Recorder<Uint8Array>();
    const stream = channel.open(bytesStream, events);
    const message = new Uint8Array(1024 * 1024);
    let sent = 1;
    while (stream.send(message)) sent++;
    expect(sent * message.length).toBeGreaterThan(GRPC_STREAM_QUEUE_BYTES);
    // The flow-control windows and the socket buffers take some data, then it stops.
    await standsStill(() => stream.queuedBytes());
    expect(sent * message.length - stream.queuedBytes()).toBeGreaterThan(HTTP2_WINDOW_BYTES / 2);
    expect(stream.send(message)).toBe(stream.queuedBytes() <= GRPC_STREAM_QUEUE_BYTES);
    sent++;
    while (stream.send(message)) sent++;
    sent++;
    await standsStill(() => stream.queuedBytes());
    expect(stream.queuedBytes()).toBeGreaterThan(GRPC_STREAM_QUEUE_BYTES / 2);
    expect(atServer.messages).toHaveLength(0);
    const drains = events.drains;
    resume?.();
    await atServer.received(sent);
    expect(events.drains).toBe(drains + 1);
    await vi.waitFor(() => expect(stream.queuedBytes()).toBe(0), 20_000);
  });

  test('messages sent before the end are delivered before it, also after a pause', async () => {
    const channel = await serve(
      createRpcRoute(numbers, (_, stream) => {
        for (const text of ['a', 'b', 'c']) stream.send(text);
        stream.end();
        return { onEnd: () => undefined };
      }),
    );
    const events = new Recorder<string>();
    const stream = channel.subscribe(numbers, '', events);
    stream.pause();
    await standsStill(() => events.messages.length);
    expect(events.messages.length + events.ends).toBe(0);
    stream.resume();
    expect(await events.ended).toBeUndefined();
    expect(events.messages).toStrictEqual(['a', 'b', 'c']);
  });

  test('a normal end also waits while the receiver is paused', async () => {
    const channel = await serve(...echoRoutes);
    const events = new Recorder<string>();
    const stream = channel.open(echoStream, {
      onMessage: (message) => {
        events.onMessage(message);
        stream.pause();
      },
      onEnd: (error) => events.onEnd(error),
    });
    stream.send('only one');
    stream.end();
    await events.received(1);
    await standsStill(() => events.ends);
    expect(events.ends).toBe(0);
    stream.resume();
    expect(await events.ended).toBeUndefined();
  });

  test('a message above the size limit ends the stream with a clear error, on both sides', async () => {
    const channel = await serve(
      createRpcRoute(bytesStream, (stream) => ({
        onMessage: (bytes) => void stream.send(bytes),
        onEnd: () => undefined,
      })),
    );
    const events = new Recorder<Uint8Array>();
    channel.open(bytesStream, events).send(new Uint8Array(GRPC_MESSAGE_BYTES_MAX + 1));
    expect(await events.ended).toMatchObject({
      status: 'RESOURCE_EXHAUSTED',
      message: expect.stringContaining(String(GRPC_MESSAGE_BYTES_MAX)),
    });
    const largest = new Recorder<Uint8Array>();
    channel.open(bytesStream, largest).send(new Uint8Array(GRPC_MESSAGE_BYTES_MAX));
    expect((await largest.received(1))[0]).toHaveLength(GRPC_MESSAGE_BYTES_MAX);
    // From another client without this limit.
    const foreign = new Client(channel.address, credentials.createInsecure());
    const code = await new Promise((resolve) => {
      const call = foreign.makeBidiStreamRequest(bytesStream.path, identity, identity);
      call.on('error', (error: Error & { code: number }) => resolve(error.code));
      call.on('data', () => undefined);
      call.write(Buffer.alloc(GRPC_MESSAGE_BYTES_MAX + 1));
    });
    foreign.close();
    expect(code).toBe(grpcStatus.RESOURCE_EXHAUSTED);
  });
});

const identity = (bytes: Buffer): Buffer => bytes;

/** Waits until a value has not changed for several event-loop turns. */
async function standsStill(read: () => number): Promise<void> {
  let before = read();
  let unchanged = 0;
  while (unchanged < 20) {
    await new Promise((resolve) => setTimeout(resolve, 5));
    unchanged = read() === before ? unchanged + 1 : 0;
    before = read();
  }
}

describe('listeners', () => {
  test('a port that is in use is an error with the address', async () => {
    const channel = await serve();
    await expect(transport.listen(channel.address, [])).rejects.toThrow(
      `cannot listen on ${channel.address}: the port is in use`,
    );
  });

  test.each(['nowhere', 'localhost', 'localhost:99999', ':9093', 'a:b:1'])(
    '"%s" is not a valid address',
    (address) => {
      expect(() => transport.dial(address)).toThrow(/use host:port/);
    },
  );

  test('close lets running calls finish and rejects new ones', async () => {
    let answer: (text: string) => void = () => undefined;
    const asked = new Promise<void>((resolve) => {
      void serve(
        createRpcRoute(echo, () => {
          resolve();
          return new Promise((give) => (answer = give));
        }),
      );
    });
    await vi.waitFor(() => expect(channels).toHaveLength(1), 20_000);
    const [channel] = channels;
    const [listener] = listeners;
    const call = channel?.call(echo, 'x', { deadlineMs: 5000 });
    await asked;
    const closed = listener?.close(5000);
    const late = dial(listener?.address ?? '').call(echo, 'y', { deadlineMs: 5000 });
    await expect(late).rejects.toMatchObject({ status: 'UNAVAILABLE' });
    answer('done');
    expect(await call).toBe('done');
    await closed;
  });

  test('close cancels calls that are still running after the grace period', async () => {
    const channel = await serve(...echoRoutes);
    const events = new Recorder<string>();
    const stream = channel.open(echoStream, events);
    stream.send('a');
    await events.received(1);
    await listeners[0]?.close(20);
    expect(await events.ended).toMatchObject({
      status: 'UNAVAILABLE',
      message: expect.stringContaining('shutting down'),
    });
  });

  test('the flow-control windows for uploads are large, per stream and per connection', async () => {
    const channel = await serve();
    const session = connectHttp2(`http://${channel.address}`);
    const settings = await new Promise<Settings>((resolve) =>
      session.once('remoteSettings', resolve),
    );
    expect(settings.initialWindowSize).toBe(HTTP2_WINDOW_BYTES);
    await vi.waitFor(
      () => expect(session.state.remoteWindowSize).toBeGreaterThanOrEqual(HTTP2_WINDOW_BYTES),
      20_000,
    );
    session.destroy();
  });

  test('invalid data on the port does not affect other connections', async () => {
    const channel = await serve(...echoRoutes);
    const events = new Recorder<string>();
    const stream = channel.open(echoStream, events);
    const port = Number(channel.address.split(':')[1]);
    const garbage = [
      'GET / HTTP/1.1\r\n\r\n',
      '\0\0\0\0',
      'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nxxxxxxxxxxx',
    ];
    for (const text of [...garbage, 'y'.repeat(100_000)]) {
      const socket = connectTcp({ port, host: '127.0.0.1' });
      socket.on('error', () => undefined);
      socket.end(text);
      socket.resume();
      await new Promise((resolve) => socket.once('close', resolve));
    }
    stream.send('still here');
    expect(await events.received(1)).toStrictEqual(['still here']);
    expect(await channel.call(echo, 'and here', { deadlineMs: 5000 })).toBe('and here');
  });
});

test('a channel that is closed just as it begins to dial leaves no connection behind', async () => {
  const server = createHttp2Server((_, response) => response.end());
  const sessions = new Set<unknown>();
  server.on('session', (session) => {
    sessions.add(session);
    session.once('close', () => sessions.delete(session));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const [early, late] = [dial(address), dial(address)];
  early.open(echoStream, new Recorder<string>());
  await Promise.resolve();
  early.close();
  // A connection of the first channel would be there before this answer.
  await expect(late.call(echo, 'hello', { deadlineMs: 20_000 })).rejects.toThrow(RpcError);
  late.close();
  await vi.waitFor(() => expect(sessions.size).toBe(0), 5_000);
});

describe('probe', () => {
  test('distinguishes a listener from a refused connection', async () => {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    expect(await transport.probe(address, 1000)).toBe('accepted');
    await new Promise((resolve) => server.close(resolve));
    expect(await transport.probe(address, 1000)).toBe('refused');
  });

  test('a stall of this process is not the silence of the host', async () => {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    // From this phase of the event loop, timers come before sockets.
    await new Promise(setImmediate);
    const result = transport.probe(`127.0.0.1:${(server.address() as AddressInfo).port}`, 10);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30);
    expect(await result.finally(() => server.close())).toBe('accepted');
  });

  test('a host name that does not resolve is unknown', async () => {
    expect(await transport.probe('no-such-host.invalid:9', 5000)).toBe('unknown');
  });

  test.skipIf(process.platform === 'win32')(
    'a lack of file descriptors here is not the silence of the host',
    async () => {
      const { address } = await serve();
      const program = `
        import { openSync } from 'node:fs';
        import { SILENT_LOGGER } from '@relevo/base/ports';
        import { GrpcTransport } from '@relevo/runtime/grpc-transport';
        const transport = new GrpcTransport({ logger: SILENT_LOGGER });
        process.stdout.write('');
        try {
          for (let count = 0; count < 256; count++) openSync('/dev/null');
        } catch {
          process.stdout.write(await transport.probe('${address}', 60_000));
        }`;
      const command = 'ulimit -n 256; exec "$0" --input-type=module -e "$1"';
      const { stdout } = await promisify(execFile)(
        'sh',
        ['-c', command, process.execPath, program],
        {
          cwd: import.meta.dirname,
        },
      );
      expect(stdout).toBe('unknown');
    },
  );
});

test.each(['stream', 'connection'])(
  'a reset frees what a client leaves unread on its %s',
  async (stalled) => {
    const queue = { bytes: 0, reset: (): void => undefined };
    const { address } = await serve(
      createRpcRoute(echoStream, (stream) => {
        stream.limitQueue?.({
          bytesMax: () => 0,
          onChange: (bytes, reset) => void Object.assign(queue, { bytes, reset }),
        });
        const onMessage = (): void => {
          stall();
          for (let count = 0; count < 3; count++) stream.send('x'.repeat(HTTP2_WINDOW_BYTES));
          stream.end();
        };
        return { onMessage, onEnd: () => undefined };
      }),
    );
    const upstream = connectTcp(Number(address.split(':')[1]), '127.0.0.1').on(
      'error',
      () => undefined,
    );
    const relay = createServer((socket) =>
      socket
        .on('error', () => undefined)
        .pipe(upstream)
        .pipe(socket),
    );
    await once(relay.listen(0, '127.0.0.1'), 'listening');
    const events = new Recorder<string>();
    const client = dial(`127.0.0.1:${(relay.address() as AddressInfo).port}`).open(
      echoStream,
      events,
    );
    const reader = stalled === 'stream' ? client : upstream;
    const stall = (): void => void reader.pause();
    client.send('go');
    await vi.waitUntil(() => queue.bytes > 0, 10_000);
    queue.reset();
    // The keepalive would close the connection after 15 s.
    await vi.waitUntil(() => queue.bytes === 0, 10_000);
    reader.resume();
    expect((await events.ended)?.status).toBe('UNAVAILABLE');
    upstream.destroy();
    relay.close();
  },
);

test.each([3_600_000, -3_600_000])(
  'a call keeps its deadline if the clock steps by %d ms while it connects',
  async (stepMs) => {
    const told: unknown[] = [];
    const server = createHttp2Server().on('stream', (stream, headers) => {
      told.push(headers['grpc-timeout']);
      stream.on('error', () => undefined).close(http2Constants.NGHTTP2_CANCEL);
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void server.close());
    const channel = dial(`127.0.0.1:${(server.address() as AddressInfo).port}`);
    const call = channel.call(echo, 'hello', { deadlineMs: 600_000 });
    const { now } = Date;
    const stepped = vi.spyOn(Date, 'now').mockImplementation(() => now() + stepMs);
    onTestFinished(() => stepped.mockRestore());
    await expect(call).rejects.toThrow(RpcError);
    expect(told).toEqual([expect.stringMatching(/^[56]\d{5}m$/)]);
  },
);
