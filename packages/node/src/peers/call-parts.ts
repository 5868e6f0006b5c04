/** Encodes and batches the requests and responses between brokers; see `coordinators.proto`. */
import { utf8Encode } from '@relevo/base/bytes';
import { ApiError, ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import { RPC_MESSAGE_BYTES_MAX } from '@relevo/base/limits';
import type { RpcStreamSender, Timers } from '@relevo/base/ports';
import { callPart } from '@relevo/rpc/gen/cluster/coordinators';
import type { CallBatch, CallPart } from '@relevo/rpc/gen/cluster/coordinators';
import { parseBrokerCallJson } from './calls/schema.ts';

const ATTACHMENT = '$attachment';
/** Calls and answers are batched into one message up to this size. */
const BATCH_BYTES = 1024 * 1024;
const PART_OVERHEAD_BYTES = 256;

export function encodeBrokerCallValue(id: number, name: string, value: unknown): CallPart {
  const attachments: Uint8Array[] = [];
  const json = value === undefined ? '' : JSON.stringify(detach(value, attachments));
  return callPart({ id, name, json, attachments });
}

export function decodeBrokerCallValue({ json, attachments }: CallPart): unknown {
  if (json === '') return undefined;
  if (attachments.length === 0) return parseBrokerCallJson(json);
  return parseBrokerCallJson(json, (_, inner: unknown) =>
    typeof inner === 'object' && inner !== null && ATTACHMENT in inner
      ? attachments[Number(inner[ATTACHMENT])]
      : inner,
  );
}

export const encodeBrokerCallError = (id: number, { code, message }: ApiError): CallPart =>
  callPart({ id, error: ERROR_CODE_TABLE[code].number, message });

export const decodeBrokerCallError = ({ error, message }: CallPart): ApiError | undefined =>
  error === 0 ? undefined : new ApiError(errorCodeFromWireNumber(error), message);

/**
 * Returns a copy of `value` whose byte arrays are moved to `attachments`. A replacer for
 * `JSON.stringify` would come too late, because Buffers turn themselves into JSON first.
 */
function detach(value: unknown, attachments: Uint8Array[]): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (value instanceof Uint8Array) return { [ATTACHMENT]: attachments.push(value) - 1 };
  if (Array.isArray(value)) return value.map((item) => detach(item, attachments));
  const copy: Record<string, unknown> = {};
  for (const [key, inner] of Object.entries(value)) copy[key] = detach(inner, attachments);
  return copy;
}

/** Batches the calls or answers of one event-loop turn, and sends them together. */
export class BrokerCallOutbox {
  readonly #stream: RpcStreamSender<CallBatch>;
  readonly #timers: Timers;
  #parts: CallPart[] = [];
  #bytes = 0;

  constructor(stream: RpcStreamSender<CallBatch>, timers: Timers) {
    this.#stream = stream;
    this.#timers = timers;
  }

  /**
   * Queues a call or an answer for sending. Throws an ApiError if it does not fit into a message.
   */
  add(part: CallPart): void {
    const { json } = part;
    // Assume the UTF-8 worst case of three bytes per character. Only long JSON is encoded to get
    // its exact size.
    const jsonBytes = json.length < BATCH_BYTES ? 3 * json.length : utf8Encode(json).length;
    let bytes = PART_OVERHEAD_BYTES + jsonBytes;
    for (const attachment of part.attachments) bytes += 8 + attachment.length;
    if (bytes > RPC_MESSAGE_BYTES_MAX) {
      const message = `a message between brokers would need more than ${RPC_MESSAGE_BYTES_MAX} bytes: ask for less at a time`;
      throw new ApiError('MESSAGE_TOO_LARGE', message);
    }
    if (this.#bytes + bytes > BATCH_BYTES) this.#send();
    if (this.#parts.length === 0) this.#timers.soon(this.#send);
    this.#parts.push(part);
    this.#bytes += bytes;
  }

  readonly #send = (): void => {
    const parts = this.#parts;
    this.#parts = [];
    this.#bytes = 0;
    if (parts.length > 0) this.#stream.send({ parts });
  };
}
