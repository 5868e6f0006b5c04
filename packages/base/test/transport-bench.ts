/** Helpers for transport-contract.ts: methods, inboxes for streams, and waiting. */
import { expect } from 'vitest';
import { RpcError, createRpcRoute } from '@relevo/base/ports';
import type {
  RpcMessageCodec,
  Listener,
  RpcStreamSender,
  Method,
  RpcMethodKind,
  CallContext,
  RpcRoute,
  StreamEvents,
  Timers,
  Transport,
} from '@relevo/base/ports';
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';

export interface TransportWorld {
  readonly server: Transport;
  readonly client: Transport;
  readonly timers: Timers;
  /** Address to listen on, with port 0: `localhost:0`. */
  readonly listenAddress: string;
  /** An address on which nobody listens. */
  readonly unusedAddress: string;
  run(scenario: () => Promise<void>): Promise<void>;
  dispose(): void | Promise<void>;
}

/** Timeout of `until`. */
const TIMEOUT_MS = 10_000;

const text: RpcMessageCodec<string> = {
  encode: utf8Encode,
  decode: (bytes) => {
    const decoded = utf8Decode(bytes);
    if (decoded === 'malformed') throw new Error('this is malformed');
    return decoded;
  },
};

/** An encoded `relevo.common.v1.ErrorDetail` with an error code and an unknown field. */
export const detailOf = (code: number): Uint8Array =>
  Uint8Array.of(8, code, 0xfa, 1, 3, 0, 10, 255);

const method = <Kind extends RpcMethodKind>(kind: Kind): Method<string, string, Kind> => ({
  path: `/relevo.test.v1.Contract/${kind}`,
  kind,
  audience: 'client',
  request: text,
  response: text,
});
export const UNARY = method('unary');
export const SERVER_STREAM = method('serverStream');
export const BIDI = method('bidi');

/** Collects the events of a stream. */
export class Inbox implements StreamEvents<string> {
  readonly messages: string[] = [];
  drains = 0;
  ends = 0;
  error: RpcError | undefined;
  afterMessage: (message: string) => void = () => undefined;

  onMessage(message: string): void {
    expect(this.ends, 'no message after the end').toBe(0);
    this.messages.push(message);
    this.afterMessage(message);
  }

  onDrain(): void {
    this.drains++;
  }

  onEnd(error: RpcError | undefined): void {
    this.ends++;
    this.error = error;
  }
}

/** The server side of a bidirectional stream. */
export interface Accepted {
  readonly stream: RpcStreamSender<string>;
  readonly inbox: Inbox;
  readonly peer: CallContext;
}

export class Bench {
  readonly world: TransportWorld;
  readonly accepted: Accepted[] = [];

  constructor(world: TransportWorld) {
    this.world = world;
  }

  listen(
    routes: readonly RpcRoute[],
    address: string = this.world.listenAddress,
  ): Promise<Listener> {
    return this.world.server.listen(address, routes);
  }

  /** Accepts bidirectional streams and collects them in `accepted`. */
  listenBidi(onAccept: (accepted: Accepted) => void = () => undefined): Promise<Listener> {
    const handler = (stream: RpcStreamSender<string>, peer: CallContext): StreamEvents<string> => {
      const accepted = { stream, inbox: new Inbox(), peer };
      this.accepted.push(accepted);
      onAccept(accepted);
      return accepted.inbox;
    };
    return this.listen([createRpcRoute<string, string, 'bidi'>(BIDI, handler)]);
  }

  async firstAccepted(): Promise<Accepted> {
    await this.until('a stream is accepted', () => this.accepted.length > 0);
    const [first] = this.accepted;
    if (first === undefined) throw new Error('no stream was accepted');
    return first;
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

  /** Waits for the end of a stream; returns its error. */
  async ended(inbox: Inbox): Promise<RpcError | undefined> {
    await this.until('the stream ends', () => inbox.ends > 0);
    return inbox.error;
  }
}

export const failure = async (promise: Promise<unknown>): Promise<RpcError> => {
  const error = await promise.then(
    () => undefined,
    (thrown: unknown) => thrown,
  );
  if (!(error instanceof RpcError))
    throw new Error(`an RpcError was expected, not ${String(error)}`);
  return error;
};

export type On = (
  what: string,
  run: (bench: Bench, world: TransportWorld) => Promise<void>,
) => void;
