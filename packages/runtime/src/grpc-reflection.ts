/**
 * The standard gRPC health and reflection services, for tools such as grpcurl and for orchestrators. Their
 * packages are loaded on the first call. Most brokers never get one, so they start faster.
 */
import { EventEmitter } from 'node:events';
import type { Server, ServiceDefinition, UntypedServiceImplementation } from '@grpc/grpc-js';
import type { PackageDefinition } from '@grpc/proto-loader';
import { errorMessageOf } from '@relevo/base/errors';
import { RpcError, createRpcRoute } from '@relevo/base/ports';
import type {
  RpcMessageCodec,
  Logger,
  RpcStreamSender,
  Method,
  RpcRoute,
} from '@relevo/base/ports';
import { asBuffer } from './as-buffer.ts';
import { fromGrpcFailure } from './grpc-status.ts';

/** The handlers of the health and reflection services, by gRPC method path. */
type Handlers = ReadonlyMap<string, Handler>;

interface Handler {
  readonly decode: (bytes: Buffer) => unknown;
  readonly encode: (message: unknown) => Buffer;
  readonly run: (call: CallLike, answer?: Answer) => void;
}

/** The parts of a grpc-js call that the third-party health and reflection handlers use. */
type CallLike = EventEmitter & {
  request?: unknown;
  write?: (message: unknown) => boolean;
  end?: () => void;
};
type Answer = (error: unknown, message: unknown) => void;

const HEALTH = '/grpc.health.v1.Health';
const REFLECTIONS = [
  '/grpc.reflection.v1.ServerReflection',
  '/grpc.reflection.v1alpha.ServerReflection',
];

const bytes: RpcMessageCodec<Uint8Array> = { encode: (value) => value, decode: (value) => value };
const method = <Kind extends RpcRoute['kind']>(
  path: string,
  kind: Kind,
): Method<Uint8Array, Uint8Array, Kind> => ({
  path,
  kind,
  audience: 'client',
  request: bytes,
  response: bytes,
});

/** How often the node's readiness is polled while a gRPC `Health/Watch` stream is open. */
const WATCH_INTERVAL_MS = 250;

export interface GrpcHealthAndReflectionOptions {
  /** Whether the node is ready. The gRPC health service reports this as SERVING or NOT_SERVING for all services. */
  readonly isReady: () => boolean;
}

interface DescribeDeps extends GrpcHealthAndReflectionOptions {
  readonly logger: Logger;
  /** Loads the health and reflection handlers. Default: they are imported from their npm packages. */
  readonly load?: typeof loadHandlers;
}

/** Creates the gRPC health and reflection routes, which report on the client-facing services in `routes`. */
export function healthAndReflectionRoutes(
  routes: readonly RpcRoute[],
  { logger, isReady, load = loadHandlers }: DescribeDeps,
): readonly RpcRoute[] {
  // Services for cluster nodes are not shown to clients.
  const open = routes.filter((each) => each.method.audience === 'client');
  const services = [...new Set(open.map(({ method: { path } }) => path.split('/')[1] ?? ''))];
  let loaded: Promise<Handlers> | undefined;
  const handlerOf = async (path: string): Promise<Handler> => {
    loaded ??= load(services, isReady);
    let handlers: Handlers;
    try {
      handlers = await loaded;
    } catch (error) {
      // Do not cache the failure, so that the next call tries to load the handlers again.
      loaded = undefined;
      logger.error('cannot load health and reflection', { path, error });
      const what = `cannot serve ${path}: ${errorMessageOf(error)}`;
      throw new RpcError('INTERNAL', what, { code: 'UNKNOWN_SERVER_ERROR' });
    }
    const handler = handlers.get(path);
    if (handler === undefined) throw new RpcError('UNIMPLEMENTED', `${path} is not served here`);
    return handler;
  };
  return [
    unaryRoute(`${HEALTH}/Check`, handlerOf),
    unaryRoute(`${HEALTH}/List`, handlerOf),
    watchRoute(`${HEALTH}/Watch`, handlerOf),
    ...REFLECTIONS.map((service) => bidiRoute(`${service}/ServerReflectionInfo`, handlerOf)),
  ];
}

type HandlerOf = (path: string) => Promise<Handler>;

const unaryRoute = (path: string, handlerOf: HandlerOf): RpcRoute =>
  createRpcRoute(method(path, 'unary'), async (request) => {
    const handler = await handlerOf(path);
    const call: CallLike = new EventEmitter();
    call.request = handler.decode(asBuffer(request));
    return new Promise((resolve, reject) => {
      handler.run(call, (error, message) => {
        if (error === null || error === undefined) resolve(handler.encode(message));
        else reject(fromGrpcFailure(error));
      });
    });
  });

const watchRoute = (path: string, handlerOf: HandlerOf): RpcRoute =>
  createRpcRoute(method(path, 'serverStream'), (request, stream) => {
    const call = callOn(stream);
    const started = handlerOf(path).then((handler) => {
      call.request = handler.decode(asBuffer(request));
      call.write = (message) => stream.send(handler.encode(message));
      handler.run(call);
    });
    cancelOnFailure(started, stream);
    // The handler loads lazily. If the call ends before that, tell the handler once it has started.
    const cancel = (): void => void call.emit('cancelled');
    return { onEnd: () => void started.then(cancel, cancel) };
  });

const bidiRoute = (path: string, handlerOf: HandlerOf): RpcRoute =>
  createRpcRoute<Uint8Array, Uint8Array, 'bidi'>(method(path, 'bidi'), (stream) => {
    const call = callOn(stream);
    const started = handlerOf(path).then((handler) => {
      call.write = (message) => stream.send(handler.encode(message));
      handler.run(call);
      return handler;
    });
    // Attach the handler at once: an unhandled rejection would end the process.
    cancelOnFailure(started, stream);
    const then = (run: (handler: Handler) => void): void =>
      cancelOnFailure(started.then(run), stream);
    return {
      onMessage: (message) => then(({ decode }) => call.emit('data', decode(asBuffer(message)))),
      onEnd: (error) => then(() => error ?? call.emit('end')),
    };
  });

function callOn(stream: RpcStreamSender<Uint8Array>): CallLike {
  const call: CallLike = new EventEmitter();
  call.end = () => stream.end();
  return call;
}

function cancelOnFailure(started: Promise<unknown>, stream: RpcStreamSender<Uint8Array>): void {
  started.catch((error: unknown) => stream.cancel(fromGrpcFailure(error)));
}

async function loadHandlers(
  services: readonly string[],
  isReady: () => boolean,
): Promise<Handlers> {
  const [health, reflection, { DESCRIPTORS }] = await Promise.all([
    import('grpc-health-check'),
    import('@grpc/reflection'),
    import('@relevo/rpc/gen/descriptor'),
  ]);
  const handlers = new Map<string, Handler>();
  const collector = { addService: collectInto(handlers) } as unknown as Server;
  const statuses = new health.HealthImplementation();
  statuses.addToServer(collector);
  let wasReady: boolean | undefined;
  const refresh = (): void => {
    if (wasReady === isReady()) return;
    wasReady = isReady();
    for (const service of ['', ...services]) {
      statuses.setStatus(service, wasReady ? 'SERVING' : 'NOT_SERVING');
    }
  };
  for (const [path, handler] of handlers) handlers.set(path, refreshing(handler, refresh));
  const files: PackageDefinition[string] = {
    // `format` and `type` only satisfy the compiler: reflection reads just `fileDescriptorProtos`.
    format: 'Protocol Buffer 3 EnumDescriptorProto',
    type: {},
    fileDescriptorProtos: DESCRIPTORS.map((file) => Buffer.from(file, 'base64')),
  };
  const listed = [...services, HEALTH.slice(1)];
  new reflection.ReflectionService({ files }, { services: listed }).addToServer(collector);
  return handlers;
}

/** Wraps a health handler so that `refresh` updates the status before each call, and regularly during a stream. */
const refreshing = (handler: Handler, refresh: () => void): Handler => ({
  ...handler,
  run: (call, answer) => {
    refresh();
    handler.run(call, answer);
    if (answer !== undefined) return;
    const timer = setInterval(refresh, WATCH_INTERVAL_MS).unref();
    call.once('cancelled', () => clearInterval(timer));
  },
});

/** A replacement for `Server.addService` that collects the handlers. */
function collectInto(
  handlers: Map<string, Handler>,
): (definition: ServiceDefinition, implementation: UntypedServiceImplementation) => void {
  return (definition, implementation) => {
    for (const [name, one] of Object.entries(definition)) {
      const run = implementation[name] ?? implementation[one.originalName ?? ''];
      if (run === undefined) continue;
      handlers.set(one.path, {
        decode: one.requestDeserialize,
        encode: one.responseSerialize,
        run: run as unknown as Handler['run'],
      });
    }
  };
}
