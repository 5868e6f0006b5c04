import { ERRORS } from '@relevo/base/errors';
import type { ApiError } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import type { Principal } from '@relevo/base/ports';
import { ANONYMOUS_NAME } from '@relevo/base/rights';
import type { Actor } from '@relevo/base/rights';
import type { Arrival } from '../lifecycle/change-order.ts';

/**
 * Who asks for an operation. A door makes one per connection or stream, and passes it as the first
 * argument of every service. Work that goes on at another broker carries it there.
 */
export interface Caller {
  readonly principal: Principal;
  /** The name under which brokers advertise their addresses to this client. */
  readonly listener: string;
  /** host:port of the client, which any proxy may have told. */
  readonly address: string;
  /** Its proved IP address, as `canonicalHost` gives it. Brokers below metadata.version 9 pass none on. */
  readonly host?: string;
  /** What the client calls itself; empty: nothing. */
  readonly clientId: string;
  /** The door's name for its protocol, such as `grpc` or `kafka`. */
  readonly protocol: string;
  /** Its client does not know THROTTLING_QUOTA_EXCEEDED, so the door makes it wait instead. */
  readonly waitsForQuota?: boolean;
  /** For a single request that may change metadata. It is not passed on to other brokers. */
  readonly arrival?: (() => Arrival) | undefined;
}

export const userOf = (principal: Principal): string =>
  principal.kind === 'user' ? principal.name : ANONYMOUS_NAME;

export function actorOf({ principal, host = '' }: Caller): Actor {
  const { roles = [], isAdmin = false } = principal.kind === 'user' ? principal : {};
  return { user: userOf(principal), roles, isAdmin, host };
}

/** The caller of work that a broker does for a client that may be gone. */
export const callerFor = ({ user: name, roles, isAdmin, host }: Actor): Caller => ({
  principal: { kind: 'user', name, roles, isAdmin },
  listener: '',
  address: host,
  host,
  clientId: '',
  protocol: 'cluster',
});

/** An IPv6 address has many spellings. */
export const canonicalHost = (host: string): string =>
  host.includes(':') && URL.canParse(`x://[${host}]`)
    ? new URL(`x://[${host}]`).hostname.slice(1, -1)
    : host;

/**
 * Ends a stream whose caller has lost a right or its login. The second looks like a broken connection: requests
 * may be under way, and a refusal would say that they had no effect.
 */
export class Revocation extends RpcError {
  constructor({ code, message }: ApiError) {
    const isRight = ERRORS[code].status === 'PERMISSION_DENIED';
    super(isRight ? 'PERMISSION_DENIED' : 'UNAVAILABLE', message, isRight ? { code } : {});
  }
}
