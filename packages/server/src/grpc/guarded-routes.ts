/**
 * Enforces authentication and quotas on all gRPC services for clients, before a call's first
 * message is read. An open stream is ended when its login, or a permission that it needs for
 * reading, is revoked.
 */
import { defined } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import type {
  CallContext,
  RpcStreamSender,
  ConnectionPeer,
  InjectableIoPorts,
  RpcRoute,
  StreamEvents,
} from '@relevo/base/ports';
import type { ListenerSecurity } from '@relevo/node/config/listener-security';
import { AccessRevokedError } from '@relevo/services/core/caller';
import type { SecurityServices } from '@relevo/services/security/create-security';
import { quotaPayloadBytes } from '@relevo/services/security/quotas';
import type { AuthenticatedLogin } from '@relevo/services/security/revocable-auth-session-tracker';
import { grpcCaller } from './grpc-caller.ts';
import { GrpcClientAuthenticator } from './grpc-client-authenticator.ts';
import { BYTE_QUOTA_BY_GRPC_METHOD, ThrottledStream } from './throttled-stream.ts';

/** A call that would be throttled for longer than this by a byte-rate quota is refused instead. */
const QUOTA_WAIT_MAX_MS = 10_000;
/** The only gRPC methods that are allowed while a new cluster waits to be restored from a backup. */
const BEFORE_RESTORE: readonly RegExp[] = [
  /\.(Backups|Balancer|Metadata|Moves|Security)\//,
  /\.(Admin|Mirrors)\/(Describe|List)/,
  /\.Admin\/(AlterBrokerSettings|UnregisterBroker|AddVoter|RemoveVoter)$/,
];

export type GrpcAuthAndQuotaCheckDeps = SecurityServices &
  Pick<InjectableIoPorts, 'clock' | 'timers' | 'cryptography' | 'random'>;

/**
 * Wraps the client routes of one listener in authentication and quota checks, and adds the login
 * route. Routes between nodes are left as they are, because they have their own guard.
 */
export function withAuthAndQuotaChecks(
  routes: readonly RpcRoute[],
  security: ListenerSecurity,
  deps: GrpcAuthAndQuotaCheckDeps,
): RpcRoute[] {
  const door = new GrpcClientAuthenticator(security, deps);
  const guard = new RouteGuard(door, deps);
  return [
    door.route(),
    ...routes.map((each) => (each.method.audience === 'client' ? guard.around(each) : each)),
  ];
}

class RouteGuard {
  readonly #door: GrpcClientAuthenticator;
  readonly #deps: GrpcAuthAndQuotaCheckDeps;
  readonly #logins = new WeakMap<CallContext, AuthenticatedLogin>();
  /** Connections that were already charged to the `connection_creation_rate` quota. */
  readonly #counted = new WeakSet<ConnectionPeer>();

  constructor(door: GrpcClientAuthenticator, deps: GrpcAuthAndQuotaCheckDeps) {
    this.#door = door;
    this.#deps = deps;
  }

  around(route: RpcRoute): RpcRoute {
    const { path } = route.method;
    const isForOperators = BEFORE_RESTORE.some((pattern) => pattern.test(path));
    const admit: RpcRoute['admit'] = (asked) => {
      if (!isForOperators) this.#deps.sessions.checkServesClients();
      // Keep the arrival time if the transport has set one, because it may have queued the call
      // since then.
      const context = { ...asked, arrivedMs: asked.arrivedMs ?? this.#deps.clock.monotonicMs() };
      const login = this.#door.loginOf(context);
      return login instanceof Promise
        ? login.then((found) => this.#admit(path, context, found))
        : this.#admit(path, context, login);
    };
    switch (route.kind) {
      case 'unary':
        return {
          ...route,
          kind: 'unary',
          admit,
          handler: (request, context) => {
            // The login was checked when the headers arrived. Check again, as the body may come
            // much later.
            this.#deps.sessions.check(this.#loginOf(context));
            const quota = BYTE_QUOTA_BY_GRPC_METHOD.get(path);
            if (quota !== undefined)
              this.#deps.quotas.charge(grpcCaller(context), quota, quotaPayloadBytes(request));
            return route.handler(request, context);
          },
        };
      case 'serverStream':
        return {
          ...route,
          kind: 'serverStream',
          admit,
          handler: (request, ...call) =>
            this.#session(path, ...call, (...guarded) => ({
              ...route.handler(request, ...guarded),
              onMessage: () => undefined,
            })),
        };
      case 'bidi':
        return {
          ...route,
          kind: 'bidi',
          admit,
          handler: (...call) => this.#session(path, ...call, route.handler),
        };
    }
  }

  #admit(
    path: string,
    asked: CallContext,
    login: AuthenticatedLogin,
  ): CallContext | Promise<CallContext> {
    const { quotas, timers } = this.#deps;
    const context = { ...asked, principal: login.principal, authorization: undefined };
    this.#logins.set(context, login);
    const caller = grpcCaller(context);
    const quota = BYTE_QUOTA_BY_GRPC_METHOD.get(path);
    const waitMs = Math.max(
      quota === undefined ? 0 : quotas.delayMs(caller, quota, QUOTA_WAIT_MAX_MS),
      this.#counted.has(context.origin) ? 0 : quotas.connect(caller),
    );
    this.#counted.add(context.origin);
    return waitMs === 0
      ? context
      : new Promise((resolve) => void timers.after(waitMs, () => resolve(context)));
  }

  #loginOf(context: CallContext): AuthenticatedLogin {
    return defined(this.#logins.get(context), 'the login of an admitted call');
  }

  #session(
    path: string,
    stream: RpcStreamSender<unknown>,
    admitted: CallContext,
    open: (stream: RpcStreamSender<unknown>, context: CallContext) => StreamEvents<unknown>,
  ): StreamEvents<unknown> {
    const login = this.#loginOf(admitted);
    const session = this.#deps.sessions.open(login, (reason) => {
      // If the client's token has merely expired, end the stream with the retriable UNAVAILABLE. A
      // queue worker then reconnects with a new token, and keeps the records that it has locked.
      const hasExpired =
        login.expiresMs !== undefined && reason.code === 'SASL_AUTHENTICATION_FAILED';
      stream.cancel(
        hasExpired ? new RpcError('UNAVAILABLE', reason.message) : new AccessRevokedError(reason),
      );
    });
    const context = { ...admitted, principal: session.principal };
    const quota = BYTE_QUOTA_BY_GRPC_METHOD.get(path);
    const throttled =
      quota &&
      new ThrottledStream(
        stream,
        { caller: grpcCaller(context), quota, onRoom: () => events.onDrain?.() },
        this.#deps,
      );
    let events: StreamEvents<unknown>;
    try {
      events = open(throttled ?? stream, context);
    } catch (error) {
      session.close();
      throw error;
    }
    return {
      onMessage: (message) => events.onMessage(throttled ? throttled.received(message) : message),
      onDrain: () => (throttled ? throttled.drained() : events.onDrain?.()),
      ...(events.onHalfClose && { onHalfClose: () => events.onHalfClose?.() }),
      onEnd: (error) => {
        session.close();
        throttled?.close();
        const { rejection } = context.origin.tls ?? {};
        events.onEnd(
          rejection === undefined
            ? error
            : new AccessRevokedError(new ApiError('SASL_AUTHENTICATION_FAILED', rejection)),
        );
      },
    };
  }
}
