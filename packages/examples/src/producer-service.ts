/**
 * A microservice that accepts messages over HTTP and writes them to a topic.
 *
 *     POST /api/messages   {"message": "…", "key": "…", "headers": {"…": "…"}}
 *
 *     202  acknowledged by all in-sync replicas; the body is the receipt
 *     400  the body is not a valid message; `errors` lists the wrong fields
 *     503  the cluster is unavailable; Retry-After says when to retry, `reason` why, and `outcomeUnknown`
 *          whether the message may have been written
 *
 * Other errors (404, 408, 413, 415, 431) have `errors` too, with an empty `field`.
 */
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { Socket } from 'node:net';
import { RelevoError, type Producer, type Relevo } from '@relevo/client';
import { fastify, type FastifyInstance, type FastifyReply, type FastifyRequest } from 'fastify';
import { z } from 'zod';

/** A batch can have 1 MiB; this leaves room for the key and headers. */
const MESSAGE_LENGTH_MAX = 512 * 1024;
const BODY_BYTES_MAX = 1024 * 1024;
/** With more bytes than this waiting, new messages are rejected. */
const WAITING_BYTES_MAX = 16 * 1024 * 1024;
const RETRY_AFTER_S = 1;
/** Time limit for receiving a complete request, ms. */
const REQUEST_TIMEOUT_MS = 10_000;
/** Time limit for open requests at shutdown, ms; then their connections are closed. */
const GRACE_MS = 2_000;

/** UTF-8 cannot encode half of a surrogate pair; it would be stored as U+FFFD. */
const text = (min: number, max: number): z.ZodString =>
  z
    .string()
    .min(min)
    .max(max)
    .refine((value) => !/\p{Surrogate}/u.test(value), {
      error: 'contains half of a surrogate pair',
    });

const messageBody = z.strictObject({
  message: text(1, MESSAGE_LENGTH_MAX),
  key: text(1, 1024).optional(),
  headers: z.record(text(1, 256), text(0, 8192)).optional(),
});

/** The body of every error response except 503. */
interface Refusal {
  readonly errors: readonly FieldError[];
}

interface FieldError {
  /** Empty if the whole request or body is wrong. */
  readonly field: string;
  readonly message: string;
}

const refusal = (message: string, field = ''): Refusal => ({ errors: [{ field, message }] });

export interface ExampleProducerService {
  /** Starts the HTTP server, and resolves with its URL, http://host:port. */
  listen(host: string, port: number): Promise<string>;
  /** Finishes open requests for up to 2 s, then closes everything. */
  close(): Promise<void>;
}

export interface ExampleProducerServiceOptions {
  readonly topic: string;
  readonly deliveryTimeoutMs: number;
}

export function createExampleProducerService(
  relevo: Relevo,
  options: ExampleProducerServiceOptions,
): ExampleProducerService {
  const { topic, deliveryTimeoutMs } = options;
  const producer = relevo.producer({ lingerMs: 0, deliveryTimeoutMs });
  const servers: Server[] = [];
  const app = fastify({
    logger: false,
    bodyLimit: BODY_BYTES_MAX,
    // Requests on open connections are still answered during shutdown.
    return503OnClosing: false,
    clientErrorHandler: refuseConnection,
    frameworkErrors: failed,
    // A name such as localhost can have several addresses. fastify creates a server for each.
    serverFactory: (handler) => {
      const timing = { requestTimeout: REQUEST_TIMEOUT_MS, connectionsCheckingInterval: 1_000 };
      const server = createServer(timing, handler);
      servers.push(server);
      return server;
    },
  });
  // Remove fastify's built-in parser, so that a text/plain body is rejected with 415.
  app.removeContentTypeParser('text/plain');
  app.setErrorHandler(failed);
  app.setNotFoundHandler(({ method, url }, reply) =>
    reply.code(404).send(refusal(`${method} ${url} does not exist; use POST /api/messages`)),
  );
  routes(app, producer, topic);
  return {
    listen: (host, port) => app.listen({ host, port }),
    close: async () => {
      const ended = servers.filter(({ listening }) => listening).map((each) => once(each, 'close'));
      const grace = setTimeout(() => {
        for (const server of servers) server.closeAllConnections();
      }, GRACE_MS);
      await Promise.all([app.close(), ...ended]);
      clearTimeout(grace);
      await producer.close();
    },
  };
}

function routes(app: FastifyInstance, producer: Producer, topic: string): void {
  app.get('/healthz', () => ({ status: 'ok' }));
  app.post('/api/messages', async (request, reply) => {
    const parsed = messageBody.safeParse(request.body);
    if (!parsed.success) {
      return reply.code(400).send({ errors: parsed.error.issues.flatMap(fieldErrors) });
    }
    if (producer.bufferedBytes > WAITING_BYTES_MAX) {
      return unavailable(reply, 'too many messages are waiting for the cluster', false);
    }
    const { message, key, headers } = parsed.data;
    try {
      const receipt = await producer.send({
        topic,
        value: message,
        ...(key !== undefined && { key }),
        ...(headers !== undefined && { headers }),
      });
      return await reply.code(202).send(receipt);
    } catch (error) {
      if (!(error instanceof RelevoError)) throw error;
      if (error.code === 'MESSAGE_TOO_LARGE') {
        return reply.code(400).send(refusal(error.message, 'message'));
      }
      return unavailable(reply, error.message, error.outcomeUnknown);
    }
  });
}

function fieldErrors(issue: z.core.$ZodIssue): FieldError[] {
  const unknown = issue.code === 'unrecognized_keys' ? issue.keys : undefined;
  if (unknown === undefined) return [{ field: issue.path.join('.'), message: issue.message }];
  return unknown.map((key) => ({
    field: [...issue.path, key].join('.'),
    message: 'is unknown; valid fields are message, key and headers',
  }));
}

/** Sends the error response for a failed request, including one that fastify rejects before routing. */
function failed(
  error: Error & { statusCode?: number },
  _: FastifyRequest,
  reply: FastifyReply,
): void {
  const status = error.statusCode ?? 500;
  if (status >= 500) console.error(error);
  const message = status < 500 ? error.message : 'internal error; see the log of the service';
  void reply.code(status).send(refusal(message));
}

/** Writes an error straight to a socket that has no complete HTTP request, and so no reply object. */
function refuseConnection(error: Error & { code?: string }, socket: Socket): void {
  if (socket.writable) {
    const [status, message] = CONNECTION_ERRORS[error.code ?? ''] ?? NOT_HTTP;
    const body = JSON.stringify(refusal(message));
    socket.write(
      `HTTP/1.1 ${status}\r\nConnection: close\r\nContent-Type: application/json\r\n` +
        `Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`,
    );
  }
  socket.destroy(error);
}

const NOT_HTTP = ['400 Bad Request', 'this is not a valid HTTP request'] as const;
const CONNECTION_ERRORS: Readonly<Record<string, readonly [string, string]>> = {
  ERR_HTTP_REQUEST_TIMEOUT: [
    '408 Request Timeout',
    `the request was not complete within ${REQUEST_TIMEOUT_MS / 1000} s`,
  ],
  HPE_HEADER_OVERFLOW: ['431 Request Header Fields Too Large', 'the headers are too long'],
};

function unavailable(reply: FastifyReply, reason: string, outcomeUnknown: boolean): FastifyReply {
  return reply.code(503).header('Retry-After', RETRY_AFTER_S).send({ reason, outcomeUnknown });
}
