/**
 * The network of a broker that can be killed: its ports are closed, its connections break, and
 * whatever still arrives reaches nobody.
 */
import type {
  BidiHandler,
  CallOptions,
  RpcChannel,
  ExpectedClusterIdLookup,
  Listener,
  RpcStreamSender,
  Method,
  ConnectionProbeResult,
  RpcRoute,
  ServerStreamHandler,
  StreamEvents,
  Transport,
  UnaryHandler,
} from '@relevo/base/ports';
import type { GrpcTransport } from '@relevo/runtime/grpc-transport';
import { neverSettles } from './killable-broker-incarnation.ts';
import type { KillableBrokerIncarnation } from './killable-broker-incarnation.ts';

export class KillableTransport implements Transport {
  readonly #transport: GrpcTransport;
  readonly #lifetime: KillableBrokerIncarnation;
  readonly #channels = new Set<RpcChannel>();

  constructor(life: KillableBrokerIncarnation, transport: GrpcTransport) {
    this.#lifetime = life;
    this.#transport = transport;
    life.onEnd(() => {
      for (const channel of [...this.#channels]) channel.close();
    });
  }

  dial(address: string, expected?: ExpectedClusterIdLookup): RpcChannel {
    const dialled = this.#transport.dial(address, expected);
    const channel = new KillableChannel(dialled, this.#lifetime, () =>
      this.#channels.delete(channel),
    );
    this.#channels.add(channel);
    return channel;
  }

  async listen(address: string, routes: readonly RpcRoute[], name?: string): Promise<Listener> {
    const served = routes.map((route) => untilDeath(route, this.#lifetime));
    const opening = this.#transport.listen(address, served, name);
    this.#lifetime.onEnd(() =>
      opening.then(
        (listener) => listener.abort(),
        () => undefined,
      ),
    );
    const listener = await this.#lifetime.unlessKilled(opening);
    return {
      address: listener.address,
      close: (graceMs) => this.#lifetime.unlessKilled(listener.close(graceMs)),
    };
  }

  probe(address: string, timeoutMs: number): Promise<ConnectionProbeResult> {
    return this.#lifetime.unlessKilled(this.#transport.probe(address, timeoutMs));
  }
}

class KillableChannel implements RpcChannel {
  readonly address: string;
  readonly #channel: RpcChannel;
  readonly #lifetime: KillableBrokerIncarnation;
  readonly #closed: () => void;

  constructor(channel: RpcChannel, life: KillableBrokerIncarnation, closed: () => void) {
    this.address = channel.address;
    this.#channel = channel;
    this.#lifetime = life;
    this.#closed = closed;
  }

  call<Request, Response>(
    method: Method<Request, Response, 'unary'>,
    request: Request,
    options: CallOptions,
  ): Promise<Response> {
    return this.#lifetime.unlessKilled(this.#channel.call(method, request, options));
  }

  subscribe<Request, Response>(
    method: Method<Request, Response, 'serverStream'>,
    request: Request,
    events: StreamEvents<Response>,
  ): RpcStreamSender<never> {
    return this.#channel.subscribe(method, request, heardUntilDeath(events, this.#lifetime));
  }

  open<Request, Response>(
    method: Method<Request, Response, 'bidi'>,
    events: StreamEvents<Response>,
  ): RpcStreamSender<Request> {
    return this.#channel.open(method, heardUntilDeath(events, this.#lifetime));
  }

  close(): void {
    this.#channel.close();
    this.#closed();
  }
}

/** Wraps a stream's event handlers so that none is called after the broker is killed. */
function heardUntilDeath<In>(
  events: StreamEvents<In>,
  life: KillableBrokerIncarnation,
): StreamEvents<In> {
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

function untilDeath(route: RpcRoute, life: KillableBrokerIncarnation): RpcRoute {
  switch (route.kind) {
    case 'unary': {
      const handler: UnaryHandler<unknown, unknown> = (request, context) =>
        life.alive ? life.unlessKilled(route.handler(request, context)) : neverSettles();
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
