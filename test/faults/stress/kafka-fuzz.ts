/**
 * Sends requests that no real client would send to the Kafka listener of a cluster. Each connection sends some valid
 * ones, which must be answered, then a damaged one, which may end the connection, then another valid one. Beside them
 * run clients that send one byte at a time, and well-behaved clients, which must notice nothing.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { ZERO_UUID } from '@relevo/base/ids';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { Relevo } from '@relevo/client';
import { FrameReader, requestFrame } from '@relevo/kafka-protocol/frames';
import {
  ApiVersionsRequestCodec,
  apiVersionsRequest,
} from '@relevo/kafka-protocol/gen/api-versions-request';
import { ApiVersionsResponseCodec } from '@relevo/kafka-protocol/gen/api-versions-response';
import { Decoder } from '@relevo/kafka-protocol/wire';
import { int32At } from '@relevo/record/ints';
import { ClientHistory } from '@relevo/simulation/history';
import { SimulatedKafkaClient } from '@relevo/simulation/kafka/kafka-client';
import { SimulatedKafkaProducer } from '@relevo/simulation/kafka/kafka-producer';
import { SimulatedKafkaConsumer } from '@relevo/simulation/kafka/kafka-reader';
import { Prng } from '@relevo/simulation/prng';
import { type Figures, percentile } from '../../lib/figures.ts';
import type { TestCluster } from '../../lib/cluster.ts';
import { until } from '../../lib/wait.ts';
import { KafkaRequests } from './kafka-requests.ts';
import type { AnnouncedApi, Known, Made } from './kafka-requests.ts';
import { memoryOver, metric, residentBytes } from './probe.ts';

const FUZZED = 'fuzzed';
const HEALTHY = 'healthy';
/** Connections at a time. */
const AT_ONCE = 64;
/** By then the broker has compiled its code, and has most topics and groups: only what it needs after that counts. */
const WARM_UP_SHARE = 0.3;
/** A long run prints a line after this many requests. */
const PROGRESS_EVERY = 250_000;
const VALID_MAX = 20;
/** A valid request without an answer after this time counts as forgotten. */
const ANSWER_WITHIN_MS = 20_000;
/** How long a connection waits for the answer to a damaged request. */
const TIMEOUT_MS = 100;
const SLOW_CLIENTS = 10;
const SLOW_BYTE_MS = 20;
const HEARD_MAX = 50;
const RESPONSE_BYTES_MAX = 2 ** 28;
const API_VERSIONS = 18;
/** The correlation id of the request after the damaged one. */
const LAST_PING = 0;
/** A producer that wants no answer learns of an error by the end of its connection. */
const ENDING: ReadonlySet<string> = new Set(['none', 'perhaps']);

export interface KafkaFuzzOptions {
  readonly requests: number;
  readonly seed: string;
  /** For the well-behaved clients. */
  readonly ports: InjectableIoPorts;
  /** Makes the brokers collect their garbage. Default: the run waits for minutes until they do. */
  readonly collectGarbage?: () => void;
}

export async function fuzzKafka(
  cluster: TestCluster,
  relevo: Relevo,
  { requests: wanted, seed, ports, collectGarbage }: KafkaFuzzOptions,
): Promise<Figures> {
  const addresses = cluster.brokers.map(({ kafkaAddress }) => kafkaAddress);
  const prng = new Prng(seed);
  const config = { 'retention.bytes': 10_000_000 };
  const { topicId } = await relevo.admin.createTopic({ topic: FUZZED, partitions: 3, config });
  await relevo.admin.createTopic({ topic: HEALTHY, partitions: 3 });
  const known: Known = { topic: FUZZED, topicId, heard: [] };
  const announced = await announcedBy(addresses[0] ?? '');
  const requests = new KafkaRequests(prng.split('requests'), announced, known);
  const pids = cluster.brokers.map(({ pid }) => pid);
  const connectionsBefore = await connections(cluster);
  const healthy = new HealthyClients(ports, addresses, prng.split('healthy'));
  await healthy.isUp();
  let before: readonly number[] | undefined;

  const seen = {
    sent: 0,
    answered: 0,
    closed: 0,
    survived: 0,
    silent: 0,
    forgotten: 0,
    undecodable: 0,
  };
  let isOver = false;
  const worker = async (): Promise<void> => {
    while (seen.sent < wanted) {
      const session = new Session(prng.pick(addresses), requests, known, prng);
      const { sent, outcome, answered, undecodable } = await session.run();
      seen.sent += sent;
      seen.answered += answered;
      seen.undecodable += undecodable;
      seen[outcome] += 1;
      if (seen.sent >= PROGRESS_EVERY && seen.sent % PROGRESS_EVERY < sent) {
        const mib = (await residentBytes(cluster)).map((bytes) => Math.round(bytes / 2 ** 20));
        const seconds = Math.round((performance.now() - startedMs) / 1000);
        console.log(
          `  ${seen.sent} requests in ${seconds} s; the brokers use ${mib.join(', ')} MiB`,
        );
      }
      if (seen.sent > wanted * WARM_UP_SHARE) before ??= await residentBytes(cluster);
    }
  };
  const slow = async (): Promise<void> => {
    while (!isOver) await sendSlowly(prng.pick(addresses), requests.valid().frame, () => isOver);
  };
  const crawling = Array.from({ length: SLOW_CLIENTS }, slow);
  const startedMs = performance.now();
  await Promise.all(Array.from({ length: AT_ONCE }, worker));
  const seconds = (performance.now() - startedMs) / 1000;
  isOver = true;
  await Promise.all(crawling);
  const { anomalies, acknowledgedMs, failed } = await healthy.stop();
  collectGarbage?.();
  const over = await memoryOver(cluster, before ?? []);
  const lost = cluster.brokers.filter(({ pid, running }, at) => !running || pid !== pids[at]);
  const open = await connectionsLeft(cluster, connectionsBefore);
  return {
    fuzzKafkaRequests: seen.sent,
    fuzzKafkaPerSecond: seen.sent / seconds,
    fuzzKafkaMessages: requests.targets.length,
    fuzzKafkaAnswered: seen.answered,
    fuzzKafkaClosed: seen.closed,
    fuzzKafkaSurvived: seen.survived,
    fuzzKafkaSilent: seen.silent,
    fuzzKafkaForgotten: seen.forgotten,
    fuzzKafkaUndecodable: seen.undecodable,
    fuzzKafkaBrokersLost: lost.length,
    fuzzKafkaErrorLines: errorLines(cluster),
    fuzzKafkaWarningsPerSecond: warningsAboutClients(cluster) / seconds,
    fuzzKafkaMemoryOverMiB: over / 2 ** 20,
    fuzzKafkaConnectionsLeft: open,
    fuzzKafkaHealthyAcked: acknowledgedMs.length,
    fuzzKafkaHealthyAckMsP99: percentile(acknowledgedMs, 0.99),
    fuzzKafkaHealthyAckMsMax: acknowledgedMs.reduce((most, ms) => Math.max(most, ms), 0),
    fuzzKafkaHealthyFailed: failed,
    fuzzKafkaHealthyAnomalies: anomalies,
  };
}

/** The highest allowed value of each figure. */
export const FUZZ_KAFKA_BARS: Readonly<Record<string, number>> = {
  fuzzKafkaForgotten: 0,
  fuzzKafkaUndecodable: 0,
  fuzzKafkaBrokersLost: 0,
  fuzzKafkaErrorLines: 0,
  fuzzKafkaWarningsPerSecond: 5,
  fuzzKafkaMemoryOverMiB: 64,
  fuzzKafkaConnectionsLeft: 0,
  fuzzKafkaHealthyFailed: 0,
  fuzzKafkaHealthyAnomalies: 0,
};

/** The broker's own faults, each kind printed once. */
function errorLines(cluster: TestCluster): number {
  const lines = cluster.brokers.flatMap((broker) => broker.logLines());
  const errors = lines.filter(({ level }) => level === 'error');
  const kinds = new Map(
    errors.map((line) => [`${line.event} ${String(line['error']).slice(0, 60)}`, line]),
  );
  for (const line of [...kinds.values()].slice(0, 20))
    console.log(`  ${JSON.stringify(line).slice(0, 1_500)}`);
  return errors.length;
}

const warningsAboutClients = ({ brokers }: TestCluster): number =>
  brokers
    .flatMap((broker) => broker.logLines())
    .filter(({ level, event }) => level === 'warn' && event.includes('Kafka client')).length;

async function connections(cluster: TestCluster): Promise<number> {
  const counts = await metric(cluster, 'relevo_client_connections');
  return counts.reduce((sum, each) => sum + each, 0);
}

/** How many more connections are open than `before`, when those that end have ended. */
async function connectionsLeft(cluster: TestCluster, before: number): Promise<number> {
  let left = 0;
  const areGone = async (): Promise<boolean> => {
    left = (await connections(cluster)) - before;
    return left <= 0;
  };
  await until('the connections to end', areGone, { deadlineMs: 10_000 }).catch(() => undefined);
  return left;
}

function dial(address: string): Socket {
  const [host = '', port] = address.split(':');
  const socket = connect({ host, port: Number(port), noDelay: true });
  socket.on('error', () => undefined);
  return socket;
}

async function announcedBy(address: string): Promise<readonly AnnouncedApi[]> {
  const socket = dial(address);
  const response = await new Promise<Uint8Array>((resolve) => {
    const reader = new FrameReader(RESPONSE_BYTES_MAX, resolve);
    socket.on('data', (bytes) => reader.push(bytes));
    socket.write(ping(1));
  });
  socket.destroy();
  return ApiVersionsResponseCodec.decode(response.subarray(4), 0).apiKeys;
}

const ping = (correlationId: number): Uint8Array =>
  requestFrame(ApiVersionsRequestCodec, apiVersionsRequest(), {
    apiKey: API_VERSIONS,
    version: 0,
    correlationId,
    clientId: 'ping',
  });

/** Sends a request one byte at a time. */
async function sendSlowly(
  address: string,
  frame: Uint8Array,
  isOver: () => boolean,
): Promise<void> {
  const socket = dial(address);
  socket.resume();
  for (const byte of frame) {
    if (isOver() || socket.destroyed) break;
    socket.write(Uint8Array.of(byte));
    await pause(SLOW_BYTE_MS);
  }
  socket.destroy();
}

/** What the next requests use. */
interface Heard {
  readonly memberId?: unknown;
  readonly topics?: unknown;
  readonly name?: unknown;
  readonly topicId?: unknown;
}

/** What the broker did after the damaged request. `forgotten`: it did not answer a valid one before that. */
type Outcome = 'closed' | 'survived' | 'silent' | 'forgotten';

/** One connection: valid requests, and then a damaged one. */
class Session {
  readonly #socket: Socket;
  readonly #valid: readonly Made[];
  readonly #damaged: Uint8Array;
  readonly #known: Known;
  #answered = 0;
  #undecodable = 0;

  constructor(address: string, requests: KafkaRequests, known: Known, prng: Prng) {
    this.#socket = dial(address);
    this.#known = known;
    // What waits for others would hold up what comes after it.
    const made = Array.from({ length: prng.integer(0, VALID_MAX) }, () => requests.valid());
    const late = made.findIndex(({ answer }) => answer !== 'soon');
    this.#valid = late < 0 ? made : made.slice(0, late + 1);
    this.#damaged = requests.damaged();
  }

  async run(): Promise<{ sent: number; answered: number; undecodable: number; outcome: Outcome }> {
    const socket = this.#socket;
    const expected = this.#valid.filter(({ answer }) => answer === 'soon');
    const hasEnded = new Promise<'closed'>((resolve) =>
      socket.once('close', () => resolve('closed')),
    );
    let onPong: (() => void) | undefined;
    const hasSurvived = new Promise<'survived'>((resolve) => (onPong = () => resolve('survived')));
    const areAnswered = new Promise<'answered'>((resolve) => {
      if (expected.length === 0) resolve('answered');
      const reader = new FrameReader(RESPONSE_BYTES_MAX, (frame) => {
        if (int32At(frame, 0) === LAST_PING) onPong?.();
        const request = expected[this.#answered];
        if (request !== undefined) this.#check(request, frame);
        this.#answered += 1;
        if (this.#answered === expected.length) resolve('answered');
      });
      socket.on('data', (bytes) => {
        try {
          reader.push(bytes);
        } catch {
          this.#undecodable += 1;
          socket.destroy();
        }
      });
    });
    socket.write(Buffer.concat(this.#valid.map(({ frame }) => frame)));
    const first = await Promise.race([areAnswered, hasEnded, after(ANSWER_WITHIN_MS, 'late')]);
    let outcome: Outcome = 'forgotten';
    if (first === 'answered') {
      socket.write(Buffer.concat([this.#damaged, ping(LAST_PING)]));
      outcome = await Promise.race([hasEnded, hasSurvived, after(TIMEOUT_MS, 'silent')]);
    } else if (first === 'closed' && ENDING.has(this.#valid.at(-1)?.answer ?? 'soon')) {
      outcome = 'closed';
    } else {
      this.#report(first, expected[this.#answered]);
    }
    socket.destroy();
    const sent = this.#valid.length + 1;
    return { sent, answered: this.#answered, undecodable: this.#undecodable, outcome };
  }

  #report(what: string, request: Made | undefined): void {
    const { apiKey = -1, version = -1, frame } = request ?? {};
    const bytes = Buffer.from(frame ?? [])
      .toString('base64')
      .slice(0, 400);
    console.log(`  ${what}: API ${apiKey}, version ${version}: ${bytes}`);
  }

  #check(request: Made, frame: Uint8Array): void {
    const { apiKey, version, response } = request;
    const header = new Decoder(frame, true, 4);
    try {
      if (version >= response.flexibleFrom && apiKey !== API_VERSIONS) header.skipTagged();
      this.#hear(response.decode(frame.subarray(header.position), version));
    } catch (error) {
      this.#undecodable += 1;
      this.#report(String(error), request);
    }
  }

  #hear(response: unknown): void {
    const { memberId, topics } = response as Heard;
    const { heard, topic } = this.#known;
    const found = Array.isArray(topics)
      ? (topics as Heard[]).find(({ name }) => name === topic)
      : undefined;
    if (typeof found?.topicId === 'string' && found.topicId !== ZERO_UUID) {
      this.#known.topicId = found.topicId;
    }
    if (typeof memberId !== 'string' || memberId === '') return;
    heard.push(memberId);
    if (heard.length > HEARD_MAX) heard.shift();
  }
}

const after = async <Value extends string>(ms: number, value: Value): Promise<Value> => {
  await pause(ms, undefined, { ref: false });
  return value;
};

/** A producer and a consumer of another topic. They check everything that they see. */
class HealthyClients {
  readonly #history = new ClientHistory();
  readonly #wrong: unknown[] = [];
  readonly #acknowledgedMs: number[] = [];
  readonly #clients: readonly SimulatedKafkaClient[];
  readonly #producer: SimulatedKafkaProducer;
  readonly #reader: SimulatedKafkaConsumer;
  readonly #loop: Promise<void>;
  #isStopped = false;
  #failed = 0;

  constructor(ports: InjectableIoPorts, bootstrap: readonly string[], prng: Prng) {
    const make = (clientId: string): SimulatedKafkaClient =>
      new SimulatedKafkaClient({
        ports,
        bootstrap,
        clientId,
        prng: prng.split(clientId),
        onWrong: (error) => {
          console.log('  a well-behaved client:', error);
          this.#wrong.push(error);
        },
      });
    const [producer, reader] = [make('producer'), make('reader')];
    this.#clients = [producer, reader];
    this.#producer = new SimulatedKafkaProducer(producer, {
      lingerMs: 0,
      deliveryTimeoutMs: 120_000,
    });
    this.#reader = new SimulatedKafkaConsumer(reader, {
      name: 'reader',
      topic: HEALTHY,
      history: this.#history,
    });
    this.#loop = this.#send();
  }

  /** The first record is acknowledged. */
  async isUp(): Promise<void> {
    await until('the first acknowledgement', () => this.#acknowledgedMs.length > 0);
    this.#acknowledgedMs.length = 0;
  }

  async stop(): Promise<{ anomalies: number; acknowledgedMs: readonly number[]; failed: number }> {
    this.#isStopped = true;
    await this.#loop;
    const isRead = (): boolean =>
      this.#history.sent.every(({ partition, offset }) => this.#reader.next(partition) > offset);
    await until('everything to be read', isRead).catch((error: unknown) => this.#wrong.push(error));
    await this.#reader.close();
    for (const client of this.#clients) client.close();
    const anomalies = this.#history.check(['reader']);
    for (const { kind, text } of anomalies.slice(0, 10)) console.log(`  ${kind}: ${text}`);
    return {
      anomalies: anomalies.length + this.#wrong.length,
      acknowledgedMs: this.#acknowledgedMs,
      failed: this.#failed,
    };
  }

  async #send(): Promise<void> {
    for (let at = 0; !this.#isStopped; at++) {
      const partition = at % 3;
      const id = `h-${at}`;
      const sent = this.#history.send('healthy', partition, id);
      const startedMs = performance.now();
      try {
        // The format of the simulator's values: an id, the length of the padding, and the padding.
        const record = { topic: HEALTHY, partition, key: 'k', value: `${id} 0 ` };
        const { offset } = await this.#producer.send(record);
        sent.outcome = 'acknowledged';
        sent.offset = offset;
        this.#acknowledgedMs.push(performance.now() - startedMs);
      } catch (error) {
        sent.outcome = 'unknown';
        this.#failed += 1;
        console.log('  a well-behaved producer:', error);
      }
      await pause(10);
    }
  }
}
