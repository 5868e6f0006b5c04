/**
 * The network of a broker that can be killed: its ports are closed, its connections break, and
 * whatever still arrives reaches nobody.
 */
import type {
  BidiHandler,
  CallOptions,
  Channel,
  ExpectedCluster,
  Listener,
  MessageStream,
  Method,
  ProbeResult,
  Route,
  ServerStreamHandler,
  StreamEvents,
  Transport,
  UnaryHandler,
} from '@relevo/base/ports';
import type { GrpcTransport } from '@relevo/runtime/grpc-transport';
import { never } from './life.ts';
import type { Life } from './life.ts';

export class MortalTransport implements Transport {
  readonly #transport: GrpcTransport;
  readonly #life: Life;
  readonly #channels = new Set<Channel>();

  constructor(life: Life, transport: GrpcTransport) {
    this.#life = life;
    this.#transport = transport;
    life.atEnd(() => {
      for (const channel of [...this.#channels]) channel.close();
    });
  }

  dial(address: string, expected?: ExpectedCluster): Channel {
    const dialled = this.#transport.dial(address, expected);
    const channel = new MortalChannel(dialled, this.#life, () => this.#channels.delete(channel));
    this.#channels.add(channel);
    return channel;
  }

  async listen(address: string, routes: readonly Route[], name?: string): Promise<Listener> {
    const served = routes.map((route) => untilDeath(route, this.#life));
    const opening = this.#transport.listen(address, served, name);
    this.#life.atEnd(() =>
      opening.then(
        (listener) => listener.abort(),
        () => undefined,
      ),
    );
    const listener = await this.#life.outcome(opening);
    return {
      address: listener.address,
      close: (graceMs) => this.#life.outcome(listener.close(graceMs)),
    };
  }

  probe(address: string, timeoutMs: number): Promise<ProbeResult> {
    return this.#life.outcome(this.#transport.probe(address, timeoutMs));
  }
}

class MortalChannel implements Channel {
  readonly address: string;
  readonly #channel: Channel;
  readonly #life: Life;
  readonly #closed: () => void;

  constructor(channel: Channel, life: Life, closed: () => void) {
    this.address = channel.address;
    this.#channel = channel;
    this.#life = life;
    this.#closed = closed;
  }

  call<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
    options: CallOptions,
  ): Promise<Response> {
    return this.#life.outcome(this.#channel.call(method, request, options));
  }

  subscribe<Request, Response>(
    method: Method<Request, Response, 'serverStream'>,
    request: Request,
    events: StreamEvents<Response>,
  ): MessageStream<never> {
    return this.#channel.subscribe(method, request, heardUntilDeath(events, this.#life));
  }

  open<Request, Response>(
    method: Method<Request, Response, 'bidi'>,
    events: StreamEvents<Response>,
  ): MessageStream<Request> {
    return this.#channel.open(method, heardUntilDeath(events, this.#life));
  }

  close(): void {
    this.#channel.close();
    this.#closed();
  }
}

/** Wraps a stream's event handlers so that none is called after the broker is killed. */
function heardUntilDeath<In>(events: StreamEvents<In>, life: Life): StreamEvents<In> {
  return {
    onMessage: (message) => {
      if (life.alive) events.onMessage(message);
    },
    onDrain: () => {
      if (life.alive) events.onDrain?.();
    },
    onEnd: (error) => {
      if (life.alive) events.onEnd(error);
    },
    // Define `onHalfClose` only if the original does: streams act differently when it exists.
    ...(events.onHalfClose !== undefined && {
      onHalfClose: () => {
        if (life.alive) events.onHalfClose?.();
      },
    }),
  };
}

const DEAF: StreamEvents<unknown> = { onMessage: () => undefined, onEnd: () => undefined };

function untilDeath(route: Route, life: Life): Route {
  switch (route.kind) {
    case 'unary': {
      const handler: UnaryHandler<unknown, unknown> = (request, context) =>
        life.alive ? life.outcome(route.handler(request, context)) : never();
      return { ...route, handler };
    }
    case 'serverStream': {
      const handler: ServerStreamHandler<unknown, unknown> = (request, stream, context) => {
        if (!life.alive) return DEAF;
        const events = route.handler(request, stream, context);
        return heardUntilDeath({ onMessage: () => undefined, ...events }, life);
      };
      return { ...route, handler };
    }
    case 'bidi': {
      const handler: BidiHandler<unknown, unknown> = (stream, context) =>
        life.alive ? heardUntilDeath(route.handler(stream, context), life) : DEAF;
      return { ...route, handler };
    }
  }
}
