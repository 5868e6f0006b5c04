/** Consumers of each protocol that ask for as much as they can. No client library reads ahead for them. */
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Method } from '@relevo/base/ports';
import { requestFrame } from '@relevo/kafka-protocol/frames';
import { FetchApi, ShareFetchApi } from '@relevo/kafka-protocol/gen/apis';
import * as kafka from '@relevo/kafka-protocol/gen/fetch-request';
import { shareFetchRequest } from '@relevo/kafka-protocol/gen/share-fetch-request';
import {
  FetchService,
  consumeRequest,
  fetchPartition,
  fetchRequest,
} from '@relevo/rpc/gen/client/fetch';
import {
  GroupAdminService,
  groupSubscribe,
  groupSubscription,
} from '@relevo/rpc/gen/client/groups';
import { QueuesService, queueSubscription, workRequest } from '@relevo/rpc/gen/client/queues';
import { generate } from 'mqtt-packet';
import type { KafkaMessages } from './kafka-connection.ts';

const maxBytes = 50 * 1024 * 1024;
/** Several requests are sent at once, because the system's buffers can take the first responses. */
const REQUESTS = [...Array(8).keys()];

export interface Wanted {
  /** It serves all protocols. */
  readonly address: string;
  readonly topic: string;
  readonly topicId: string;
  readonly partitions: readonly number[];
  readonly offset: number;
  /** Its group or client id. */
  readonly name: string;
  /** It must start at the earliest offset. */
  readonly queue: string;
}

export const kafkaFetchOf = ({ topicId, partitions, offset: fetchOffset }: Wanted) =>
  kafka.fetchRequest({
    maxBytes,
    minBytes: 1,
    maxWaitMs: 500,
    topics: [
      kafka.fetchTopic({
        topicId,
        partitions: partitions.map((partition) =>
          kafka.fetchPartition({ partition, fetchOffset, partitionMaxBytes: maxBytes }),
        ),
      }),
    ],
  });

export const GREEDY_READERS = {
  kafka: (wanted) => overKafka(wanted.address, FetchApi, () => kafkaFetchOf(wanted)),
  'kafka-share': ({ address, queue, name, topicId, partitions }) =>
    overKafka(address, ShareFetchApi, (shareSessionEpoch) =>
      shareFetchRequest({
        groupId: queue,
        memberId: name,
        shareSessionEpoch,
        maxBytes,
        maxRecords: 10_000,
        maxWaitMs: 5_000,
        topics: [
          {
            topicId,
            partitions: partitions.map((partitionIndex) => ({
              partitionIndex,
              acknowledgementBatches: [],
            })),
          },
        ],
      }),
    ),
  grpc: ({ address, topicId, offset, ...wanted }) => {
    const partitions = wanted.partitions.map((partition) =>
      fetchPartition({ topicId, partition, offset, maxBytes, leaderEpoch: -1 }),
    );
    return overGrpc(
      address,
      FetchService.stream,
      REQUESTS.map((correlationId) =>
        fetchRequest({ correlationId, partitions, maxBytes, receiveBytesMax: maxBytes }),
      ),
    );
  },
  'grpc-consume': ({ address, topic, offset }) =>
    overGrpc(address, FetchService.consume, [
      consumeRequest({ topic, from: { case: 'offset', value: offset } }),
    ]),
  'grpc-group': ({ address, topic, name: group }) => {
    const subscription = groupSubscription({ topics: [topic] });
    const value = groupSubscribe({ group, subscription, start: 'earliest', maxUnprocessed: 1_000 });
    return overGrpc(address, GroupAdminService.consume, [
      { request: { case: 'subscribe', value } },
    ]);
  },
  'grpc-queue': ({ address, topic, queue: group }) =>
    overGrpc(address, QueuesService.work, [
      workRequest({ subscribe: queueSubscription({ group, topics: [topic] }), credit: 10_000 }),
    ]),
  http: ({ address, topic, offset }) =>
    overHttp(address, `GET /v1/topics/${topic}/records?from=${offset}&limit=10000`),
  'http-stream': ({ address, topic, offset }) =>
    overHttp(address, `GET /v1/topics/${topic}/events?from=${offset}`, '', 1),
  'http-queue': ({ address, topic, queue }) =>
    overHttp(
      address,
      `POST /v1/queues/${queue}/take`,
      JSON.stringify({ topic, limit: 1_000, waitMs: 60_000 }),
    ),
  /** It gets only what is written after it has subscribed. */
  mqtt: ({ address, name: clientId }) =>
    overTcp(address, [
      generate({ cmd: 'connect', clientId, keepalive: 0 }),
      generate({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: '#', qos: 0 }] }),
    ]),
} satisfies Record<string, (wanted: Wanted) => Duplex>;

function overTcp(address: string, parts: readonly (Uint8Array | string)[]): Duplex {
  const { hostname, port } = new URL(`tcp://${address}`);
  const socket = connect(Number(port), hostname).on('error', () => undefined);
  for (const part of parts) socket.write(part);
  return socket;
}

function overHttp(address: string, line: string, body = '', count = 3): Duplex {
  const request = `${line} HTTP/1.1\r\nhost: ${address}\r\ncontent-length: ${body.length}\r\n\r\n${body}`;
  return overTcp(address, [request.repeat(count)]);
}

function overKafka<Request>(
  address: string,
  { key: apiKey, request }: Omit<KafkaMessages<Request, never>, 'response'>,
  requestOf: (index: number) => Request,
): Duplex {
  const header = { apiKey, version: request.versions[1], clientId: 'greedy' };
  return overTcp(
    address,
    REQUESTS.map((correlationId) =>
      requestFrame(request, requestOf(correlationId), { ...header, correlationId }),
    ),
  );
}

function overGrpc<Request, Response>(
  address: string,
  method: Method<Request, Response>,
  requests: readonly NoInfer<Request>[],
): Duplex {
  const session = connectHttp2(`http://${address}`).on('error', () => undefined);
  const stream = session.request({
    ':method': 'POST',
    ':path': method.path,
    'content-type': 'application/grpc',
    te: 'trailers',
  });
  for (const request of requests) {
    const message = method.request.encode(request);
    const header = Buffer.alloc(5);
    header.writeUInt32BE(message.length, 1);
    stream.write(Buffer.concat([header, message]));
  }
  return stream.on('error', () => undefined).on('close', () => session.destroy());
}

/** Takes all that a stream has buffered, and returns its size. A plain `read()` gives only one chunk. */
export const readBuffered = (reader: Duplex): number =>
  (reader.read(reader.readableLength || undefined) as Buffer | null)?.length ?? 0;
