/**
 * The steps of an HTTP request. A long poll or event stream is ended if its client's credentials or
 * permissions are revoked.
 *
 *     authenticate ──> wait for quota ──> read body ──> wait for CPU time ──> validate ──> handle ──> respond
 */
import { Buffer } from 'node:buffer';
import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { ApiError } from '@relevo/base/errors';
import { ANONYMOUS_PRINCIPAL } from '@relevo/base/ports';
import type { ConnectionPeer } from '@relevo/base/ports';
import { sleepOrYield } from '@relevo/base/sleep';
import { stringifyWithRawJson } from '@relevo/http-api/json-text';
import { BODY_BYTES_MAX, RECORDS_BODY_BYTES_MAX } from '@relevo/http-api/limits';
import type { Route } from '@relevo/http-api/route';
import { httpApiSecurity, httpListenerName } from '@relevo/node/config/listener-security';
import type { ListenerSecurity } from '@relevo/node/config/listener-security';
import { canonicalHost } from '@relevo/services/core/caller';
import type { Caller } from '@relevo/services/core/caller';
import { withFailoverRetries } from '@relevo/services/core/failover-retries';
import type { MemoryReservation } from '@relevo/services/core/memory-pool';
import type { UnauthenticatedClient } from '@relevo/services/security/authenticator';
import type { AuthenticatedLogin } from '@relevo/services/security/revocable-auth-session-tracker';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { RequestBodyReader } from './bodies.ts';
import type { HttpRequestContext, HttpApiServerDeps, ServerSentStreamEvent } from './call.ts';
import { ServerSentEventStreams } from './server-sent-event-streams.ts';
import { createRouteInputParser } from './inputs.ts';
import { invalidRequestError } from './problems.ts';
import { LargeProduceRequestLimiter } from './large-produce-request-limiter.ts';
import { whenResponseClosed } from './when-closed.ts';

/** The longest wait for a byte quota. A request that would have to wait longer is refused. */
const QUOTA_WAIT_MAX_MS = 10_000;
/** Matches the admin routes that stay available while the cluster is waiting to be restored from a backup. */
const BEFORE_RESTORE = /^\/v1\/(backups|cluster|security|session)\b/;

export type AnyRouteHandler = (
  input: never,
  call: HttpRequestContext,
) => Promise<unknown> | AsyncIterable<ServerSentStreamEvent<unknown>>;

export class HttpRequestPipeline {
  readonly #deps: HttpApiServerDeps;
  readonly #stopped: AbortSignal;
  readonly #security: ListenerSecurity;
  readonly #bodies: RequestBodyReader;
  readonly #streams: ServerSentEventStreams;
  readonly #open = new Set<AbortController>();
  /** Connections that were already charged to the `connection_creation_rate` quota. */
  readonly #counted = new WeakSet<Socket>();
  #waitingLogins = 0;

  constructor(deps: HttpApiServerDeps, stopped: AbortSignal) {
    this.#deps = deps;
    this.#stopped = stopped;
    this.#security = httpApiSecurity(deps.config);
    this.#bodies = new RequestBodyReader(deps.codecs, new LargeProduceRequestLimiter(deps));
    this.#streams = new ServerSentEventStreams(deps);
    stopped.addEventListener('abort', () =>
      this.#open.forEach((request) => request.abort(stopped.reason)),
    );
  }

  serve(
    route: Route,
    handler: AnyRouteHandler,
  ): (reply: FastifyReply, origin: ConnectionPeer) => Promise<void> {
    const { quotas } = this.#deps;
    const readInput = createRouteInputParser(route);
    const showsRecords = 'values' in route.input.shape;
    const quota = route.content
      ? 'producer_byte_rate'
      : showsRecords
        ? 'consumer_byte_rate'
        : undefined;
    // Caches the JSON of responses that many callers share. Handlers mark those with
    // `Object.freeze`.
    const encoded = new WeakMap<object, Buffer>();
    const respond = (reply: FastifyReply, origin: ConnectionPeer): Promise<void> =>
      this.#inSession(route, reply, origin, async (admitted) => {
        const { request } = reply;
        const { caller, signal, reservation, warnings } = admitted;
        await this.#throttle(
          caller,
          request.socket,
          quota === undefined ? 0 : quotas.delayMs(caller, quota, QUOTA_WAIT_MAX_MS),
        );
        const body = await this.#bodies.read(
          request.raw,
          reply.raw,
          route.content ? RECORDS_BODY_BYTES_MAX : BODY_BYTES_MAX,
          route.content ? caller : undefined,
        );
        await this.#waitForTurn(caller, request);
        signal.throwIfAborted();
        if (route.content) quotas.charge(caller, 'producer_byte_rate', body.length);
        const call = { body, ...admitted };
        // The cast is safe: `RouteHandlers` ties each handler's type to the schema of its route.
        const input = readInput(request, body, warnings) as never;
        const handle = async (): Promise<unknown> => handler(input, call);
        const result = await (route.method === 'GET'
          ? withFailoverRetries(this.#deps, handle, signal)
          : handle());
        if (route.isStream)
          return this.#streams.send(
            result as AsyncIterable<ServerSentStreamEvent<unknown>>,
            reply,
            call,
          );
        if (showsRecords) signal.throwIfAborted();
        const answer = result ?? {};
        const isShared = warnings.size === 0 && Object.isFrozen(answer);
        let bytes = isShared ? encoded.get(answer) : undefined;
        if (bytes === undefined) {
          const output = withWarnings(route.output.parse(answer), warnings);
          const text = (showsRecords ? stringifyWithRawJson : JSON.stringify)(output);
          if (showsRecords) quotas.charge(caller, 'consumer_byte_rate', text.length);
          // Send bytes: given a string, the socket would keep both it and an encoded copy.
          bytes = Buffer.from(`${text}\n`);
          if (isShared && typeof answer === 'object') encoded.set(answer, bytes);
        }
        reservation.set(bytes.length);
        return void reply.type('application/json; charset=utf-8').send(bytes);
      });
    if (!route.isStream) return respond;
    return (reply, origin) =>
      respond(reply, origin).catch((error: unknown) => this.#streams.askToReconnect(error, reply));
  }

  /**
   * Like `serve`, for a handler that parses its own input and serializes its own response, as those
   * of the schema registry API do.
   */
  serveText(
    mediaType: string,
    bodyBytesMax: number,
    handler: (request: FastifyRequest, call: HttpRequestContext) => Promise<string>,
  ): (reply: FastifyReply, origin: ConnectionPeer) => Promise<void> {
    return (reply, origin) =>
      this.#inSession({}, reply, origin, async (admitted) => {
        const { request } = reply;
        await this.#throttle(admitted.caller, request.socket, 0);
        const body = await this.#bodies.read(request.raw, reply.raw, bodyBytesMax);
        await this.#waitForTurn(admitted.caller, request);
        admitted.signal.throwIfAborted();
        const bytes = Buffer.from(await handler(request, { body, ...admitted }));
        admitted.reservation.set(bytes.length);
        void reply.type(mediaType).send(bytes);
      });
  }

  async #inSession(
    route: Pick<Route, 'isOpen'> & { readonly path?: string },
    { request, raw }: FastifyReply,
    { host, tls }: ConnectionPeer,
    work: (call: Omit<HttpRequestContext, 'body'>) => Promise<void>,
  ): Promise<void> {
    const { config, sessions } = this.#deps;
    if (!BEFORE_RESTORE.test(route.path ?? '')) sessions.checkServesClients();
    const { headers } = request;
    const atMs = this.#deps.clock.monotonicMs();
    const from = {
      listener: httpListenerName(config),
      address: `${host}:${request.socket.remotePort ?? 0}`,
      host: canonicalHost(host),
      clientId: headers['client-id']?.toString() ?? '',
      protocol: 'http',
      arrival: () => ({ atMs, isAbandoned: request.socket.destroyed }),
    };
    const applicant = {
      caller: { principal: ANONYMOUS_PRINCIPAL, ...from },
      security: this.#security,
      tls,
    };
    if (headers.authorization !== undefined) await this.#waitForLoginTurn(applicant.caller);
    const login = await this.#logIn(route, applicant, headers.authorization);
    this.#stopped.throwIfAborted();
    this.#checkRoom(this.#open.size);
    const ending = new AbortController();
    const session = login && sessions.open(login, (reason) => ending.abort(reason));
    const onClose = (): void =>
      ending.abort(invalidRequestError('the client has closed the connection'));
    const unwatch = whenResponseClosed(raw, request.socket, onClose);
    this.#open.add(ending);
    const reservation = this.#deps.fetchBudget.responses.reservation();
    try {
      await work({
        caller: { principal: session?.principal ?? ANONYMOUS_PRINCIPAL, ...from },
        applicant,
        login,
        headers,
        signal: ending.signal,
        reservation,
        warnings: new Set(),
      });
    } finally {
      unwatch();
      this.#open.delete(ending);
      session?.close();
      releaseWhenSent(reservation, raw, request.socket);
    }
  }

  /**
   * Authenticates a request. Without credentials, on a route that needs none, it returns undefined
   * instead of failing: a client that asks how to log in must not count as a failed login.
   */
  async #logIn(
    { isOpen }: Pick<Route, 'isOpen'>,
    applicant: UnauthenticatedClient,
    header: string | undefined,
  ): Promise<AuthenticatedLogin | undefined> {
    const { security, tls } = applicant;
    const certificate = tls?.subject ?? tls?.rejection;
    const hasProof = (security.login === 'certificate' ? certificate : header) !== undefined;
    return isOpen && !hasProof && !security.isLoginOptional
      ? undefined
      : this.#deps.logins.withHeader(applicant, header);
  }

  #checkRoom(requests: number): void {
    if (requests < this.#deps.config['max.calls']) return;
    throw new ApiError(
      'THROTTLED',
      'this broker has too many open requests (max.calls): try again later',
    );
  }

  async #waitForLoginTurn(caller: Caller): Promise<void> {
    this.#checkRoom(this.#waitingLogins);
    this.#waitingLogins++;
    await this.#deps.threadBudget.waitForTurn(caller, 'HTTP login');
    this.#waitingLogins--;
  }

  #waitForTurn(caller: Caller, { method, routeOptions }: FastifyRequest): Promise<void> {
    return this.#deps.threadBudget.waitForTurn(caller, `HTTP ${method} ${routeOptions.url ?? ''}`);
  }

  async #throttle(caller: Caller, socket: Socket, delayMs: number): Promise<void> {
    const { quotas, timers } = this.#deps;
    const waitMs = Math.max(delayMs, this.#counted.has(socket) ? 0 : quotas.connect(caller));
    this.#counted.add(socket);
    if (waitMs > 0) await sleepOrYield(timers, waitMs);
  }
}

/** Adds the warnings about a request to those that the route's output has of its own. */
function withWarnings(output: unknown, added: ReadonlySet<string>): unknown {
  if (added.size === 0) return output;
  const fields: { warnings?: readonly string[] } = Object(output);
  return { ...fields, warnings: [...(fields.warnings ?? []), ...added] };
}

function releaseWhenSent(
  reservation: MemoryReservation,
  response: ServerResponse,
  socket: Socket,
): void {
  if (socket.destroyed || response.writableFinished) return reservation.release();
  whenResponseClosed(response, socket, () => reservation.release());
  reservation.stalled(() => {
    socket.destroy();
    reservation.release();
  });
}
