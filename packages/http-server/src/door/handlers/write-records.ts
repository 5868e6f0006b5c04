import { assert } from '@relevo/base/assert';
import { utf8Encode } from '@relevo/base/bytes';
import { ApiError } from '@relevo/base/errors';
import type { ValidatedHttpRouteInput, HttpRouteOutput } from '@relevo/http-api/api';
import { IDEMPOTENCY_KEY_LENGTH_MAX } from '@relevo/http-api/limits';
import type { NamedJobSendResult } from '@relevo/queues/names/named-job-writer';
import { undefinedIfNotFound } from '@relevo/schema/json-records';
import type {
  SchemaEncodedSend,
  KeyAndValueSchemaIds,
} from '@relevo/services/relay/idempotent-sends';
import type {
  ProducedRecordReceipt,
  SendRequest,
  TraceContext,
} from '@relevo/services/relay/records';
import { withTraceHeaders } from '@relevo/services/relay/traced-records';
import { warningsField } from '../call.ts';
import type { HttpRequestContext, HttpApiServerDeps } from '../call.ts';
import { checkedCopiedHttpHeaderBytes, copiedHttpHeaders } from '../kept-headers.ts';
import type { CopiedHttpHeaders } from '../kept-headers.ts';
import { invalidRequestError } from '../problems.ts';
import { bodyFormatOf, mediaTypeOf, parseHttpBodyRecords } from '../record-bodies.ts';
import type { BodyFormat, HttpSubmittedRecord } from '../record-bodies.ts';
import { parseTraceHeaders } from '../trace-headers.ts';
import {
  rawBodyWarnings,
  serializationWarnings,
  recordFieldWarnings,
  splitBodyWarnings,
} from '../write-warnings.ts';

export async function handleWriteRecordsRequest(
  deps: HttpApiServerDeps,
  input: ValidatedHttpRouteInput<'writeRecords'>,
  { caller, headers, body, reservation }: HttpRequestContext,
): Promise<HttpRouteOutput<'writeRecords'>> {
  const { relay, keyedSends, recordCodec, schemas, timers, clock } = deps;
  const { topic, jobId, replaceIn = '' } = input;
  const choices = [input.keySchemaId, input.valueSchemaId, input.keyMessage, input.valueMessage];
  // Only a given choice is added, so that brokers of every release find a repeat's options equal.
  if (input.schemaIdIn !== undefined) choices.push(input.schemaIdIn);
  if (!input.encode && choices.some((choice) => choice !== undefined))
    throw invalidRequestError('a schema or message is chosen only for encoding: add ?encode=true');
  const warnings: string[] = [];
  const kept = copiedHttpHeaders(headers, input.keepHeaders, warnings);
  const { format, records } = await readBody(input, { headers, body }, timers, warnings);
  if (kept.length > 0)
    deps.quotas.charge(
      caller,
      'producer_byte_rate',
      checkedCopiedHttpHeaderBytes(kept, records.length),
    );
  const key = headers['idempotency-key']?.toString();
  if (key !== undefined && (key === '' || key.length > IDEMPOTENCY_KEY_LENGTH_MAX))
    throw invalidRequestError(
      `an Idempotency-Key has 1 to ${IDEMPOTENCY_KEY_LENGTH_MAX} characters: use a UUID, for example`,
    );
  if (jobId === undefined && replaceIn !== '')
    throw invalidRequestError('?replaceIn needs a ?jobId');
  if (jobId !== undefined && (records.length > 1 || key !== undefined))
    throw invalidRequestError(
      'nothing was written: with ?jobId, send one record, and no Idempotency-Key',
    );
  const trace = parseTraceHeaders(headers, (warning) => warnings.push(warning));
  const request = { topic, records, receiptTokens: input.tokens };
  const encode = async (planned?: KeyAndValueSchemaIds): Promise<SchemaEncodedSend> => {
    const ids = planned ?? (await chooseSchemas(schemas, caller, input));
    const messages = { key: input.keyMessage, value: input.valueMessage };
    // A repeat is encoded as its first attempt was, even if the topic now asks for a choice.
    const schemaIdIn = input.schemaIdIn ?? (planned && 'payload');
    const encoding = { topic, ids, messages, schemaIdIn, reservation };
    return { schemaIds: ids, records: await recordCodec.encode(caller, records, encoding) };
  };
  const options = [format, input.key, input.partition, ...(input.encode ? choices : [])];
  if (input.keepHeaders !== undefined) options.push(input.keepHeaders);
  const encoded = async (): Promise<SendRequest> => ({
    ...request,
    records: withHeaders(input.encode ? (await encode()).records : records, kept),
  });
  let receipts: readonly JobReceipt[];
  if (jobId !== undefined)
    receipts = await writeJob(deps, caller, { ...(await encoded()), jobId, replaceIn, trace });
  else if (key === undefined) receipts = await relay.send(caller, await encoded(), trace);
  else
    receipts = await keyedSends.send(caller, {
      key,
      source: [utf8Encode(JSON.stringify(options)), body],
      encode: input.encode ? encode : undefined,
      // A repeat uses the first attempt's headers, because a webhook signs each delivery anew.
      details: kept.length > 0 ? { headers: kept } : undefined,
      trace,
      ...request,
    });
  const settings = relay.producer.settingsOf(topic);
  warnings.push(...recordFieldWarnings(records, { topic, settings, nowMs: clock.wallMs() }));
  return {
    receipts: receipts.map((receipt) => ({ timestamp: receipt.timestampMs, ...receipt })),
    ...warningsField(warnings),
  };
}

/** Parses the body, and adds its warnings. An error repeats the warnings so far, so that one correction is enough. */
async function readBody(
  input: ValidatedHttpRouteInput<'writeRecords'>,
  { headers, body }: Pick<HttpRequestContext, 'headers' | 'body'>,
  timers: HttpApiServerDeps['timers'],
  warnings: string[],
): Promise<{ format: BodyFormat; records: HttpSubmittedRecord[] }> {
  const mediaType = mediaTypeOf(headers['content-type']);
  try {
    const format = bodyFormatOf(input, mediaType, body);
    const records = await parseHttpBodyRecords(body, format, input, timers);
    if (format === 'split-lines') warnings.push(...splitBodyWarnings(body));
    warnings.push(
      ...(format === 'raw'
        ? rawBodyWarnings(body, mediaType, input.raw)
        : serializationWarnings(records)),
    );
    return { format, records };
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    throw new ApiError(error.code, [error.message, ...warnings].join('; '));
  }
}

function withHeaders(
  records: SendRequest['records'],
  kept: CopiedHttpHeaders,
): SendRequest['records'] {
  if (kept.length === 0) return records;
  const added = kept.map(([key, value]) => ({ key, value: utf8Encode(value) }));
  return records.map((record) => ({ ...record, headers: [...(record.headers ?? []), ...added] }));
}

type JobReceipt = ProducedRecordReceipt & Partial<Omit<NamedJobSendResult, 'receipt'>>;

/** Writes a record with a name. An HTTP request is a send of its own, so it has no `sendId`. */
async function writeJob(
  { namedSends, relay, clock }: HttpApiServerDeps,
  caller: HttpRequestContext['caller'],
  {
    jobId,
    replaceIn,
    trace,
    ...request
  }: SendRequest & { jobId: string; replaceIn: string; trace: TraceContext | undefined },
): Promise<JobReceipt[]> {
  const room = {
    wallMs: clock.wallMs(),
    batchBytes: relay.producer.settingsOf(request.topic).maxMessageBytes,
  };
  const traced = trace ? withTraceHeaders(request.records, trace, room) : request.records;
  const records = traced.map((record) => ({ ...record, id: '', sendId: 0, jobId, replaceIn }));
  return (await namedSends.send(caller, { ...request, records })).map((outcome) => {
    if (outcome instanceof ApiError) throw outcome;
    assert('receipt' in outcome, 'a send without a sendId needs no second call');
    const { receipt, ...facts } = outcome;
    return { ...receipt, ...facts };
  });
}

/**
 * Picks the schema ids for encoding keys and values: those in the request, or else the latest of
 * the topic's subjects. A key or value whose subject does not exist is stored as it is.
 */
async function chooseSchemas(
  schemas: HttpApiServerDeps['schemas'],
  caller: HttpRequestContext['caller'],
  { topic, keySchemaId, valueSchemaId }: ValidatedHttpRouteInput<'writeRecords'>,
): Promise<KeyAndValueSchemaIds> {
  const latest = (part: string): Promise<number | undefined> =>
    schemas
      .getText(caller, { topic, subject: `${topic}-${part}` })
      .then(({ id }) => id, undefinedIfNotFound);
  const [key, value] = await Promise.all([
    keySchemaId ?? latest('key'),
    valueSchemaId ?? latest('value'),
  ]);
  if (key !== undefined || value !== undefined) return { key, value };
  throw new ApiError(
    'RESOURCE_NOT_FOUND',
    `nothing was written: there is no subject "${topic}-value" or "${topic}-key": register a schema, or choose one with ?valueSchemaId=`,
  );
}
