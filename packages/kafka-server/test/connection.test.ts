/** The limits of connections of Kafka clients, on a socket that a test moves by hand. */
import { SILENT_LOGGER } from '@relevo/base/ports';
import type { Socket } from '@relevo/base/ports';
import { requestFrame } from '@relevo/kafka-protocol/frames';
import {
  DescribeGroupsResponseCodec,
  describeGroupsResponse,
  describedGroup,
  describedGroupMember,
} from '@relevo/kafka-protocol/gen/describe-groups-response';
import {
  HeartbeatRequestCodec,
  heartbeatRequest,
} from '@relevo/kafka-protocol/gen/heartbeat-request';
import {
  HeartbeatResponseCodec,
  heartbeatResponse,
} from '@relevo/kafka-protocol/gen/heartbeat-response';
import type { HeartbeatResponse } from '@relevo/kafka-protocol/gen/heartbeat-response';
import { AccessControl } from '@relevo/services/core/access';
import { createFetchMemoryBudget } from '@relevo/services/core/fetch-budget';
import { ProduceRequestHandler } from '@relevo/services/core/produce-request-handler';
import { SimulatedMetrics } from '@relevo/simulation/simulated-metrics';
import { NON_PRODUCE_REQUEST_BYTES_MAX, defineApiWithCallback } from '#compiled/api';
import type { KafkaApi, SendKafkaResponse } from '#compiled/api';
import {
  RECEIVE_MEMORY_BYTES_MAX,
  PartialRequestMemoryBudget,
} from '#compiled/partial-request-memory-budget';
import { KafkaServerConnection } from '#compiled/connection';
import { expect, test } from 'vitest';
import { PLAINTEXT, withoutSecurity } from './without-security.ts';

const MIB = 2 ** 20;
const BATCH_BYTES = MIB / 4;

class HandSocket implements Socket {
  readonly peer = '198.51.100.7:1';
  readonly local = '192.0.2.1:9092';
  readonly isProxied = false;
  readonly origin = { host: '10.0.0.7' };
  readonly sent: Uint8Array[] = [];
  isPaused = false;
  isOpen = true;
  isRead = true;
  onEnd: () => void = () => undefined;

  send(parts: readonly Uint8Array[]): boolean {
    this.sent.push(...parts);
    return this.isRead;
  }
  pause(): void {
    this.isPaused = true;
  }
  resume(): void {
    this.isPaused = false;
  }
  end(): void {
    this.destroy();
  }
  destroy(): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    this.onEnd();
  }
}

/** A broker whose only API answers when the test says so. */
class Door {
  nowMs = 0;
  readonly arrivals = new PartialRequestMemoryBudget();
  readonly fetchBudget = createFetchMemoryBudget(12 * MIB, {
    clock: { monotonicMs: () => this.nowMs, wallMs: () => this.nowMs },
    timers: { soon: () => undefined, after: () => ({ cancel: () => undefined }) },
    metrics: new SimulatedMetrics(),
  });
  readonly running: SendKafkaResponse<HeartbeatResponse>[] = [];
  readonly warnings: string[] = [];
  readonly #api: KafkaApi;
  readonly #produces: ProduceRequestHandler;

  /** `isPipelined`: it is for producers, whose batches count as `BATCH_BYTES`. */
  constructor({ isPipelined = false, inFlightBytesMax = 1000 * MIB } = {}) {
    const clock = { monotonicMs: () => this.nowMs, wallMs: () => this.nowMs };
    const partitions = { append: () => undefined };
    const metrics = new SimulatedMetrics();
    const open = { access: new AccessControl(), topics: { refusal: () => undefined } };
    this.#produces = new ProduceRequestHandler({
      ...open,
      clock,
      metrics,
      partitions,
      inFlightBytesMax,
    });
    this.#api = defineApiWithCallback({
      key: 12,
      request: HeartbeatRequestCodec,
      response: HeartbeatResponseCodec,
      isPipelined,
      serve: (_, __, respond) => {
        const answered = this.#produces.countForwarded(BATCH_BYTES);
        this.running.push((response) => {
          respond(response);
          answered();
        });
      },
    });
  }

  connect(api: KafkaApi = this.#api): {
    readonly socket: HandSocket;
    readonly connection: KafkaServerConnection;
  } {
    const socket = new HandSocket();
    const silent = (): void => undefined;
    const warn = (_: string, facts: unknown) => void this.warnings.push(JSON.stringify(facts));
    const logger = { ...SILENT_LOGGER, warn, child: () => logger };
    const connection = new KafkaServerConnection(socket, PLAINTEXT, {
      clock: { monotonicMs: () => this.nowMs, wallMs: () => this.nowMs },
      timers: { soon: silent, after: () => ({ cancel: silent }) },
      memory: { acquire: (length) => new Uint8Array(length), release: silent },
      logger,
      arrivals: this.arrivals,
      fetchBudget: this.fetchBudget,
      metrics: { answered: silent },
      apis: new Map([[12, api]]),
      requestBytesMax: 100 * MIB,
      onEnded: silent,
      ...withoutSecurity(),
    });
    socket.onEnd = () => connection.onEnd();
    this.#produces.attach(connection);
    return { socket, connection };
  }

  answer(): void {
    this.running.shift()?.(heartbeatResponse({}));
  }
}

/** The frame has exactly this many bytes after its size. */
function frameOf(bytes = 0): Uint8Array {
  const frame = requestFrame(
    HeartbeatRequestCodec,
    heartbeatRequest({ groupId: 'g', memberId: 'm' }),
    { apiKey: 12, version: 0, correlationId: 1, clientId: '' },
  );
  if (bytes === 0) return frame;
  // What follows a message is ignored.
  const padded = new Uint8Array(4 + bytes);
  padded.set(frame);
  new DataView(padded.buffer).setInt32(0, bytes);
  return padded;
}

test('nothing more is read while a request waits for the one before it', () => {
  const door = new Door();
  const { socket, connection } = door.connect();
  connection.onBytes(frameOf());
  expect([door.running.length, socket.isPaused]).toEqual([1, false]);
  connection.onBytes(frameOf());
  expect([door.running.length, socket.isPaused]).toEqual([1, true]);
  door.answer();
  expect([door.running.length, socket.isPaused]).toEqual([1, false]);
  door.answer();
  expect(socket.sent).toHaveLength(2);
});

test('a client that announces a large request and sends nothing disturbs nobody', () => {
  const door = new Door({ isPipelined: true });
  const silent = Array.from({ length: 100 }, () => door.connect().connection);
  for (const connection of silent) connection.onBytes(Uint8Array.of(6, 0x40, 0, 0, 0));
  const { connection } = door.connect();
  const large = frameOf(0.75 * RECEIVE_MEMORY_BYTES_MAX);
  connection.onBytes(large.subarray(0, 1000));
  connection.onBytes(large.subarray(1000));
  expect(door.running).toHaveLength(1);
});

test('large requests that arrive at the same time are completed one after the other', () => {
  const door = new Door({ isPipelined: true });
  const large = frameOf(0.75 * RECEIVE_MEMORY_BYTES_MAX);
  const half = large.length - 1000;
  const clients = [door.connect(), door.connect(), door.connect()];
  for (const { connection } of clients) connection.onBytes(large.subarray(0, half));
  expect(clients.map(({ socket }) => socket.isPaused)).toEqual([false, true, true]);
  const { connection: small, socket } = door.connect();
  small.onBytes(frameOf());
  expect([door.running.length, socket.isPaused]).toEqual([1, false]);
  clients[0]?.connection.onBytes(large.subarray(half));
  expect(door.running).toHaveLength(2);
  expect(clients.map((one) => one.socket.isPaused)).toEqual([true, false, true]);
  // The second one sends nothing more.
  for (door.nowMs = 1000; door.nowMs <= 5000; door.nowMs += 1000) door.arrivals.review(door.nowMs);
  expect(clients.map((one) => one.socket.isOpen)).toEqual([true, false, true]);
  expect(clients[2]?.socket.isPaused).toBe(false);
  clients[2]?.connection.onBytes(large.subarray(half));
  expect(door.running).toHaveLength(3);
});

test('while producers have too much in flight, new ones wait like the others', () => {
  const door = new Door({ isPipelined: true, inFlightBytesMax: 8 * BATCH_BYTES });
  const batch = frameOf(BATCH_BYTES);
  const clients = Array.from({ length: 40 }, () => door.connect());
  for (const { connection } of clients) connection.onBytes(batch.subarray(0, 1000));
  for (const { connection } of clients) connection.onBytes(batch.subarray(1000));
  // The last one exceeds the limit.
  expect(door.running).toHaveLength(8);
  expect(clients.filter(({ socket }) => socket.isPaused)).toHaveLength(40);
  let answered = 0;
  for (; door.running.length > 0; answered++) {
    expect(door.running.length).toBeLessThanOrEqual(8);
    door.answer();
  }
  expect(answered).toBe(40);
  expect(clients.filter(({ socket }) => socket.isPaused)).toHaveLength(0);
});

test('a small batch of a new producer waits, too', () => {
  const door = new Door({ isPipelined: true });
  const { socket, connection } = door.connect();
  connection.hold();
  connection.onBytes(frameOf());
  expect([door.running.length, socket.isPaused]).toEqual([0, true]);
  connection.release();
  expect([door.running.length, socket.isPaused]).toEqual([1, false]);
});

test('nobody waits for memory that a producer has while it is held', () => {
  const door = new Door({ isPipelined: true });
  const held = door.connect().connection;
  held.onBytes(
    frameOf(RECEIVE_MEMORY_BYTES_MAX + 2 * MIB).subarray(0, RECEIVE_MEMORY_BYTES_MAX + MIB),
  );
  const { connection, socket } = door.connect();
  const request = frameOf(MIB);
  connection.onBytes(request.subarray(0, 1000));
  expect(socket.isPaused).toBe(true);
  held.hold();
  door.arrivals.review(0);
  expect(socket.isPaused).toBe(false);
  connection.onBytes(request.subarray(1000));
  expect(door.running).toHaveLength(1);
});

test('consumers are not held back with the producers', () => {
  const { socket, connection } = new Door().connect();
  connection.onBytes(frameOf());
  connection.hold();
  expect(socket.isPaused).toBe(false);
});

test('when clients leave too much unread, the one that is slow for the longest time is disconnected', () => {
  const door = new Door();
  const slow = [door.connect(), door.connect()];
  for (const { socket, connection } of slow) {
    socket.isRead = false;
    connection.onBytes(frameOf());
    door.answer();
    expect(socket.isPaused).toBe(true);
  }
  const third = door.fetchBudget.responses.reservation();
  third.set(12 * MIB - 100);
  expect(slow.map(({ socket }) => socket.isOpen)).toEqual([true, true]);
  slow[1]?.connection.onDrain();
  third.set(12 * MIB);
  expect(slow.map(({ socket }) => socket.isOpen)).toEqual([false, true]);
});

test('a request above the limit disconnects the client', () => {
  const { socket, connection } = new Door().connect();
  connection.onBytes(Uint8Array.of(0x7f, 0, 0, 0, 1));
  expect(socket.isOpen).toBe(false);
});

test('only producers may send requests that do not fit into a message between brokers', () => {
  const large = frameOf(NON_PRODUCE_REQUEST_BYTES_MAX + 1);
  const producers = new Door({ isPipelined: true });
  producers.connect().connection.onBytes(large);
  expect(producers.running).toHaveLength(1);
  const door = new Door();
  const { socket, connection } = door.connect();
  connection.onBytes(large);
  expect([door.running.length, socket.isOpen]).toEqual([0, false]);
  expect(door.warnings.join()).toContain('use several requests');
});

test.each([
  [60, true],
  [500, false],
])('a small request for %i groups of 1 MiB is answered: %s', (count, isAnswered) => {
  const members = [describedGroupMember({ memberMetadata: new Uint8Array(MIB) })];
  const groups = Array.from({ length: count }, () => describedGroup({ members }));
  const door = new Door();
  const { socket, connection } = door.connect(
    defineApiWithCallback({
      key: 12,
      request: HeartbeatRequestCodec,
      response: DescribeGroupsResponseCodec,
      serve: (_request, _call, respond) => respond(describeGroupsResponse({ groups })),
    }),
  );
  connection.onBytes(frameOf(100));
  expect([socket.sent.length > 0, socket.isOpen]).toEqual([isAnswered, isAnswered]);
  expect(door.warnings.join().includes('ask for fewer')).toBe(!isAnswered);
});

test.each([
  ['TLS', '\x16\x03\x01', 'speaks TLS'],
  ['gRPC', 'PRI * HTTP/2.0', 'the port of listener.grpc'],
  ['HTTP', 'POST / HTTP/1.1', 'the port of listener.http'],
])('a client that speaks %s is disconnected, and the log says what to do', (_, bytes, advice) => {
  const door = new Door();
  const { socket, connection } = door.connect();
  connection.onBytes(Buffer.from(bytes, 'latin1'));
  expect(socket.isOpen).toBe(false);
  expect(door.warnings.join()).toContain(advice);
});
