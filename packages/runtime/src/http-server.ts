/** HTTP endpoints for operators and orchestrators: `/metrics`, `/healthz`, `/readyz`. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { ConnectionPeer } from '@relevo/base/ports';
import type { FastifyReply, FastifyRequest } from 'fastify';
import type { ConnectionLimiter } from './client-limits.ts';
import {
  HTTP_HEADER_BYTES_MAX,
  noteHttpRequest,
  rejectHttpRequest,
  rejectUnparsableRequest,
} from './http-refusals.ts';
import type { PromMetrics } from './metrics.ts';
import { normalizeIpAddress } from './proxy-header.ts';
import type { SharedPort } from './shared-port.ts';

type Handler = (request: IncomingMessage, response: ServerResponse, origin: ConnectionPeer) => void;

export interface HealthAndMetricsServerOptions {
  readonly host: string;
  /** 0 uses any free port. */
  readonly port: number;
  readonly metrics: PromMetrics;
  /** Why the process should be restarted; undefined if it is healthy. */
  readonly unhealthy: () => string | undefined;
  /** Why the node is not ready for requests, or undefined if it is. `excluded` names a check to skip. */
  readonly unready: (excluded?: 'disk') => string | undefined;
  /** Problems that need attention although the process is ready. `/readyz` lists the first 20. */
  readonly warnings?: () => readonly string[];
  /** Authorizes access to metrics and warnings, which reveal topic names. It rejects to deny. Default: allow all. */
  readonly admit?: (origin: ConnectionPeer, authorization: string | undefined) => Promise<void>;
  /** Lazily creates the handler for paths other than `/metrics`, `/healthz` and `/readyz`. Default: 404. */
  readonly others?: (() => Promise<Handler>) | undefined;
  /** Refuses the requests for `others` if there is no room for another client. Default: no limit. */
  readonly clients?: Pick<ConnectionLimiter, 'admitHttp'> | undefined;
  /** If set, the server gets its connections from this TLS or multi-protocol port, and binds no port itself. */
  readonly shared?: SharedPort | undefined;
}

const WARNINGS_MAX = 20;
/** The idle timeout of HTTP connections on a port that is shared with other protocols, or has TLS. */
const IDLE_MS = 30_000;
/** The timeout of HTTP API requests. It is longer than any wait that a request can ask for. */
const SILENCE_MS = 120_000;

export interface HealthAndMetricsServer {
  /** host:port, with the actual port. */
  readonly address: string;
  close(): Promise<void>;
}

/**
 * Starts the HTTP server, or rejects if the address cannot be bound. Loading fastify takes a while,
 * so start the process's other listeners first.
 */
export async function startHealthAndMetricsServer(
  options: HealthAndMetricsServerOptions,
): Promise<HealthAndMetricsServer> {
  const { fastify } = await import('fastify');
  const origins = new WeakMap<Socket, ConnectionPeer>();
  const originOf = (socket: Socket): ConnectionPeer =>
    origins.get(socket) ?? { host: normalizeIpAddress(socket.remoteAddress) };
  const passOn = options.others ? passingOn(options.others, originOf, options.clients) : noRoute;
  const app = fastify({
    logger: false,
    forceCloseConnections: true,
    requestTimeout: SILENCE_MS,
    // Node.js and fastify would refuse these requests without naming the cause.
    http: { maxHeaderSize: HTTP_HEADER_BYTES_MAX, requireHostHeader: false },
    return503OnClosing: false,
    clientErrorHandler: rejectUnparsableRequest,
    frameworkErrors: (_: Error, __: FastifyRequest, reply: FastifyReply) => passOn(reply),
  });
  app.server.on('request', noteHttpRequest);
  app.server.on('checkExpectation', (_, response) =>
    rejectHttpRequest(response, 417, 'the header Expect can only be 100-continue: leave it out'),
  );
  app.addHook('onRequest', ({ is404, raw }, reply, next) => {
    if (raw.httpVersion === '1.1' && raw.headers.host === undefined)
      return rejectHttpRequest(reply.hijack().raw, 400, 'HTTP/1.1 needs the header Host: add it');
    return is404 ? passOn(reply) : next();
  });
  const refusalOf = async ({ socket, headers }: FastifyRequest): Promise<unknown> =>
    options.admit?.(originOf(socket), headers.authorization).catch((error: unknown) => error);
  app.get('/metrics', async (request, reply) => {
    const refusal = await refusalOf(request);
    if (refusal !== undefined) {
      const refused = reply
        .code(statusOf(refusal))
        .header('www-authenticate', 'Basic realm="relevo"');
      return refused.send({ status: 'refused', reason: errorMessageOf(refusal) });
    }
    const { contentType, body } = await options.metrics.text();
    return reply.type(contentType).send(body);
  });
  const probe = (
    path: string,
    problem: HealthAndMetricsServerOptions['unready'],
    warningsOf: () => readonly string[] = () => [],
  ): void => {
    app.get<{ Querystring: { exclude?: unknown } }>(path, async (request, reply) => {
      const reason = problem(request.query.exclude === 'disk' ? 'disk' : undefined);
      const warnings = warningsOf().slice(0, WARNINGS_MAX);
      const more =
        warnings.length === 0 || (await refusalOf(request)) !== undefined ? {} : { warnings };
      return reply
        .code(reason === undefined ? 200 : 503)
        .send(
          reason === undefined ? { status: 'ok', ...more } : { status: 'failing', reason, ...more },
        );
    });
  };
  probe('/healthz', options.unhealthy);
  probe('/readyz', options.unready, options.warnings);
  const { host, port, shared } = options;
  if (shared !== undefined) {
    await app.ready();
    const open = new Set<Socket>();
    const listener = await shared.serve('HTTP', (socket, _, origin) => {
      origins.set(socket, origin);
      open.add(socket);
      socket.once('close', () => open.delete(socket));
      socket.setTimeout(IDLE_MS, () => socket.destroy()).resume();
      app.server.emit('connection', socket);
    });
    const close = async (): Promise<void> => {
      await listener.close(0);
      for (const socket of open) socket.destroy();
      await app.close();
    };
    return { address: listener.address, close };
  }
  try {
    await app.listen({ host, port });
  } catch (error) {
    throw cannotListen(`${host}:${port}`, error);
  }
  const taken = app.server.address();
  const takenPort = typeof taken === 'object' && taken !== null ? taken.port : port;
  return { address: `${host}:${takenPort}`, close: () => app.close() };
}

function passingOn(
  create: () => Promise<Handler>,
  originOf: (socket: Socket) => ConnectionPeer,
  clients: HealthAndMetricsServerOptions['clients'],
): (reply: FastifyReply) => void {
  let handler: Promise<Handler> | undefined;
  return (reply) => {
    const { request, raw } = reply.hijack();
    const refusal = clients?.admitHttp(
      `${request.socket.remoteAddress}:${request.socket.remotePort}`,
    );
    // An EventSource gives up after any error status, but reconnects after a broken connection.
    if (refusal !== undefined && request.headers.accept === 'text/event-stream')
      return void request.socket.destroy();
    if (refusal !== undefined) return rejectHttpRequest(raw, 503, refusal.message, refusal.code);
    request.socket.setTimeout(SILENCE_MS);
    (handler ??= create()).then(
      (handle) => handle(request.raw, raw, originOf(request.socket)),
      (error: unknown) =>
        rejectHttpRequest(
          raw,
          500,
          `the HTTP API cannot be loaded: ${errorMessageOf(error)}`,
          'UNKNOWN_SERVER_ERROR',
        ),
    );
  };
}

function noRoute(reply: FastifyReply): void {
  const detail =
    'this port serves only GET /metrics, /healthz and /readyz: for the HTTP API, use a broker that has http.api=true';
  rejectHttpRequest(reply.hijack().raw, 404, detail, 'RESOURCE_NOT_FOUND');
}

function statusOf(refusal: unknown): number {
  if (!(refusal instanceof ApiError) || refusal.retriable) return 503;
  return refusal.code === 'CLUSTER_AUTHORIZATION_FAILED' ? 403 : 401;
}

function cannotListen(address: string, error: unknown): Error {
  const { code, message } = error as NodeJS.ErrnoException;
  const why =
    code === 'EADDRINUSE'
      ? 'the port is in use; stop the process that uses it, or choose another port'
      : message;
  return new Error(`cannot serve HTTP on ${address}: ${why}`, { cause: error });
}
