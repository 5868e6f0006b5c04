/**
 * Stands between a Kafka broker and its clients, and writes down what members of groups ask and
 * what the broker answers.
 */
import { createConnection, createServer, type AddressInfo, type Socket } from 'node:net';
import { HeartbeatRequestCodec } from '@relevo/kafka-protocol/gen/heartbeat-request';
import { HeartbeatResponseCodec } from '@relevo/kafka-protocol/gen/heartbeat-response';
import { JoinGroupRequestCodec } from '@relevo/kafka-protocol/gen/join-group-request';
import { JoinGroupResponseCodec } from '@relevo/kafka-protocol/gen/join-group-response';
import { LeaveGroupRequestCodec } from '@relevo/kafka-protocol/gen/leave-group-request';
import { LeaveGroupResponseCodec } from '@relevo/kafka-protocol/gen/leave-group-response';
import { OffsetCommitRequestCodec } from '@relevo/kafka-protocol/gen/offset-commit-request';
import { OffsetCommitResponseCodec } from '@relevo/kafka-protocol/gen/offset-commit-response';
import type { SyncGroupRequest } from '@relevo/kafka-protocol/gen/sync-group-request';
import { SyncGroupRequestCodec } from '@relevo/kafka-protocol/gen/sync-group-request';
import { SyncGroupResponseCodec } from '@relevo/kafka-protocol/gen/sync-group-response';
import type { VersionedCodec } from '@relevo/kafka-protocol/versioned';

interface Api {
  readonly name: string;
  readonly request: VersionedCodec<unknown>;
  readonly response: VersionedCodec<unknown>;
  /** Headers of these versions end with tagged fields. */
  readonly flexibleFrom: number;
}

const api = (
  name: string,
  request: VersionedCodec<unknown>,
  response: VersionedCodec<unknown>,
  flexibleFrom: number,
): Api => ({ name, request, response, flexibleFrom });

/** By API key. */
const APIS: ReadonlyMap<number, Api> = new Map([
  [8, api('OffsetCommit', OffsetCommitRequestCodec, OffsetCommitResponseCodec, 8)],
  [11, api('JoinGroup', JoinGroupRequestCodec, JoinGroupResponseCodec, 6)],
  [12, api('Heartbeat', HeartbeatRequestCodec, HeartbeatResponseCodec, 4)],
  [13, api('LeaveGroup', LeaveGroupRequestCodec, LeaveGroupResponseCodec, 4)],
  [14, api('SyncGroup', SyncGroupRequestCodec, SyncGroupResponseCodec, 4)],
]);

export interface Exchange {
  readonly api: string;
  readonly version: number;
  readonly client: string;
  /** Since the first request, in ms. */
  readonly askedMs: number;
  answeredMs?: number;
  readonly request: unknown;
  response?: unknown;
}

/**
 * Keeps requests apart, so that the broker handles them in the order in which they are written
 * down.
 */
const PAUSE_MS = 5;

export class RecordingProxy {
  readonly exchanges: Exchange[] = [];
  readonly #target: number;
  readonly #server = createServer((client) => this.#connect(client));
  #startMs = 0;
  #nextMs = 0;

  constructor(target: number) {
    this.#target = target;
  }

  async listen(port: number): Promise<number> {
    await new Promise<void>((resolve) => this.#server.listen(port, '127.0.0.1', resolve));
    return (this.#server.address() as AddressInfo).port;
  }

  close(): void {
    this.#server.close();
  }

  /** Starts a new recording. Returns the exchanges so far. */
  cut(): Exchange[] {
    this.#startMs = 0;
    return this.exchanges.splice(0);
  }

  /**
   * All members have their assignment in the latest generation; `started` has got it after `since`.
   */
  haveSettled(members: readonly string[], started: string | undefined, since: number): boolean {
    let latest = 0;
    const generations = new Map<string, number>();
    this.exchanges.forEach(({ api: name, client, request, response }, index) => {
      if (name === 'JoinGroup') generations.delete(client);
      if (name !== 'SyncGroup' || (response as { errorCode?: number })?.errorCode !== 0) return;
      const { generationId } = request as SyncGroupRequest;
      latest = Math.max(latest, generationId);
      if (client !== started || index >= since) generations.set(client, generationId);
    });
    return members.every((member) => generations.get(member) === latest);
  }

  #sinceStart(): number {
    if (this.#startMs === 0) this.#startMs = performance.now();
    return Math.round(performance.now() - this.#startMs);
  }

  #connect(client: Socket): void {
    const broker = createConnection(this.#target, '127.0.0.1');
    const waiting = new Map<number, Exchange & { readonly decode: (frame: Buffer) => unknown }>();
    let turn = Promise.resolve();
    onFrames(client, (frame) => {
      turn = turn.then(async () => {
        const known = APIS.get(frame.readInt16BE(4));
        if (known !== undefined) {
          const now = performance.now();
          this.#nextMs = Math.max(now, this.#nextMs + PAUSE_MS);
          await new Promise((resolve) => setTimeout(resolve, this.#nextMs - now));
          waiting.set(frame.readInt32BE(8), this.#record(frame, known));
        }
        broker.write(frame);
      });
    });
    onFrames(broker, (frame) => {
      const exchange = waiting.get(frame.readInt32BE(4));
      if (exchange !== undefined) {
        waiting.delete(frame.readInt32BE(4));
        exchange.answeredMs = this.#sinceStart();
        exchange.response = exchange.decode(frame);
      }
      client.write(frame);
    });
    for (const [socket, other] of [
      [client, broker],
      [broker, client],
    ] as const) {
      socket.on('error', () => other.destroy());
      socket.on('close', () => other.destroy());
    }
  }

  #record(frame: Buffer, { name, request, response, flexibleFrom }: Api) {
    const version = frame.readInt16BE(6);
    const clientLength = frame.readInt16BE(12);
    const clientEnd = 14 + Math.max(clientLength, 0);
    const tagged = version >= flexibleFrom ? 1 : 0;
    const exchange = {
      api: name,
      version,
      client: frame.toString('utf8', 14, clientEnd),
      askedMs: this.#sinceStart(),
      request: request.decode(frame.subarray(clientEnd + tagged), version),
    };
    this.exchanges.push(exchange);
    return Object.defineProperty(exchange, 'decode', {
      value: (answer: Buffer) => response.decode(answer.subarray(8 + tagged), version),
    }) as Exchange & { readonly decode: (frame: Buffer) => unknown };
  }
}

/** Calls `use` with each frame, including its length. */
function onFrames(socket: Socket, use: (frame: Buffer) => void): void {
  let rest = Buffer.alloc(0);
  socket.on('data', (chunk: Buffer) => {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length >= 4 && rest.length >= 4 + rest.readInt32BE(0)) {
      const end = 4 + rest.readInt32BE(0);
      use(Buffer.from(rest.subarray(0, end)));
      rest = rest.subarray(end);
    }
  });
}
