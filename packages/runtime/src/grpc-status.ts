/** Converts errors to gRPC and back: the gRPC status, plus Relevo's error code and details in trailers. */
import { Metadata, status as grpcStatus } from '@grpc/grpc-js';
import type { StatusObject } from '@grpc/grpc-js';
import {
  ERROR_CODE_TABLE,
  ApiError,
  errorCodeFromWireNumber,
  errorMessageOf,
} from '@relevo/base/errors';
import type { ErrorCode, GrpcStatus } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import { ErrorDetailCodec, errorDetail } from '@relevo/rpc/gen/common/errors';

/** Contains an encoded ErrorDetail. */
const DETAIL_TRAILER = 'relevo-error-bin';
/** The name of the error code, readable for people. */
const CODE_TRAILER = 'relevo-error';
/** Error messages are cut to this length. They travel in HTTP/2 trailers, whose size peers limit. */
const MESSAGE_LENGTH_MAX = 2000;
/** How grpc-js refuses a message because of its size. */
const TOO_LARGE = /^Received message larger than max/;
/**
 * How grpc-js reports HTTP/2's ENHANCE_YOUR_CALM. A server on Node.js 24 or later sends that at its limit of
 * streams, if a call arrives together with the cancellation that makes room for it.
 */
const NO_FREE_STREAM = /^Bandwidth exhausted/;

/** Whether this is an expected failure. Anything else that a handler throws is a bug. */
export const isExpectedRpcFailure = (thrown: unknown): boolean =>
  thrown instanceof RpcError || thrown instanceof ApiError;

/** The error that the caller gets when a handler throws. */
export function toRpcError(thrown: unknown): RpcError {
  if (thrown instanceof RpcError) return thrown;
  if (thrown instanceof ApiError) {
    return new RpcError(ERROR_CODE_TABLE[thrown.code].status, thrown.message, {
      code: thrown.code,
    });
  }
  return new RpcError('INTERNAL', errorMessageOf(thrown), { code: 'UNKNOWN_SERVER_ERROR' });
}

/** Converts an error of a handler that was written for grpc-js. */
export function fromGrpcFailure(thrown: unknown): RpcError {
  const { code, details } = thrown as Partial<StatusObject>;
  if (typeof code !== 'number') return toRpcError(thrown);
  return new RpcError(nameOf(code), details ?? errorMessageOf(thrown));
}

/** The status that a server sends for an error. */
export function toGrpcStatus(error: RpcError): StatusObject {
  const metadata = new Metadata();
  const detail = error.detail ?? encodedCode(error);
  if (error.code !== undefined) metadata.set(CODE_TRAILER, error.code);
  if (detail !== undefined) metadata.set(DETAIL_TRAILER, Buffer.from(detail));
  const details = wellFormed(error.message.slice(0, MESSAGE_LENGTH_MAX));
  return { code: grpcStatus[error.status], details, metadata };
}

const encodedCode = ({ code }: RpcError): Uint8Array | undefined =>
  code === undefined
    ? undefined
    : ErrorDetailCodec.encode(errorDetail({ code: ERROR_CODE_TABLE[code].number }));

/** Removes half of a surrogate pair at the end, which cutting may leave. It would make grpc-js throw. */
const wellFormed = (text: string): string => text.replace(/[\ud800-\udbff]$/, '');

/** The error that a client gets; undefined if the call succeeded. */
export function fromGrpcStatus(
  { code, details, metadata }: StatusObject,
  address: string,
): RpcError | undefined {
  if (code === grpcStatus.OK) return undefined;
  const [detail] = metadata.get(DETAIL_TRAILER);
  const [named] = metadata.get(CODE_TRAILER);
  if (detail instanceof Buffer) {
    const relevoCode = typeof named === 'string' ? codeNamed(named) : codeWithin(detail);
    return new RpcError(nameOf(code), details, { code: relevoCode, detail });
  }
  if (code === grpcStatus.RESOURCE_EXHAUSTED && TOO_LARGE.test(details)) {
    return new RpcError(nameOf(code), shortenConnectionError(details, address), {
      code: 'MESSAGE_TOO_LARGE',
    });
  }
  if (code === grpcStatus.RESOURCE_EXHAUSTED && NO_FREE_STREAM.test(details))
    return new RpcError('UNAVAILABLE', `${address}: the connection had no room for another call`);
  const status = isBroken(code, details) ? 'UNAVAILABLE' : nameOf(code);
  return new RpcError(status, shortenConnectionError(details, address));
}

/** Shortens the messages of grpc-js about failed connections. */
function shortenConnectionError(details: string, address: string): string {
  const reason = /Last error: (?:Error: )?(.*?)(?: \(\S+Z\))?\. Resolution note/.exec(details)?.[1];
  if (reason === 'Failed to connect') return `the connection to ${address} broke while connecting`;
  if (reason !== undefined) return `cannot connect to ${address}: ${reason}`;
  if (details === 'Connection dropped' || details === 'Channel closed before call started')
    return `the connection to ${address} broke`;
  return `${address}: ${details}`;
}

/** Parses an error code's name. Unknown names, as from a newer broker, become UNKNOWN_SERVER_ERROR. */
const codeNamed = (name: string): ErrorCode =>
  name in ERROR_CODE_TABLE ? (name as ErrorCode) : 'UNKNOWN_SERVER_ERROR';

function codeWithin(detail: Uint8Array): ErrorCode | undefined {
  try {
    return errorCodeFromWireNumber(ErrorDetailCodec.decode(detail).code);
  } catch {
    return undefined;
  }
}

const nameOf = (code: number): GrpcStatus => (grpcStatus[code] ?? 'UNKNOWN') as GrpcStatus;

/**
 * Whether grpc-js ended the call because the connection broke. Depending on the timing, it reports this in
 * different ways.
 */
const isBroken = (code: number, details: string): boolean =>
  (code === grpcStatus.INTERNAL &&
    /^(Failed to start HTTP\/2 stream|Received RST_STREAM)/.test(details)) ||
  (code === grpcStatus.CANCELLED && details === 'Call cancelled');
