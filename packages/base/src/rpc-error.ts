import { ApiError, ERRORS, messageOf } from './errors.ts';
import { RpcError } from './ports.ts';

/** Converts whatever a handler has thrown into the RpcError that its caller gets. */
export function rpcErrorOf(thrown: unknown): RpcError {
  if (thrown instanceof RpcError) return thrown;
  const code = thrown instanceof ApiError ? thrown.code : 'UNKNOWN_SERVER_ERROR';
  return new RpcError(ERRORS[code].status, messageOf(thrown), { code });
}
