/** Sends records to a URL. A partition has one request under way at a time, which keeps its order. */
import { createHash } from 'node:crypto';
import { z } from 'zod';
import type { ConnectorFactory, Sink, SinkRecord } from '../../connector.ts';
import {
  parseConnectorSettings,
  countSetting,
  oneOrMoreSetting,
  timeoutSetting,
} from '../../pipeline/settings.ts';
import { pipelineResourcesOf, redactedUrlWithPathDigest } from '../../targets/targets.ts';
import type { ConnectorWithResources } from '../../targets/targets.ts';
import { bufferOf, decode, stringifyJsonLosslessly } from '../../values.ts';
import { CONNECTOR_TLS_SETTINGS_SCHEMA } from '../tls.ts';
import { HttpSinkRecordAttemptLimiter } from './attempts.ts';
import { HttpSinkClient } from './endpoint.ts';
import type { HttpSinkRequest } from './endpoint.ts';

export const TEMPLATE = `# Sends each record to a URL: at least once, with an Idempotency-Key.
name: orders-to-http
topics: [orders]
sink:
  kind: http
  url: \${HTTP_URL}
  # headers:
  #   Authorization: Bearer \${HTTP_TOKEN}
  # batch: 500 # up to so many records in a request, as a JSON array
  # timeout: 30s
  # attempts: 5 # then the record follows onError; the default is to try without end
  # deliveredStatuses: [409] # if the receiver answers so to a request that it already has
# After the status 400, 413, 422 or 431. Default: stop.
# onError: { deadLetterTopic: orders-refused }
`;

const STATUSES = oneOrMoreSetting(
  z.coerce.number('use statuses from 200 to 599, such as [409, 410]').int().min(200).max(599),
).default([]);

const SETTINGS = z
  .strictObject({
    url: z.url({ protocol: /^https?$/, error: 'use a URL that begins with https:// or http://' }),
    method: z.enum(['POST', 'PUT', 'PATCH']).default('POST'),
    headers: z
      .record(
        z
          .string()
          .regex(/^(?!(content-length|transfer-encoding|idempotency-key)$)[\w!#$%&'*+.^`|~-]+$/i),
        z.string('put it in quotes').regex(/^[\t -~]*$/, 'use one line of ASCII'),
        'use "Name: value", without Content-Length, Transfer-Encoding and Idempotency-Key',
      )
      .default({}),
    batch: countSetting.optional(),
    timeout: timeoutSetting.default(30_000),
    attempts: countSetting.optional(),
    deliveredStatuses: STATUSES,
    refusedStatuses: STATUSES,
    tls: CONNECTOR_TLS_SETTINGS_SCHEMA.optional(),
  })
  .refine(
    (given) => !given.deliveredStatuses.some((status) => given.refusedStatuses.includes(status)),
    'put a status into only one of deliveredStatuses and refusedStatuses',
  );

type IdOf = (offset: number) => string;

export const create: ConnectorFactory<Sink<SinkRecord> & ConnectorWithResources> = (
  given,
  { name },
) => {
  const { batch, attempts: limit, ...settings } = parseConnectorSettings(SETTINGS, given);
  const endpoint = new HttpSinkClient(settings);
  const attemptsByPartition = new Map<string, HttpSinkRecordAttemptLimiter>();
  return {
    targets: pipelineResourcesOf('writes', 'URL', [redactedUrlWithPathDigest(settings.url)]),
    batchRecords: batch ?? 1,
    convert: (record) => record,
    open({ topic, topicId, timelineAt, partition, signal }) {
      const idOf: IdOf = (offset) =>
        `${name}:${timelineAt?.(offset) ?? topicId}:${partition}:${offset}`;
      const place = `${topic} ${topicId} ${partition}`;
      if (limit !== undefined && !attemptsByPartition.has(place))
        attemptsByPartition.set(place, new HttpSinkRecordAttemptLimiter(limit));
      const attempts = attemptsByPartition.get(place);
      // The worker opens the partition again after each failure.
      endpoint.reconnect();
      return {
        async write(records) {
          if (attempts?.isRepeat(records)) endpoint.reconnect();
          try {
            if (batch === undefined)
              for (const record of records) await endpoint.send(single(record, idOf), signal);
            else if (records.length > 0) await sendBatch(endpoint, records, idOf, signal);
          } catch (error) {
            throw attempts?.failed(records, error) ?? error;
          }
        },
      };
    },
    check: async (signal) => [await endpoint.check(signal)],
    close: () => Promise.resolve(endpoint.close()),
  };
};

async function sendBatch(
  endpoint: HttpSinkClient,
  records: readonly SinkRecord[],
  idOf: IdOf,
  signal: AbortSignal,
): Promise<void> {
  const status = await endpoint.send(several(records, idOf), signal);
  if (status < 400 || records.length === 1) return;
  // The receiver reports a duplicate, but may have only some of these records. Resend each half.
  const half = records.length >> 1;
  await sendBatch(endpoint, records.slice(0, half), idOf, signal);
  await sendBatch(endpoint, records.slice(half), idOf, signal);
}

function single(record: SinkRecord, idOf: IdOf): HttpSinkRequest {
  const { topic, partition, offset, timestamp, key, value } = record;
  return {
    body: value ?? '',
    headers: {
      'idempotency-key': idOf(offset),
      'relevo-topic': topic,
      'relevo-partition': partition,
      'relevo-offset': offset,
      'relevo-timestamp': timestamp,
      ...(key !== null && { 'relevo-key': percentEncoded(key) }),
      ...(value === null && { 'relevo-tombstone': 'true' }),
    },
  };
}

function several(records: readonly SinkRecord[], idOf: IdOf): HttpSinkRequest {
  const items = records.map(({ topic, partition, offset, timestamp, key, value }) => ({
    id: idOf(offset),
    topic,
    partition,
    offset,
    timestamp,
    ...field('key', key),
    ...field('value', value),
  }));
  // The idempotency key covers the ids of all records. A retried batch may contain additional
  // records, and the receiver must not discard it as a duplicate.
  const hash = createHash('sha256').update(items.map(({ id }) => id).join());
  return {
    body: stringifyJsonLosslessly(items),
    headers: { 'idempotency-key': hash.digest('hex') },
  };
}

function field(name: string, bytes: Uint8Array | null): Record<string, unknown> {
  const value = decode(bytes);
  return { [value instanceof Uint8Array ? `${name}Base64` : name]: value };
}

const percentEncoded = (bytes: Uint8Array): string =>
  bufferOf(bytes)
    .toString('latin1')
    .replace(/[^\w.~-]/g, (byte) => `%${byte.charCodeAt(0).toString(16).padStart(2, '0')}`);
