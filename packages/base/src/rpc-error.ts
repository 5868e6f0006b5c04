import { ApiError, ERROR_CODE_TABLE, errorMessageOf } from './errors.ts';
import { RpcError } from './ports.ts';

/** Converts whatever a handler has thrown into the RpcError that its caller gets. */
export function rpcErrorOf(thrown: unknown): RpcError {
  if (thrown instanceof RpcError) return thrown;
  const code = thrown instanceof ApiError ? thrown.code : 'UNKNOWN_SERVER_ERROR';
  return new RpcError(ERROR_CODE_TABLE[code].status, errorMessageOf(thrown), { code });
}
