/** A connection to the Kafka listener of a broker, without a client library. */
import { once } from 'node:events';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import type { ConnectionOptions } from 'node:tls';
import { FrameReader, requestFrame } from '@relevo/kafka-protocol/frames';
import { SaslAuthenticateApi, SaslHandshakeApi } from '@relevo/kafka-protocol/gen/apis';
import type { MessageCodec } from '@relevo/kafka-protocol/wire';

const API_VERSIONS = 18;
const RESPONSE_BYTES_MAX = 2 ** 30;

export interface KafkaMessages<Request, Response> {
  readonly key: number;
  readonly request: MessageCodec<Request>;
  readonly response: MessageCodec<Response>;
}

export class KafkaConnection {
  readonly socket: Socket;
  clientId = 'test';
  readonly #waiting = new Map<number, (frame: Uint8Array) => void>();
  readonly #failed: ((error: Error) => void)[] = [];
  #next = 1;

  private constructor(socket: Socket) {
    this.socket = socket;
    const reader = new FrameReader(RESPONSE_BYTES_MAX, (frame) => {
      const id = new DataView(frame.buffer, frame.byteOffset).getInt32(0);
      this.#waiting.get(id)?.(frame);
      this.#waiting.delete(id);
    });
    socket.on('data', (bytes) => reader.push(bytes));
    socket.on('error', () => undefined);
    socket.once('close', () => {
      for (const fail of this.#failed) fail(new Error('the broker has closed the connection'));
    });
  }

  /** `first` is sent before the TLS handshake. */
  static async open(
    address: string,
    tls?: ConnectionOptions,
    { first, ...from }: { first?: string; localAddress?: string } = {},
  ): Promise<KafkaConnection> {
    const colon = address.lastIndexOf(':');
    const host = address.slice(0, colon);
    const socket = connect({
      ...from,
      host,
      port: Number(address.slice(colon + 1)),
      noDelay: true,
    });
    await once(socket, 'connect');
    if (first !== undefined) await new Promise((done) => socket.write(first, done));
    return new KafkaConnection(tls ? connectTls({ ...tls, socket, host }) : socket);
  }

  call<Request, Response>(
    { key: apiKey, request, response }: KafkaMessages<Request, Response>,
    message: Request,
    version: number = request.versions[1],
  ): Promise<Response> {
    const correlationId = this.#next++;
    const header = { apiKey, version, correlationId, clientId: this.clientId };
    this.socket.write(requestFrame(request, message, header));
    return new Promise((resolve, reject) => {
      if (this.socket.destroyed) reject(new Error('the broker has closed the connection'));
      this.#failed.push(reject);
      this.#waiting.set(correlationId, (frame) => {
        const hasTags = version >= response.flexibleFrom && apiKey !== API_VERSIONS;
        resolve(response.decode(frame.subarray(hasTags ? 5 : 4), version));
      });
    });
  }

  /** Logs in with PLAIN. */
  async logIn(user: string, password: string) {
    await this.call(SaslHandshakeApi, { mechanism: 'PLAIN' });
    return this.authenticate(`\0${user}\0${password}`);
  }

  authenticate(message: string) {
    return this.call(SaslAuthenticateApi, { authBytes: Buffer.from(message) });
  }

  close(): void {
    this.socket.destroy();
  }
}
