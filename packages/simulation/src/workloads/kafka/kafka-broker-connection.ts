/** One connection of a client of the Kafka protocol. Responses come in the order of the requests. */
import type { InjectableIoPorts, Socket, SocketEvents, TimerHandle } from '@relevo/base/ports';
import { FrameReader, requestFrame } from '@relevo/kafka-protocol/frames';
import { apiVersionsRequest } from '@relevo/kafka-protocol/gen/api-versions-request';
import {
  ApiVersionsApi,
  SaslAuthenticateApi,
  SaslHandshakeApi,
} from '@relevo/kafka-protocol/gen/apis';
import { Decoder } from '@relevo/kafka-protocol/wire';
import type { MessageCodec } from '@relevo/kafka-protocol/wire';
import type { SimulatedUserAccount } from '../../checkers/revocations.ts';
import { currentSimulationObserver } from '../../world/observer.ts';

export interface SimulatedKafkaApiCodecs<Request, Response> {
  readonly key: number;
  readonly request: MessageCodec<Request>;
  readonly response: MessageCodec<Response>;
}

interface AnyApi {
  readonly key: number;
  readonly request: { readonly versions: readonly [min: number, max: number] };
}

const RESPONSE_BYTES_MAX = 2 ** 30;
/** `socket.connection.setup.timeout.ms` */
const CONNECT_TIMEOUT_MS = 3_000;

/** The connection broke, or a request got no answer in time. What was asked may have been done. */
export class KafkaDisconnected extends Error {
  override readonly name = 'KafkaDisconnected';
}

export type SimulatedKafkaClientLibrary = 'apache-kafka-java' | 'librdkafka';

export interface KafkaBrokerConnectionOptions {
  readonly ports: Pick<InjectableIoPorts, 'sockets' | 'timers'>;
  readonly address: string;
  readonly clientId: string;
  /** The client software that this connection names in ApiVersions. Default: one that brokers do not know. */
  readonly software?: SimulatedKafkaClientLibrary | undefined;
  /** Logs in with PLAIN. Default: no login. */
  readonly account?: SimulatedUserAccount | undefined;
  /** After this time without a response the connection is closed, as by Kafka's clients. */
  readonly requestTimeoutMs: number;
  /** Which of the versions that both sides know to use. */
  readonly choose: (apiKey: number, min: number, max: number) => number;
  /** The broker has broken the protocol. */
  readonly onWrong: (error: unknown) => void;
  /** Called once, when the connection has ended or could not be made. */
  readonly onEnd?: () => void;
}

interface Waiting {
  readonly correlationId: number;
  readonly timer: TimerHandle;
  readonly settle: (response: Uint8Array | KafkaDisconnected) => void;
}

export class KafkaBrokerConnection {
  readonly #options: KafkaBrokerConnectionOptions;
  readonly #waiting: Waiting[] = [];
  readonly #versions = new Map<number, readonly [min: number, max: number]>();
  #socket: Socket | undefined;
  #requests = 0;
  #isOpen = true;

  private constructor(options: KafkaBrokerConnectionOptions) {
    this.#options = options;
  }

  /** Rejects with a KafkaDisconnected. */
  static async open(options: KafkaBrokerConnectionOptions): Promise<KafkaBrokerConnection> {
    const link = new KafkaBrokerConnection(options);
    const { ports, address, requestTimeoutMs } = options;
    try {
      const timeoutMs = Math.min(requestTimeoutMs, CONNECT_TIMEOUT_MS);
      await ports.sockets.connect(address, timeoutMs, (socket) => link.#opened(socket));
    } catch (error) {
      link.close();
      throw new KafkaDisconnected(`${address}: cannot connect`, { cause: error });
    }
    const request = apiVersionsRequest({
      clientSoftwareName: options.software ?? 'simulated',
      clientSoftwareVersion: '1',
    });
    const [, newest] = ApiVersionsApi.response.versions;
    const { apiKeys } = await link.#call(ApiVersionsApi, request, newest, requestTimeoutMs);
    for (const { apiKey, minVersion, maxVersion } of apiKeys) {
      link.#versions.set(apiKey, [minVersion, maxVersion]);
    }
    if (options.account !== undefined) await link.#logIn(options.account);
    return link;
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** The version in which the next request will be sent. */
  versionOf(api: AnyApi): number {
    const [min, max] = this.#versions.get(api.key) ?? [0, -1];
    const [oldest, newest] = api.request.versions;
    const from = Math.max(min, oldest);
    const to = Math.min(max, newest);
    if (from > to) throw new Error(`${this.#options.address} does not serve API ${api.key}`);
    return this.#options.choose(api.key, from, to);
  }

  /** Rejects with a KafkaDisconnected. */
  call<Request, Response>(
    api: SimulatedKafkaApiCodecs<Request, Response>,
    request: Request,
    timeoutMs: number = this.#options.requestTimeoutMs,
  ): Promise<Response> {
    return this.#call(api, request, this.versionOf(api), timeoutMs);
  }

  close(): void {
    this.#socket?.destroy();
    this.#end('closed');
  }

  async #logIn({ username, password }: SimulatedUserAccount): Promise<void> {
    const { address, requestTimeoutMs } = this.#options;
    await this.#call(SaslHandshakeApi, { mechanism: 'PLAIN' }, 1, requestTimeoutMs);
    const authBytes = Buffer.from(`\0${username}\0${password}`);
    const { errorCode, errorMessage } = await this.call(SaslAuthenticateApi, { authBytes });
    if (errorCode === 0) return;
    this.close();
    throw new KafkaDisconnected(`${address}: ${errorMessage}`);
  }

  #opened(socket: Socket): SocketEvents {
    this.#socket = socket;
    const reader = new FrameReader(RESPONSE_BYTES_MAX, (frame) => this.#onResponse(frame));
    return {
      onBytes: (bytes) => {
        if (this.#isOpen) reader.push(bytes);
      },
      onEnd: () => this.#end('the connection has ended'),
    };
  }

  async #call<Request, Response>(
    {
      key: apiKey,
      request: encoder,
      response: decoder,
    }: SimulatedKafkaApiCodecs<Request, Response>,
    request: Request,
    version: number,
    timeoutMs: number,
  ): Promise<Response> {
    const { clientId, address } = this.#options;
    const correlationId = ++this.#requests;
    const facts = { apiKey, version, correlationId, clientId };
    const frame = requestFrame(encoder, request, facts);
    const response = await this.#send(frame, correlationId, timeoutMs);
    if (response instanceof KafkaDisconnected) throw response;
    const header = new Decoder(response, true, 4);
    if (version >= decoder.flexibleFrom && apiKey !== ApiVersionsApi.key) header.skipTagged();
    try {
      const body = decoder.decode(response.subarray(header.position), version);
      currentSimulationObserver()?.received(body);
      return body;
    } catch (error) {
      const what = `${address}: the response of API ${apiKey}, version ${version}, is malformed`;
      this.#options.onWrong(new Error(what, { cause: error }));
      throw error;
    }
  }

  #send(
    frame: Uint8Array,
    correlationId: number,
    timeoutMs: number,
  ): Promise<Uint8Array | KafkaDisconnected> {
    const { ports, address } = this.#options;
    return new Promise((settle) => {
      if (!this.#isOpen) {
        settle(new KafkaDisconnected(`${address}: the connection has ended`));
        return;
      }
      const timer = ports.timers.after(timeoutMs, () => {
        this.#socket?.destroy();
        this.#end(`no response in ${timeoutMs} ms`);
      });
      this.#waiting.push({ correlationId, timer, settle });
      this.#socket?.send([frame]);
    });
  }

  #onResponse(frame: Uint8Array): void {
    const waiting = this.#waiting.shift();
    const correlationId = new Decoder(frame, false).int32();
    if (waiting?.correlationId !== correlationId) {
      const expected = waiting?.correlationId ?? 'none';
      const what = `response ${correlationId} came, but ${expected} was next`;
      this.#options.onWrong(new Error(`${this.#options.address}: ${what}`));
      return;
    }
    waiting.timer.cancel();
    waiting.settle(frame);
  }

  #end(reason: string): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#options.onEnd?.();
    const error = new KafkaDisconnected(`${this.#options.address}: ${reason}`);
    for (const { timer, settle } of this.#waiting.splice(0)) {
      timer.cancel();
      settle(error);
    }
  }
}
