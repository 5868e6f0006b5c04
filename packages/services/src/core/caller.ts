import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { ApiError } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import type { Principal } from '@relevo/base/ports';
import { ANONYMOUS_USER_NAME } from '@relevo/base/rights';
import type { AclCallerIdentity } from '@relevo/base/rights';
import type { Caller } from '@relevo/node/peers/calls/common';

export type { Caller };

export const userNameOfPrincipal = (principal: Principal): string =>
  principal.kind === 'user' ? principal.name : ANONYMOUS_USER_NAME;

export function auditActorOf({ principal, host = '' }: Caller): AclCallerIdentity {
  const { roles = [], isAdmin = false } = principal.kind === 'user' ? principal : {};
  return { user: userNameOfPrincipal(principal), roles, isAdmin, host };
}

/**
 * Makes a caller from a stored identity, for work that a broker does on behalf of a client that may
 * be gone.
 */
export const callerFromIdentity = ({
  user: name,
  roles,
  isAdmin,
  host,
}: AclCallerIdentity): Caller => ({
  principal: { kind: 'user', name, roles, isAdmin },
  listener: '',
  address: host,
  host,
  clientId: '',
  protocol: 'cluster',
});

/** Normalizes an IPv6 address, which has many spellings. Other hosts are returned unchanged. */
export const canonicalHost = (host: string): string =>
  host.includes(':') && URL.canParse(`x://[${host}]`)
    ? new URL(`x://[${host}]`).hostname.slice(1, -1)
    : host;

/**
 * The error that ends a stream when its client's permission or credentials are revoked. For
 * credentials, the status is UNAVAILABLE, so the client knows that its in-flight requests may have
 * taken effect. After an authentication error, it would assume that they had not.
 */
export class AccessRevokedError extends RpcError {
  constructor({ code, message }: ApiError) {
    const isRight = ERROR_CODE_TABLE[code].status === 'PERMISSION_DENIED';
    super(isRight ? 'PERMISSION_DENIED' : 'UNAVAILABLE', message, isRight ? { code } : {});
  }
}
