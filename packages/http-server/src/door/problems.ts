/** Errors as `application/problem+json` (RFC 9457). */
import { STATUS_CODES } from 'node:http';
import { ApiError, ERROR_CODE_TABLE, errorMessageOf } from '@relevo/base/errors';
import type { ErrorCode, GrpcStatus } from '@relevo/base/errors';
import type { Logger } from '@relevo/base/ports';
import type { HttpProblemDetails } from '@relevo/http-api/api';
import { BrokersDownError } from '@relevo/services/core/admin';
import { IdempotencyKeyReusedError } from '@relevo/services/relay/idempotent-sends';
import { errorCodes } from 'fastify';

const STATUSES: Partial<Record<GrpcStatus, number>> = {
  INVALID_ARGUMENT: 400,
  UNAUTHENTICATED: 401,
  PERMISSION_DENIED: 403,
  NOT_FOUND: 404,
  OUT_OF_RANGE: 410,
  RESOURCE_EXHAUSTED: 429,
  INTERNAL: 500,
  DEADLINE_EXCEEDED: 504,
};
const DETAIL_LENGTH_MAX = 2_000;

/** An ApiError with an explicit HTTP status, instead of the one derived from its error code. */
export class HttpError extends ApiError {
  readonly status: number;

  constructor(status: number, message: string, code: ErrorCode = 'INVALID_REQUEST') {
    super(code, message);
    this.status = status;
  }
}

export const invalidRequestError = (message: string): ApiError =>
  new ApiError('INVALID_REQUEST', message);

export function toProblemDetails(thrown: unknown, logger: Logger): HttpProblemDetails {
  const error = asApiError(thrown, logger);
  const status = statusOf(error);
  const detail = error.message.slice(0, DETAIL_LENGTH_MAX);
  return {
    title: STATUS_CODES[status] ?? '',
    status,
    code: error.code,
    detail,
    retriable: status === 503 || (error.retriable && status !== 404),
  };
}

function statusOf(error: ApiError): number {
  if (error instanceof HttpError) return error.status;
  if (error instanceof IdempotencyKeyReusedError) return 422;
  if (error instanceof BrokersDownError) return 503;
  if (error.code === 'MESSAGE_TOO_LARGE') return 413;
  return STATUSES[ERROR_CODE_TABLE[error.code].status] ?? (error.retriable ? 503 : 409);
}

function asApiError(error: unknown, logger: Logger): ApiError {
  if (error instanceof ApiError) return error;
  if (error instanceof errorCodes.FST_ERR_CTP_INVALID_MEDIA_TYPE)
    return new HttpError(
      415,
      'the header Content-Type is not a media type such as application/json',
    );
  // Client errors raised by fastify itself keep their HTTP status.
  if (error instanceof Error && 'statusCode' in error && Number(error.statusCode) < 500)
    return new HttpError(Number(error.statusCode), error.message);
  logger.error('an HTTP request failed', { error });
  return new ApiError(
    'UNKNOWN_SERVER_ERROR',
    `the broker failed to handle the request (${errorMessageOf(error)}): see its log`,
  );
}
