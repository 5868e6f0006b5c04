/** Authenticates gRPC clients: by TLS certificate, `authorization` header, or a ticket from a SASL login. */
import { Buffer } from 'node:buffer';
import { ApiError } from '@relevo/base/errors';
import { createRpcRoute } from '@relevo/base/ports';
import type {
  CallContext,
  RpcStreamSender,
  ConnectionPeer,
  RpcRoute,
  StreamEvents,
  Timers,
} from '@relevo/base/ports';
import { rpcErrorOf } from '@relevo/base/rpc-error';
import type { ListenerSecurity } from '@relevo/node/config/listener-security';
import { LoginService } from '@relevo/rpc/gen/client/security';
import type { AuthenticateRequest, AuthenticateResponse } from '@relevo/rpc/gen/client/security';
import {
  LOGIN_BYTES_MAX,
  LOGIN_TIMEOUT_MS,
  authenticationError,
} from '@relevo/services/security/authenticator';
import type { UnauthenticatedClient } from '@relevo/services/security/authenticator';
import { beginSasl } from '@relevo/services/security/sasl';
import type { SaslDeps, SaslStep } from '@relevo/services/security/sasl';
import type {
  AuthenticatedLogin,
  ConnectionAuthSession,
  RevocableAuthSessionTracker,
} from '@relevo/services/security/revocable-auth-session-tracker';
import { grpcCaller } from './grpc-caller.ts';

const TICKET = 'Ticket ';
/**
 * Limit for SASL logins in progress. Above it the oldest is aborted, so that unauthenticated
 * clients cannot use up the broker's limit on concurrent calls (`max.calls`).
 */
const EXCHANGES_MAX = 1000;

export interface GrpcClientAuthenticatorDeps extends SaslDeps {
  readonly timers: Timers;
  readonly sessions: RevocableAuthSessionTracker;
}

export class GrpcClientAuthenticator {
  readonly #security: ListenerSecurity;
  readonly #deps: GrpcClientAuthenticatorDeps;
  /**
   * Completed logins, by the ticket that the client sends as its `authorization` header. A ticket
   * may travel without TLS, so it is valid only on the connection that obtained it.
   */
  readonly #tickets = new Map<
    string,
    { readonly origin: ConnectionPeer; readonly login: AuthenticatedLogin }
  >();
  /** For each SASL exchange in progress, the function that aborts it. The oldest is first. */
  readonly #exchanges = new Set<() => void>();

  constructor(security: ListenerSecurity, deps: GrpcClientAuthenticatorDeps) {
    this.#security = security;
    this.#deps = deps;
  }

  route(): RpcRoute {
    return {
      ...createRpcRoute(LoginService.authenticate, (stream, context) =>
        this.#authenticate(stream, context),
      ),
      requestBytesMax: LOGIN_BYTES_MAX,
    };
  }

  /** Authenticates a call by its ticket, header or certificate. Throws or rejects on failure. */
  loginOf(context: CallContext): AuthenticatedLogin | Promise<AuthenticatedLogin> {
    const { authorization, origin } = context;
    if (authorization?.startsWith(TICKET) !== true)
      return this.#deps.logins.withHeader(this.#unauthenticatedClientOf(context), authorization);
    const ticket = this.#tickets.get(authorization);
    if (ticket?.origin === origin) return ticket.login;
    // The login ticket has ended, or was issued on another connection. The client may simply have
    // reconnected, so fail with a retriable error that makes it log in again.
    throw new ApiError(
      'LOGIN_UNAVAILABLE',
      'the login has ended, or was made on another connection: log in again. ' +
        "SCRAM cannot pass a proxy that forwards single calls, such as nginx's grpc_pass: " +
        'let the proxy forward TCP, or log in with PLAIN or OAUTHBEARER over TLS',
    );
  }

  #unauthenticatedClientOf(context: CallContext): UnauthenticatedClient {
    return { caller: grpcCaller(context), security: this.#security, tls: context.origin.tls };
  }

  #authenticate(
    stream: RpcStreamSender<AuthenticateResponse>,
    context: CallContext,
  ): StreamEvents<AuthenticateRequest> {
    const { timers, sessions, random } = this.#deps;
    const fail = (error: unknown): void => stream.cancel(rpcErrorOf(error));
    const giveUp = (): void => {
      leave();
      fail(new ApiError('LOGIN_UNAVAILABLE', 'the login took too long: try again'));
    };
    const timer = timers.after(LOGIN_TIMEOUT_MS, giveUp);
    const leave = (): boolean => {
      timer.cancel();
      return this.#exchanges.delete(giveUp);
    };
    if (this.#exchanges.add(giveUp).size > EXCHANGES_MAX) this.#exchanges.values().next().value?.();
    let expected: SaslStep | 'first' | 'nothing' = 'first';
    let session: ConnectionAuthSession | undefined;
    let authorization = '';
    const take = async ({ mechanism, token }: AuthenticateRequest): Promise<void> => {
      if (expected === 'nothing')
        throw new ApiError('ILLEGAL_SASL_STATE', 'the login expects no message now');
      // Check the size again: the route's `requestBytesMax` sees only the compressed size.
      if (token.length > LOGIN_BYTES_MAX)
        throw authenticationError(`a message of a login has at most ${LOGIN_BYTES_MAX} bytes`);
      const step =
        expected === 'first'
          ? beginSasl(this.#deps, this.#unauthenticatedClientOf(context), mechanism)
          : expected;
      expected = 'nothing';
      const answer = await step(Buffer.from(token).toString());
      if ('next' in answer) expected = answer.next;
      else if (leave()) {
        session = sessions.open(answer.login, fail);
        authorization = TICKET + Buffer.from(random.bytes(24)).toString('hex');
        this.#tickets.set(authorization, { origin: context.origin, login: answer.login });
      }
      stream.send({ token: Buffer.from(answer.reply), authorization });
    };
    return {
      onMessage: (request) => void take(request).catch(fail),
      onEnd: () => {
        leave();
        session?.close();
        this.#tickets.delete(authorization);
      },
    };
  }
}
