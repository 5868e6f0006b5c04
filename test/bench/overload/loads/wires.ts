/**
 * The four protocols with as little work as possible. The loads get only the CPU that the brokers leave, and hundreds of
 * real clients would starve each other before they troubled a broker.
 */
import { request, type IncomingMessage, type RequestOptions } from 'node:http';
import type { ClientHttp2Session, ClientHttp2Stream } from 'node:http2';
import { connect, type Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { finished } from 'node:stream/promises';
import { connect as connectTls, type SecureContext } from 'node:tls';
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { requestFrame } from '@relevo/kafka-protocol/frames';
import { ProduceApi } from '@relevo/kafka-protocol/gen/apis';
import { produceRequest, topicProduceData } from '@relevo/kafka-protocol/gen/produce-request';
import { generate, parser, type IConnectPacket, type Packet } from 'mqtt-packet';
import type { KafkaMessages } from '../../../lib/kafka-connection.ts';

/** All of Kafka's connections read into it. */
const INPUT = Buffer.alloc(2 ** 18);
const HEAD_BYTES = 4096;
/** Its responses have a header without tags. */
const PRODUCE_VERSION = 8;

const endpointOf = (address: string) => ({
  host: address.split(':')[0],
  port: Number(address.split(':')[1]),
});

const socketTo = (address: string, secureContext?: SecureContext): Socket =>
  (secureContext
    ? connectTls({ ...endpointOf(address), secureContext })
    : connect(endpointOf(address))
  ).setNoDelay();

/** A connection whose answers come in the order of its requests. */
export class Pipeline<Answer> {
  readonly socket: Socket;
  readonly #waiting: [resolve: (answer: Answer) => void, reject: (error: Error) => void][] = [];
  #error = new Error('the broker has closed the connection');

  constructor(socket: Socket) {
    this.socket = socket
      .on('error', (error) => (this.#error = error))
      .on('close', () => this.#waiting.splice(0).forEach(([, reject]) => reject(this.#error)));
  }

  ask(...parts: Uint8Array[]): Promise<Answer> {
    if (this.socket.destroyed) return Promise.reject(this.#error);
    this.socket.cork();
    for (const part of parts) this.socket.write(part);
    process.nextTick(() => this.socket.uncork());
    return new Promise((resolve, reject) => this.#waiting.push([resolve, reject]));
  }

  answered(answer: Answer): void {
    this.#waiting.shift()?.[0](answer);
  }
}

/** Returns a function that gives the current connection, and replaces one that has ended. */
export function reconnecting<Answer>(open: () => Pipeline<Answer>): () => Pipeline<Answer> {
  let current: Pipeline<Answer> | undefined;
  return () => (current?.socket.destroyed === false ? current : (current = open()));
}

/** An answer is the start of a response, from its size on. The rest is dropped. */
export function kafkaPipeline(address: string): Pipeline<Buffer> {
  let [head, read] = [Buffer.alloc(HEAD_BYTES), 0];
  const expected = (): number => (read < 4 ? 4 : 4 + head.readInt32BE());
  const callback = (size: number): boolean => {
    for (let at = 0, end; at < size; at = end) {
      end = Math.min(size, at + expected() - read);
      if (read < HEAD_BYTES) INPUT.copy(head, read, at, end);
      if ((read += end - at) < expected()) continue;
      pipeline.answered(head.subarray(0, read));
      [head, read] = [Buffer.alloc(HEAD_BYTES), 0];
    }
    return true;
  };
  const pipeline = new Pipeline<Buffer>(
    connect({ ...endpointOf(address), noDelay: true, onread: { buffer: INPUT, callback } }),
  );
  return pipeline;
}

export const kafkaFrame = <Request>(
  api: KafkaMessages<Request, unknown>,
  message: Request,
  version: number,
): Uint8Array =>
  requestFrame(api.request, message, {
    apiKey: api.key,
    version,
    correlationId: 1,
    clientId: 'load',
  });

export function produceFrame(
  name: string,
  partitions: readonly number[],
  records: Uint8Array,
): Uint8Array {
  const topicData = [
    topicProduceData({ name, partitionData: partitions.map((index) => ({ index, records })) }),
  ];
  return kafkaFrame(
    ProduceApi,
    produceRequest({ acks: -1, timeoutMs: 30_000, topicData }),
    PRODUCE_VERSION,
  );
}

export async function produce(pipeline: Pipeline<Buffer>, frame: Uint8Array): Promise<void> {
  const { responses } = ProduceApi.response.decode(
    (await pipeline.ask(frame)).subarray(8),
    PRODUCE_VERSION,
  );
  responses[0].partitionResponses.forEach(checkCode);
}

export function checkCode({ errorCode }: { readonly errorCode: number }): void {
  if (errorCode !== 0) throw new Error(errorCodeFromWireNumber(errorCode));
}

/** MQTT 3.1.1. Requests may follow at once, and fail if the broker refuses the connection. */
export function mqttPipeline(
  address: string,
  hello: Omit<IConnectPacket, 'cmd'>,
  tls?: SecureContext,
): Pipeline<Packet> {
  const socket = socketTo(address, tls);
  const pipeline = new Pipeline<Packet>(socket);
  const packets = parser().on('packet', (packet) => {
    if (packet.cmd !== 'connack') pipeline.answered(packet);
    else if (packet.returnCode !== 0) socket.destroy(new Error(`CONNACK ${packet.returnCode}`));
  });
  socket
    .on('data', (bytes) => packets.parse(bytes))
    .write(generate({ cmd: 'connect', keepalive: 0, ...hello }));
  return pipeline;
}

export const publishPacket = (topic: string, payload: Buffer, messageId: number): Buffer =>
  generate({ cmd: 'publish', topic, payload, messageId, qos: 1, dup: false, retain: false });

export const disconnect = ({ socket }: Pipeline<Packet>): void =>
  void socket.end(generate({ cmd: 'disconnect' }));

interface HttpCall extends RequestOptions {
  /** JSON to post. */
  readonly body?: Buffer;
  readonly tls?: SecureContext | undefined;
}

/** Without an `agent`, the call has a connection of its own. Rejects unless the status is 200. */
export async function httpCall(
  address: string,
  { body, tls, ...options }: HttpCall,
): Promise<IncomingMessage> {
  const call = request({
    ...endpointOf(address),
    method: body ? 'POST' : 'GET',
    createConnection: () => socketTo(address, tls),
    ...options,
  });
  if (body) call.setHeader('content-type', 'application/json');
  const response = await new Promise<IncomingMessage>((resolve, reject) =>
    call.on('response', resolve).on('error', reject).end(body),
  );
  if (response.statusCode === 200) return response;
  throw new Error(`${response.statusCode} ${(await text(response)).replace(/^.*"detail":/, '')}`);
}

/** Reads a stream to its end. */
export async function sizeOf(stream: Readable): Promise<number> {
  let bytes = 0;
  await finished(stream.on('data', ({ length }: Buffer) => (bytes += length)));
  return bytes;
}

export const grpcCall = (session: ClientHttp2Session, method: string): ClientHttp2Stream =>
  session.request({
    ':method': 'POST',
    ':path': `/relevo.client.v1.${method}`,
    'content-type': 'application/grpc',
    te: 'trailers',
  });

export function grpcFrame(message: Uint8Array): Buffer {
  const frame = Buffer.concat([Buffer.alloc(5), message]);
  frame.writeUInt32BE(message.length, 1);
  return frame;
}
