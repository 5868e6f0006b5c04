/**
 * The contract of the `Sockets` port, real and simulated. `makeWorld` provides the sockets of two processes and a
 * way to run a scenario (a simulated world processes events only during `run`).
 */
import { describe, expect, test } from 'vitest';
import type {
  Listener,
  Socket,
  SocketEvents,
  NewConnectionHandler,
  Sockets,
  Timers,
} from '@relevo/base/ports';

export interface SocketsWorld {
  readonly server: Sockets;
  readonly client: Sockets;
  readonly timers: Timers;
  /** Address to listen on, with port 0. */
  readonly listenAddress: string;
  /** An address on which nobody listens. */
  readonly unusedAddress: string;
  /** An address that does not answer. */
  silentAddress(): Promise<string>;
  run(scenario: () => Promise<void>): Promise<void>;
  dispose(): void | Promise<void>;
}

/** Timeout of `until`. */
const TIMEOUT_MS = 10_000;
const CONNECT_MS = 5_000;
const CHUNK_BYTES = 64 * 1024;
/** Buffers on the way never hold as much. */
const CHUNKS_MAX = 1_000;

export function socketsContract(
  name: string,
  makeWorld: () => SocketsWorld | Promise<SocketsWorld>,
): void {
  const on: On = (what, run) => {
    test(what, async () => {
      const world = await makeWorld();
      const bench = new Bench(world);
      try {
        await world.run(async () => {
          await run(bench, world);
          await bench.close();
        });
      } finally {
        await world.dispose();
      }
    });
  };
  describe(`${name}: bytes`, () => bytesContract(on));
  describe(`${name}: endings`, () => endContract(on));
  describe(`${name}: connecting and listening`, () => connectContract(on));
}

type On = (what: string, run: (bench: Bench, world: SocketsWorld) => Promise<void>) => void;

/** One side of a connection, and what has happened there. */
class Side implements SocketEvents {
  readonly socket: Socket;
  /** All bytes in one, so that it does not matter how they were cut. */
  readonly #pieces: Uint8Array[] = [];
  bytes = 0;
  drains = 0;
  ends = 0;
  /** The numbers of the sends whose `onSent` was called. */
  readonly sent: number[] = [];
  #sends = 0;
  onData: () => void = () => undefined;

  constructor(socket: Socket) {
    this.socket = socket;
  }

  get text(): string {
    return Buffer.concat(this.#pieces).toString('latin1');
  }

  get sends(): number {
    return this.#sends;
  }

  send(...parts: readonly (Uint8Array | string)[]): boolean {
    const number = this.#sends++;
    let isInCall = true;
    const isReady = this.socket.send(
      parts.map((part) => (typeof part === 'string' ? Buffer.from(part, 'latin1') : part)),
      () => {
        expect(isInCall, 'onSent is not called by send itself').toBe(false);
        this.sent.push(number);
      },
    );
    isInCall = false;
    return isReady;
  }

  /** Sends until the queue is full. */
  fill(): void {
    const before = this.#sends;
    while (this.send(new Uint8Array(CHUNK_BYTES))) {
      if (this.#sends > before + CHUNKS_MAX) throw new Error('send never returned false');
    }
  }

  onBytes(bytes: Uint8Array): void {
    expect(this.ends, 'no bytes after the end').toBe(0);
    this.#pieces.push(bytes);
    this.bytes += bytes.length;
    this.onData();
  }

  onDrain(): void {
    expect(this.ends, 'no drain after the end').toBe(0);
    this.drains++;
  }

  onEnd(): void {
    this.ends++;
  }
}

class Bench {
  readonly world: SocketsWorld;
  readonly accepted: Side[] = [];
  readonly #connected: Side[] = [];
  readonly #listeners: Listener[] = [];

  constructor(world: SocketsWorld) {
    this.world = world;
  }

  async listen(onAccept: (side: Side) => void = () => undefined): Promise<Listener> {
    const listener = await this.world.server.listen(this.world.listenAddress, (socket) => {
      const side = new Side(socket);
      this.accepted.push(side);
      onAccept(side);
      return side;
    });
    this.#listeners.push(listener);
    return listener;
  }

  async connect(address: string): Promise<Side> {
    let side: Side | undefined;
    const connected: NewConnectionHandler = (socket) => (side = new Side(socket));
    await this.world.client.connect(address, CONNECT_MS, connected);
    if (side === undefined) throw new Error('the handler is called before connect resolves');
    this.#connected.push(side);
    return side;
  }

  /** Two sides of a new connection. */
  async pair(): Promise<{ readonly near: Side; readonly far: Side; readonly listener: Listener }> {
    const listener = await this.listen();
    const near = await this.connect(listener.address);
    await this.until('the connection is accepted', () => this.accepted.length > 0);
    const [far] = this.accepted;
    if (far === undefined) throw new Error('no connection was accepted');
    return { near, far, listener };
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.world.timers.after(ms, resolve));
  }

  async until(what: string, condition: () => boolean, state = (): string => ''): Promise<void> {
    for (let waited = 0; !condition(); waited += 2) {
      if (waited > TIMEOUT_MS) throw new Error(`not within ${TIMEOUT_MS} ms: ${what} ${state()}`);
      await this.sleep(2);
    }
  }

  async close(): Promise<void> {
    for (const { socket } of [...this.#connected, ...this.accepted]) socket.destroy();
    await Promise.all(this.#listeners.map((listener) => listener.close(0)));
  }
}

const numbers = (count: number): readonly number[] => Array.from({ length: count }, (_, i) => i);

function bytesContract(on: On): void {
  on('bytes arrive complete and in order in both directions', async (bench) => {
    const listener = await bench.listen((side) => {
      side.onData = (): void => {
        if (side.text.endsWith('.')) side.send(side.text, ' and back');
      };
    });
    const near = await bench.connect(listener.address);
    const words = numbers(2_000).map((number) => `${number} ${'x'.repeat(number % 97)}`);
    for (const word of words) near.send(word.slice(0, 3), '', word.slice(3), ',');
    near.send('.');
    const all = `${words.join(',')},.`;
    await bench.until('all has come back', () => near.text.endsWith('back'));
    expect(near.text).toBe(`${all} and back`);
    expect(near.sent).toEqual(numbers(near.sends));
  });

  on('8 MiB in one send arrive complete', async (bench) => {
    const { near, far } = await bench.pair();
    const part = Uint8Array.from({ length: 2 ** 20 }, (_, i) => i % 251);
    near.send(...Array.from({ length: 8 }, () => part));
    await bench.until('all has arrived', () => far.bytes === 8 * part.length);
    const expected = Buffer.from(part).toString('latin1').repeat(8);
    expect(far.text === expected).toBe(true);
  });

  on('both sides know the address of the other one', async (bench) => {
    const { near, far, listener } = await bench.pair();
    expect(near.socket.peer).toBe(listener.address);
    expect(far.socket.local).toBe(listener.address);
    expect(far.socket.peer).toBe(near.socket.local);
  });

  on('while nobody reads, send returns false; onDrain says when to go on', async (bench) => {
    const { near, far } = await bench.pair();
    far.socket.pause();
    near.fill();
    // Buffers on the way may drain a few times before everything stops.
    for (let drains = -1; drains !== near.drains;) {
      drains = near.drains;
      await bench.sleep(50);
      if (near.drains > drains) near.fill();
    }
    expect(near.sent.length).toBeLessThan(near.sends);
    const { drains } = near;
    const { bytes } = far;
    await bench.sleep(20);
    expect(far.bytes).toBe(bytes);
    far.socket.resume();
    await bench.until('the sender may go on', () => near.drains > drains);
    await bench.until('all has arrived', () => far.bytes === near.sends * CHUNK_BYTES);
    expect(near.sent).toEqual(numbers(near.sends));
  });

  on('a pause takes effect at once and loses nothing', async (bench, { timers }) => {
    const { near, far } = await bench.pair();
    const afterPause: number[] = [];
    far.onData = (): void => {
      far.socket.pause();
      const { bytes } = far;
      timers.after(10, () => {
        afterPause.push(far.bytes - bytes);
        far.socket.resume();
      });
    };
    for (const number of numbers(100)) near.send(`${number},`.repeat(1_000));
    await bench.until('all has arrived', () => far.text.endsWith('99,'));
    expect(far.text).toBe(
      numbers(100)
        .map((number) => `${number},`.repeat(1_000))
        .join(''),
    );
    expect(new Set(afterPause)).toEqual(new Set([0]));
  });
}

function endContract(on: On): void {
  on('end sends what is queued, and ends both sides once', async (bench) => {
    const { near, far } = await bench.pair();
    far.socket.pause();
    near.fill();
    near.send('the last');
    near.socket.end();
    near.send('too late');
    await bench.sleep(10);
    expect(far.ends).toBe(0);
    far.socket.resume();
    await bench.until('both have ended', () => near.ends > 0 && far.ends > 0);
    expect(far.text.endsWith('the last')).toBe(true);
    expect(far.bytes).toBe((near.sends - 2) * CHUNK_BYTES + 'the last'.length);
    await bench.until('every send is answered', () => near.sent.length === near.sends);
    expect(near.sent.toSorted((a, b) => a - b)).toEqual(numbers(near.sends));
    await bench.sleep(10);
    expect([near.ends, far.ends]).toEqual([1, 1]);
  });

  for (const who of ['this side', 'the other side'] as const) {
    on(`onSent is called once for every send, also if ${who} closes at once`, async (bench) => {
      const { near, far } = await bench.pair();
      far.socket.pause();
      near.fill();
      near.fill();
      const closing = who === 'this side' ? near : far;
      closing.socket.destroy();
      expect(closing.ends, 'not called by destroy itself').toBe(0);
      await bench.until('the sender hears of the end', () => near.ends === 1);
      expect(near.sent.toSorted((a, b) => a - b)).toEqual(numbers(near.sends));
      expect(near.send('too late')).toBe(true);
      await bench.until('the late one is answered', () => near.sent.length === near.sends);
      near.socket.destroy();
      far.socket.resume();
      await bench.until('the other side has ended', () => far.ends === 1);
      await bench.sleep(10);
      expect([near.ends, far.ends, near.sent.length]).toEqual([1, 1, near.sends]);
    });
  }

  on('a connection can be closed before anything is read', async (bench) => {
    const listener = await bench.listen(({ socket }) => socket.destroy());
    const near = await bench.connect(listener.address);
    near.send('hello');
    await bench.until('both have ended', () => near.ends === 1 && bench.accepted[0]?.ends === 1);
    expect(bench.accepted[0]?.bytes).toBe(0);
  });
}

function connectContract(on: On): void {
  on('a refused connection fails, and the error names the address', async (_bench, world) => {
    const refused = world.client.connect(world.unusedAddress, CONNECT_MS, neverConnected);
    await expect(refused).rejects.toThrow(world.unusedAddress);
  });

  on('a connection without an answer fails after the time limit', async (_bench, world) => {
    const address = await world.silentAddress();
    await expect(world.client.connect(address, 50, neverConnected)).rejects.toThrow(address);
  });

  on('listening on a port in use fails, and the error names it', async (bench, world) => {
    const { address } = await bench.listen();
    const again = world.server.listen(address, neverConnected);
    await expect(again).rejects.toThrow(address.slice(address.lastIndexOf(':') + 1));
  });

  on('a closing listener refuses new connections and lets open ones finish', async (bench) => {
    const { near, far, listener } = await bench.pair();
    let isClosed = false;
    const closing = listener.close(5_000).then(() => (isClosed = true));
    near.send('a question');
    await bench.until('it arrives', () => far.text === 'a question');
    far.send('an answer');
    await bench.until('the answer arrives', () => near.text === 'an answer');
    await expect(bench.connect(listener.address)).rejects.toThrow(listener.address);
    expect(isClosed).toBe(false);
    near.socket.end();
    await closing;
    expect(far.ends).toBe(1);
  });

  on('a closing listener ends connections that do not finish in time', async (bench) => {
    const { near, far, listener } = await bench.pair();
    await listener.close(20);
    expect(far.ends).toBe(1);
    await bench.until('the other side hears of it', () => near.ends === 1);
  });

  on('a port can be used again after it was closed', async (bench, world) => {
    const { address } = await bench.listen();
    const [first] = [await bench.connect(address)];
    first.socket.destroy();
    await bench.until('it has ended', () => bench.accepted[0]?.ends === 1);
    await bench.close();
    const listener = await world.server.listen(address, (socket) => new Side(socket));
    await bench.connect(address);
    await listener.close(0);
  });
}

const neverConnected: NewConnectionHandler = () => {
  throw new Error('nobody should be connected');
};
