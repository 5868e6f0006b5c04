/**
 * Keeps responses within the client's maximum gRPC message size. A larger response would break the
 * stream, and the client might retry forever.
 */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { CLIENT_MESSAGE_BYTES_DEFAULT } from '@relevo/base/limits';
import { readBatchHeader } from '@relevo/record/batch-header';
import { FetchResponseCodec } from '@relevo/rpc/gen/client/fetch';
import type { FetchRequest, FetchResponse, FetchedPartition } from '@relevo/rpc/gen/client/fetch';
import { FETCH_BYTES_MAX } from '@relevo/services/core/fetch-request-handler';
import { receiveLimitAdvice } from '@relevo/services/core/request-limits';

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
  const bytesMax = request.receiveBytesMax || CLIENT_MESSAGE_BYTES_DEFAULT;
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
