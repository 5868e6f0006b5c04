/**
 * Keeps responses within the client's maximum gRPC message size. A larger response would break the
 * stream, and SDKs that do not report their limit would retry forever.
 */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { LEGACY_BATCH_BYTES_MAX, LEGACY_RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import { readBatchHeader } from '@relevo/record/batch-header';
import { FetchResponseCodec, Isolation } from '@relevo/rpc/gen/client/fetch';
import type { FetchRequest, FetchResponse, FetchedPartition } from '@relevo/rpc/gen/client/fetch';
import { FETCH_BYTES_MAX } from '@relevo/services/core/fetch-request-handler';
import { receiveLimitAdvice } from '@relevo/services/core/request-limits';

/**
 * The largest gRPC message that the first release of the SDK accepts. That release does not report
 * its limit, but can be recognized because its fetches have no isolation level.
 */
const FIRST_SDK_BYTES_MAX = LEGACY_BATCH_BYTES_MAX + 64 * 1024;
/**
 * Encoding overhead of the `batches` field: its protobuf tag and length, and the growth of the
 * enclosing partition's length prefix.
 */
const BATCHES_FIELD_BYTES = 16;
const NO_BYTES = new Uint8Array(0);

/** Returns the response, with MESSAGE_TOO_LARGE in place of a batch above the receive limit. */
export function replaceBatchesAboveReceiveLimit(
  request: FetchRequest,
  response: FetchResponse,
): FetchResponse {
  const isFirstSdk = request.isolation === Isolation.ISOLATION_UNSPECIFIED;
  const bytesMax =
    request.receiveBytesMax || (isFirstSdk ? FIRST_SDK_BYTES_MAX : LEGACY_RPC_MESSAGE_BYTES_MAX);
  // A response exceeds the fetch's byte limits only if it holds a single, oversized batch.
  const askedBytes = Math.min(request.maxBytes || FETCH_BYTES_MAX, FETCH_BYTES_MAX);
  const large = response.partitions.find(
    ({ batches }) => batches.length > Math.max(askedBytes, bytesMax / 2),
  );
  if (large === undefined) return response;
  const replaced = (fields: Partial<FetchedPartition>): FetchResponse => ({
    ...response,
    partitions: response.partitions.map((one) =>
      one === large ? { ...one, batches: NO_BYTES, ...fields } : one,
    ),
  });
  const { length } = large.batches;
  const otherBytes = FetchResponseCodec.encode(replaced({})).length + BATCHES_FIELD_BYTES;
  if (otherBytes + length <= bytesMax) return response;
  const { baseOffset, nextOffset } = readBatchHeader(large.batches);
  const message =
    `the batch at offset ${baseOffset} has ${length} bytes, but ${receiveLimitAdvice(bytesMax)}. ` +
    `To skip the batch, start at offset ${nextOffset}`;
  return replaced({ error: ERROR_CODE_TABLE.MESSAGE_TOO_LARGE.number, message, aborted: [] });
}
