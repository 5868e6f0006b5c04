/** One listener for Kafka clients with APIs that the test answers, and clients that send bytes. */
import type { LogFields, Logger, InjectableIoPorts, Socket } from '@relevo/base/ports';
import { FrameReader, requestFrame } from '@relevo/kafka-protocol/frames';
import {
  ApiVersionsRequestCodec,
  apiVersionsRequest,
} from '@relevo/kafka-protocol/gen/api-versions-request';
import { ListOffsetsApi } from '@relevo/kafka-protocol/gen/apis';
import {
  HeartbeatRequestCodec,
  heartbeatRequest,
} from '@relevo/kafka-protocol/gen/heartbeat-request';
import type { HeartbeatRequest } from '@relevo/kafka-protocol/gen/heartbeat-request';
import {
  HeartbeatResponseCodec,
  heartbeatResponse,
} from '@relevo/kafka-protocol/gen/heartbeat-response';
import { listOffsetsRequest } from '@relevo/kafka-protocol/gen/list-offsets-request';
import { listOffsetsResponse } from '@relevo/kafka-protocol/gen/list-offsets-response';
import {
  ProduceRequestCodec,
  produceRequest,
  topicProduceData,
} from '@relevo/kafka-protocol/gen/produce-request';
import type { ProduceRequest } from '@relevo/kafka-protocol/gen/produce-request';
import { ProduceResponseCodec, produceResponse } from '@relevo/kafka-protocol/gen/produce-response';
import { createFetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import { SimulatedMetrics } from '@relevo/simulation/simulated-metrics';
import { SimulationWorld } from '@relevo/simulation/world';
import { defineApiWithCallback } from '#compiled/api';
import type { KafkaApi, KafkaCall, SendKafkaResponse } from '#compiled/api';
import { kafkaApiVersionsApi } from '#compiled/apis/18-api-versions';
import { PartialRequestMemoryBudget } from '#compiled/partial-request-memory-budget';
import { KafkaServerConnection } from '#compiled/connection';
import { PLAINTEXT, withoutSecurity } from './without-security.ts';

export const PRODUCE = 0;
export const LIST_OFFSETS = 2;
export const HEARTBEAT = 12;
export const API_VERSIONS = 18;
export const REQUEST_BYTES_MAX = 2 * 1024 * 1024;
const ADDRESS = 'broker:9092';

/** A request that waits for its answer. */
export interface Served {
  /** What the client named it: its topic or group. */
  readonly name: string;
  readonly call: KafkaCall;
  isAnswered: boolean;
  answer(options?: { readonly text?: string; readonly onSent?: () => void }): void;
  /** For requests that want no response. */
  finish(): void;
}

/** An answer, as the client sees it. */
export interface Response {
  readonly correlationId: number;
  readonly body: Uint8Array;
}

export class DoorWorld {
  readonly world: SimulationWorld;
  readonly connections: KafkaServerConnection[] = [];
  /** Requests in the order in which they started. */
  readonly served: Served[] = [];
  readonly logged: string[] = [];
  ended = 0;
  readonly #arrivals = new PartialRequestMemoryBudget();
  #client: InjectableIoPorts | undefined;

  constructor(seed: string) {
    this.world = new SimulationWorld({ seed });
  }

  static run(scenario: (door: DoorWorld) => Promise<void>, seed = 'door'): Promise<void> {
    const door = new DoorWorld(seed);
    return door.world.run(async () => {
      await door.#open();
      await scenario(door);
    });
  }

  get names(): readonly string[] {
    return this.served.map(({ name }) => name);
  }

  get connection(): KafkaServerConnection {
    const [connection] = this.connections;
    if (connection === undefined) throw new Error('no connection was accepted');
    return connection;
  }

  /** The request with this name, as soon as it has started. */
  async started(name: string): Promise<Served> {
    await this.until(`${name} has started`, () => this.names.includes(name));
    const found = this.served.find((one) => one.name === name);
    if (found === undefined) throw new Error(`${name} has not started`);
    return found;
  }

  async connect(): Promise<DoorClient> {
    const client = new DoorClient();
    await this.#client?.sockets.connect(ADDRESS, 1_000, (socket) => client.opened(socket));
    await this.until('it is accepted', () => this.connections.length > 0);
    return client;
  }

  until(what: string, condition: () => boolean): Promise<void> {
    return this.world.until(what, condition, 60_000, () => this.names.join(' '));
  }

  /** Long enough for everything that is on the way. */
  settle(): Promise<void> {
    return this.world.sleep(1_000);
  }

  async #open(): Promise<void> {
    const boot = (name: string): Promise<InjectableIoPorts> =>
      new Promise((resolve) => this.world.process(name).boot(resolve));
    const { sockets, clock, timers, memory } = await boot('broker');
    this.#client = await boot('client');
    const logger = this.#logger();
    const apis: ReadonlyMap<number, KafkaApi> = new Map(
      [
        this.#produce(),
        defineApiWithCallback({
          ...ListOffsetsApi,
          serve: (_, __, respond) => timers.soon(() => respond(listOffsetsResponse())),
        }),
        this.#heartbeat(),
        kafkaApiVersionsApi({
          ...withoutSecurity(),
          logger,
          topics: { metadataVersion: 0 },
          apis: () => apis.values(),
        }),
      ].map((api) => [api.key, api]),
    );
    const fetchBudget = createFetchMemoryBudget(2 ** 30, {
      clock,
      timers,
      metrics: new SimulatedMetrics(),
    });
    await sockets.listen(ADDRESS, (socket) => {
      const connection = new KafkaServerConnection(socket, PLAINTEXT, {
        ...withoutSecurity(),
        clock,
        timers,
        memory,
        logger,
        apis,
        requestBytesMax: REQUEST_BYTES_MAX,
        arrivals: this.#arrivals,
        fetchBudget,
        metrics: { answered: () => undefined },
        onEnded: () => {
          this.ended++;
        },
      });
      this.connections.push(connection);
      return connection;
    });
  }

  #produce(): KafkaApi {
    return defineApiWithCallback({
      key: PRODUCE,
      request: ProduceRequestCodec,
      response: ProduceResponseCodec,
      isPipelined: true,
      serve: ({ topicData }: ProduceRequest, call, respond) => {
        this.#serve(topicData[0]?.name ?? '', call, respond, produceResponse());
      },
    });
  }

  /** A group id `throws` makes it fail. */
  #heartbeat(): KafkaApi {
    return defineApiWithCallback({
      key: HEARTBEAT,
      request: HeartbeatRequestCodec,
      response: HeartbeatResponseCodec,
      serve: ({ groupId: name, generationId }: HeartbeatRequest, call, respond) => {
        if (name === 'throws') throw new Error('the handler has a bug');
        // A number that does not fit cannot be encoded.
        this.#serve(name, call, respond, heartbeatResponse({ errorCode: generationId }));
      },
    });
  }

  #serve<Response>(
    name: string,
    call: KafkaCall,
    respond: SendKafkaResponse<Response>,
    response: Response,
  ): void {
    const served: Served = {
      name,
      call,
      isAnswered: false,
      finish: () => respond(undefined),
      answer: ({ onSent } = {}) => {
        served.isAnswered = true;
        respond(response, onSent);
      },
    };
    this.served.push(served);
  }

  #logger(): Logger {
    const log = (event: string, { reason = '' }: LogFields = {}): void =>
      void this.logged.push(`${event}: ${String(reason)}`);
    const logger = { debug: log, info: log, warn: log, error: log, child: (): Logger => logger };
    return logger;
  }
}

/** A client that sends what the test wants. */
export class DoorClient {
  readonly responses: Response[] = [];
  hasEnded = false;
  #socket: Socket | undefined;
  #count = 0;

  get correlationIds(): readonly number[] {
    return this.responses.map(({ correlationId }) => correlationId);
  }

  get socket(): Socket {
    if (this.#socket === undefined) throw new Error('the client is not connected');
    return this.#socket;
  }

  opened(socket: Socket): { onBytes(bytes: Uint8Array): void; onEnd(): void } {
    this.#socket = socket;
    const reader = new FrameReader(2 ** 30, (frame) => {
      const correlationId = new DataView(frame.buffer, frame.byteOffset).getInt32(0);
      this.responses.push({ correlationId, body: frame.subarray(4) });
    });
    return {
      onBytes: (bytes) => reader.push(bytes),
      onEnd: () => {
        this.hasEnded = true;
      },
    };
  }

  send(...bytes: readonly Uint8Array[]): boolean {
    return this.socket.send(bytes);
  }

  /** The frame of a Produce request whose topic is `name`. */
  produce(name: string, { acks = -1, bytes = 0 } = {}): Uint8Array {
    const partitionData = [{ index: 0, records: new Uint8Array(bytes) }];
    const request = produceRequest({
      acks,
      topicData: [topicProduceData({ name, partitionData })],
    });
    return requestFrame(ProduceRequestCodec, request, this.#header(PRODUCE, 9));
  }

  /** Each partition takes 7 bytes. */
  produceTo(name: string, partitions: number): Uint8Array {
    const partitionData = Array.from({ length: partitions }, (_, index) => ({
      index,
      records: null,
    }));
    const topicData = [topicProduceData({ name, partitionData })];
    const request = produceRequest({ acks: -1, topicData });
    return requestFrame(ProduceRequestCodec, request, this.#header(PRODUCE, 9));
  }

  heartbeat(groupId: string, generationId = 0): Uint8Array {
    const request = heartbeatRequest({ groupId, generationId });
    return requestFrame(HeartbeatRequestCodec, request, this.#header(HEARTBEAT, 4));
  }

  listOffsets(): Uint8Array {
    const { request, key } = ListOffsetsApi;
    return requestFrame(request, listOffsetsRequest(), this.#header(key, 7));
  }

  apiVersions(clientSoftwareName = 'test'): Uint8Array {
    const request = apiVersionsRequest({ clientSoftwareName, clientSoftwareVersion: '1' });
    return requestFrame(ApiVersionsRequestCodec, request, this.#header(API_VERSIONS, 3));
  }

  #header(apiKey: number, version: number) {
    return { apiKey, version, correlationId: ++this.#count, clientId: 'test' };
  }
}

/** A frame with another API or version. */
export function relabelled(frame: Uint8Array, apiKey: number, version: number): Uint8Array {
  const changed = frame.slice();
  const view = new DataView(changed.buffer);
  view.setInt16(4, apiKey);
  view.setInt16(6, version);
  return changed;
}

/** The bytes as a frame, with their size. */
export function framed(bytes: Uint8Array, size: number = bytes.length): Uint8Array {
  const frame = new Uint8Array(4 + bytes.length);
  new DataView(frame.buffer).setInt32(0, size);
  frame.set(bytes, 4);
  return frame;
}
