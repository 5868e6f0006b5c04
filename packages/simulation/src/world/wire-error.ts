/** Converts the errors of gRPC handlers to the form that the simulated network carries, and back. */
import { ERROR_CODE_TABLE, ApiError, errorMessageOf } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import { ErrorDetailCodec, errorDetail } from '@relevo/rpc/gen/common/errors';
import type { SimulatedRpcEndStatus } from './simulated-connection.ts';

export function toSimulatedWireError(error: RpcError): SimulatedRpcEndStatus {
  const { status, message, code, detail } = error;
  return { status, message, code, detail: detail?.slice() ?? encodedCode(code) };
}

const encodedCode = (code: ErrorCode | undefined): Uint8Array | undefined =>
  code === undefined
    ? undefined
    : ErrorDetailCodec.encode(errorDetail({ code: ERROR_CODE_TABLE[code].number }));

export const fromSimulatedWireError = (error: SimulatedRpcEndStatus): RpcError =>
  new RpcError(error.status, error.message, { code: error.code, detail: error.detail });

/** Converts what a handler threw to the error that the caller gets. */
export function toRpcError(thrown: unknown): RpcError {
  if (thrown instanceof RpcError) return thrown;
  if (thrown instanceof ApiError) {
    return new RpcError(ERROR_CODE_TABLE[thrown.code].status, thrown.message, {
      code: thrown.code,
    });
  }
  return new RpcError('INTERNAL', errorMessageOf(thrown), { code: 'UNKNOWN_SERVER_ERROR' });
}

/** An operational failure. Anything else that a handler throws is a bug. */
export const isOperationalError = (thrown: unknown): boolean =>
  thrown instanceof RpcError || thrown instanceof ApiError;
