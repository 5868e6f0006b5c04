/**
 * Writes records that have ids. Each record is a request of its own in `idempotent-sends.ts`, with its
 * id as the idempotency key, because a repeat may arrive alone or among other records.
 *
 * The ids of one call are claimed together, and its records are written together, so that they
 * share calls and fsyncs. The records with one key are a chain (`append-runs.ts`). Where that
 * breaks, each of the rest waits until the one before it is written.
 */
import { defined } from '@relevo/base/assert';
import { utf8Decode } from '@relevo/base/bytes';
import { ApiError, ERROR_CODE_TABLE } from '@relevo/base/errors';
import { DELIVER_AT_HEADER } from '@relevo/domain/queue-headers';
import { RECORD_ID_LENGTH_MAX, SEND_ONCE_RECORDS_MAX } from '@relevo/domain/record-ids';
import type { RecordHeader } from '@relevo/node/peers/calls/records';
import type { Caller } from '../core/caller.ts';
import { toBase64 } from '../security/passwords.ts';
import type { OrderedBatchChain } from './append-runs.ts';
import { IdempotencyKeyReusedError } from './idempotent-sends.ts';
import type {
  ClaimedIdempotentSend,
  IdempotentSend,
  IdempotentSends,
  IdempotentSendsDeps,
} from './idempotent-sends.ts';
import { choosePartition } from './portions.ts';
import type { RecordToProduce, ProducedRecordReceipt, SendRequest } from './records.ts';

/** Headers that usually differ between two sends of one record, and so do not count as its content. */
const VARYING_HEADERS = [DELIVER_AT_HEADER, 'traceparent', 'tracestate'];
/** The longest header value that is stored with an id. It is the W3C's limit for `tracestate`. */
const VARYING_BYTES_MAX = 512;
const NO_BYTES = new Uint8Array();

export interface RecordWithId extends RecordToProduce, Pick<IdempotentSend, 'store'> {
  readonly id: string;
  /** A number that is the same in all retries of one send, and in no other send. 0: none. */
  readonly sendId: number;
}

export interface DeduplicatedSend extends Pick<
  SendRequest,
  'topic' | 'timeoutMs' | 'receiptTokens'
> {
  readonly records: readonly RecordWithId[];
}

type Outcome = { readonly receipt: ProducedRecordReceipt; readonly isRepeat: boolean } | ApiError;

export interface SendDeduplicatedDeps extends Pick<
  IdempotentSendsDeps,
  'access' | 'image' | 'relay' | 'random'
> {
  readonly keyedSends: IdempotentSends;
}

/**
 * Returns a receipt or a final error for each record. Rejects if a record has failed for a reason
 * that may pass: the caller then repeats the whole call.
 */
export async function sendDeduplicated(
  { access, relay, random, keyedSends }: SendDeduplicatedDeps,
  caller: Caller,
  { records, ...request }: DeduplicatedSend,
): Promise<Outcome[]> {
  access.check(caller, 'produce', 'topic', request.topic);
  checkRecordIds(records);
  const topic = await relay.producer.topic(request.topic, records);
  const layout = relay.producer.layoutOf(topic);
  const sends = records.map((record) => {
    const sendId = record.sendId || Math.floor(random.float() * Number.MAX_SAFE_INTEGER);
    return keyedSendOf(request, record, choosePartition(topic.name, record, layout), sendId);
  });
  const claims = await Promise.allSettled(sends.map((send) => keyedSends.claim(caller, send)));
  return writeInOrder(records, claims);
}

function writeInOrder(
  records: readonly RecordWithId[],
  claims: readonly PromiseSettledResult<ClaimedIdempotentSend>[],
): Promise<Outcome[]> {
  /** For each record key, its chain, and a promise that resolves when its latest record is written or refused. */
  const orders = new Map<string, OrderedBatchChain & { turn: Promise<unknown> }>();
  return Promise.all(
    records.map(({ id, key }, at) => {
      const claim = defined(claims[at], 'a claim for each record');
      if (key === undefined) return write(id, claim);
      const orderKey = toBase64(key);
      const order = orders.get(orderKey) ?? { isBroken: false, turn: Promise.resolve() };
      orders.set(orderKey, order);
      if (claim.status === 'fulfilled') claim.value.begin(order);
      else if (!(claim.reason instanceof IdempotencyKeyReusedError)) order.isBroken = true;
      let onWritten = (): void => undefined;
      const written = new Promise<void>((resolve) => (onWritten = resolve));
      const outcome = order.turn.then(() => write(id, claim, onWritten));
      const turn = Promise.race([written, outcome]);
      order.turn = turn;
      return turn.then(() => outcome);
    }),
  );
}

async function write(
  id: string,
  claim: PromiseSettledResult<ClaimedIdempotentSend>,
  onWritten?: () => void,
): Promise<Outcome> {
  if (claim.status === 'rejected') return finalError(id, claim.reason);
  try {
    const { receipts, isRepeat } = await claim.value.carryOut(onWritten);
    return { receipt: defined(receipts[0], 'a receipt'), isRepeat };
  } catch (error) {
    return finalError(id, error);
  }
}

export function checkRecordIds(records: readonly RecordWithId[]): void {
  if (records.length === 0 || records.length > SEND_ONCE_RECORDS_MAX) {
    const message = `${records.length} records in one call: send from 1 to ${SEND_ONCE_RECORDS_MAX}`;
    throw new ApiError('INVALID_REQUEST', message);
  }
  const at = records.findIndex(({ id }) => id === '' || id.length > RECORD_ID_LENGTH_MAX);
  if (at < 0) return;
  const message = `record ${at} of the call needs an id of 1 to ${RECORD_ID_LENGTH_MAX} characters`;
  throw new ApiError('INVALID_REQUEST', message);
}

/** Splits a record into its content, which a repeat must match, and the rest, which the first send decides. */
function keyedSendOf(
  { topic, timeoutMs, receiptTokens = false }: Omit<DeduplicatedSend, 'records'>,
  { id, store, key, value, headers: all = [], timestampMs }: RecordWithId,
  partition: number,
  sendId: number,
): IdempotentSend {
  const varying = VARYING_HEADERS.map((name) => all.findLast((one) => one.key === name)).filter(
    isStorable,
  );
  const headers = all.filter((header) => !varying.includes(header));
  const fields = [key, value, ...headers.map((header) => header.value)];
  // The names and lengths tell the headers apart, and an absent key or value from an empty one.
  const shape = [headers.map((header) => header.key), fields.map((field) => field?.length)];
  return {
    topic,
    timeoutMs,
    receiptTokens,
    sendId,
    // No HTTP header has a line break, so a record's id never equals an `Idempotency-Key`.
    key: `id\n${id}`,
    store,
    records: [{ key, value, headers }],
    source: [JSON.stringify(shape), ...fields.map((field) => field ?? NO_BYTES)],
    details: {
      partition,
      timestampMs,
      headers: varying.map((header) => [header.key, utf8Decode(header.value ?? NO_BYTES)]),
    },
  };
}

const isStorable = (header: RecordHeader | undefined): header is RecordHeader =>
  header?.value !== undefined &&
  header.value.length <= VARYING_BYTES_MAX &&
  header.value.every((byte) => byte < 0x80);

/** Returns the error to report for the record with this id. Throws it instead if a retry may help. */
function finalError(id: string, error: unknown): ApiError {
  if (!(error instanceof ApiError) || ERROR_CODE_TABLE[error.code].retriable) throw error;
  // The producer id is a broker's own, so it is unknown only while some broker's metadata lags.
  if (error.code === 'UNKNOWN_PRODUCER_ID') throw new ApiError('REQUEST_TIMED_OUT', error.message);
  const name = `id ${JSON.stringify(id)}`;
  if (error instanceof IdempotencyKeyReusedError) {
    const message = `${name} was used for a record with another key, value or headers: send that record unchanged, or use a new id`;
    return new ApiError('DUPLICATE_RESOURCE', message);
  }
  const why =
    error.code === 'PRODUCER_FENCED'
      ? 'the cluster was restored to a moment in the middle of its first send: look whether the topic has the record, and if not, use a new id'
      : error.message;
  return new ApiError(error.code, `${name}: ${why}`);
}
