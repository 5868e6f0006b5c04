/** What one case works with: a connection, names of its own, and what the broker has told it. */
import { setTimeout } from 'node:timers/promises';
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import type { MessageCodec } from '@relevo/kafka-protocol/wire';
import { KafkaConnection } from '../../lib/kafka-connection.ts';
import { batch } from './batch.ts';
import { logIn } from './login.ts';
import { completed, errorsOf, shapeOf, valuesOf } from './messages.ts';
import type { Message } from './messages.ts';

const TIMEOUT_MS = 20_000;
const POLL_MS = 5;
export const TOPIC = 2;
/** They say "not yet". */
const TRANSIENT = new Set<unknown>([
  ERROR_CODE_TABLE.COORDINATOR_LOAD_IN_PROGRESS.number,
  ERROR_CODE_TABLE.CONCURRENT_TRANSACTIONS.number,
]);

/** Cases of a lane run one after the other, and share topics that they do not change, or need not see. */
export interface Lane {
  readonly address: string;
  readonly name: string;
  /** Who logs in. Default: nobody. */
  readonly user?: string | undefined;
  /** Who sends the requests whose answers are compared. Default: `user`. */
  readonly guest?: string;
  /** Ids by name. */
  readonly topics: Map<string, string>;
}

export class Scene {
  /** Unique, and the start of all names of this case. */
  readonly name: string;
  readonly group: string;
  readonly transactionalId: string;
  clusterId = 'unknown';
  topic = '';
  topicId = 'AAAAAAAAAAAAAAAAAAAAAg';
  memberId = '';
  /** Of the member, or the generation of its group. */
  epoch = 0;
  producerId = -1;
  producerEpoch = 0;
  sessionId = 0;
  /** Of the request that is varied. */
  version = 0;
  /** The `records` of all requests. */
  readonly sent: Uint8Array[] = [];
  /** Who sends the next request. */
  user: string | undefined;
  readonly #lane: Lane;
  /** By user. */
  readonly #connections = new Map<string | undefined, KafkaConnection>();

  constructor(lane: Lane, name: string) {
    this.#lane = lane;
    this.user = lane.user;
    this.name = name;
    this.group = `${name}-group`;
    this.transactionalId = `${name}-transaction`;
  }

  /** Undefined: the broker has closed the connection. With acks=0, it answers the next request instead. */
  async send(api: string, message: Message, version?: number): Promise<Message | undefined> {
    const request = shapeOf(api, 'Request', version);
    const { codec: response } = shapeOf(api, 'Response', version);
    const whole = completed(request.fields, message);
    this.sent.push(...valuesOf(whole, 'records').filter((each) => each instanceof Uint8Array));
    const connection =
      this.#connections.get(this.user) ?? (await connected(this.#lane.address, this.user));
    this.#connections.set(this.user, connection);
    const { socket } = connection;
    const messages = {
      key: request.schema.apiKey ?? -1,
      request: widened(request.codec),
      response,
    };
    const answer = connection.call(messages, whole, request.version).catch(() => undefined);
    if (whole['acks'] === 0) return (await this.send('ApiVersions', {}, 0)) && { responses: [] };
    const answered = (await answer) as Message | undefined;
    if (answered === undefined) this.#connections.delete(this.user);
    if (socket.errored === SILENCE) throw new Error(`no answer to ${api}`);
    return answered;
  }

  /** Sends it again while the broker is not ready. */
  ask(api: string, message: Message, version?: number): Promise<Message | undefined> {
    const isFinal = (response?: Message): boolean =>
      !errorsOf(response ?? {}).some((code) => TRANSIENT.has(code));
    return repeated(api, () => this.send(api, message, version), isFinal);
  }

  askAsGuest(api: string, message: Message, version: number): Promise<Message | undefined> {
    const { user } = this;
    this.user = this.#lane.guest ?? user;
    return this.ask(api, message, version).finally(() => (this.user = user));
  }

  /** Sends it again until the response has no error, and is as wanted. */
  async must(
    api: string,
    message: Message,
    {
      version,
      until = () => true,
    }: { version?: number; until?: (response: Message) => boolean } = {},
  ): Promise<Message> {
    const isGood = (response?: Message): boolean =>
      response !== undefined && errorsOf(response).length === 0 && until(response);
    return (await repeated(api, () => this.send(api, message, version), isGood)) ?? {};
  }

  /** A topic for this case alone. It has one partition, and keeps records of any age. */
  async ownTopic(settings: Readonly<Record<string, string>> = {}): Promise<void> {
    this.topic = `${this.name}-topic`;
    await this.#create(1, settings);
  }

  /** A topic of the lane. It has two partitions; the first starts with the offsets 0 to 2 in one batch. */
  async sharedTopic(purpose: string): Promise<void> {
    const { name, topics } = this.#lane;
    this.topic = `${name}-${purpose}`;
    if (!topics.has(this.topic)) {
      await this.#create(2, {});
      await this.must('Produce', this.produce(batch()));
      topics.set(this.topic, this.topicId);
    }
    this.topicId = topics.get(this.topic) ?? '';
  }

  async #create(numPartitions: number, settings: Readonly<Record<string, string>>): Promise<void> {
    const name = this.topic;
    const configs = configsOf({ 'retention.ms': '-1', ...settings });
    const topics = [{ name, numPartitions, replicationFactor: 1, configs }];
    const created = await this.must('CreateTopics', { topics, timeoutMs: TIMEOUT_MS });
    this.topicId = String(valuesOf(created, 'topicId')[0]);
    const partitions = Array.from({ length: numPartitions }, (_, partitionIndex) => ({
      partitionIndex,
      timestamp: -1,
    }));
    await this.must('ListOffsets', { replicaId: -1, topics: [{ name, partitions }] });
  }

  produce(records: Uint8Array | null, more: Message = {}): Message {
    const { topic: name, topicId } = this;
    const topicData = [{ name, topicId, partitionData: [{ index: 0, records }] }];
    return { acks: -1, timeoutMs: TIMEOUT_MS, topicData, ...more };
  }

  /** Waits until the broker knows all that the controller has decided: changes reach it in order. */
  async caughtUp(): Promise<void> {
    const { topic, topicId } = this;
    await this.sharedTopic('marks');
    const resource = { resourceType: TOPIC, resourceName: this.topic };
    Object.assign(this, { topic, topicId });
    const value = String(++marks);
    const configs = configsOf({ 'flush.ms': value });
    await this.must('IncrementalAlterConfigs', { resources: [{ ...resource, configs }] });
    const resources = [{ ...resource, configurationKeys: ['flush.ms'] }];
    const until = (response: Message): boolean => valuesOf(response, 'value').includes(value);
    await this.must('DescribeConfigs', { resources }, { until });
  }

  async end(): Promise<void> {
    if (this.topic.startsWith(this.name)) {
      await this.send('DeleteTopics', { topics: [{ name: this.topic }], timeoutMs: TIMEOUT_MS });
    }
    this.disconnect();
  }

  disconnect(): void {
    for (const connection of this.#connections.values()) connection.close();
  }
}

let marks = 0;

const SILENCE = new Error('the broker is silent');

async function connected(address: string, user: string | undefined): Promise<KafkaConnection> {
  const connection = await KafkaConnection.open(address);
  connection.socket.setTimeout(TIMEOUT_MS, () => connection.socket.destroy(SILENCE));
  if (user !== undefined) await logIn(connection, user);
  return connection;
}

export const configsOf = (settings: Readonly<Record<string, string | null>>): Message[] =>
  Object.entries(settings).map(([name, value]) => ({ name, value }));

async function repeated<T>(
  what: string,
  get: () => Promise<T>,
  isGood: (got: T) => boolean,
): Promise<T> {
  const deadlineMs = performance.now() + TIMEOUT_MS;
  for (let pauseMs = POLL_MS; ; pauseMs *= 1.3) {
    const got = await get();
    if (isGood(got)) return got;
    if (performance.now() > deadlineMs)
      throw new Error(`${what} still gives ${JSON.stringify(got)}`);
    await setTimeout(pauseMs);
  }
}

const SAFE_MAX = Buffer.from('001fffffffffffff', 'hex');

/** Stands for Latin-1, a surrogate, an overlong form and half a character. */
export const NOT_UTF8 = '<no UTF8>';

/** Writes what codecs cannot: 2^63 - 1 in place of 2^53 - 1, and the bytes of `NOT_UTF8`. */
const widened = (codec: MessageCodec<unknown>): MessageCodec<unknown> => ({
  ...codec,
  encode(message, version) {
    const bytes = Buffer.from(codec.encode(message, version));
    const at = bytes.indexOf(SAFE_MAX);
    if (at >= 0) bytes.writeUInt16BE(0x7fff, at);
    for (let to = 0; (to = bytes.indexOf(NOT_UTF8, to)) >= 0;)
      bytes.write('e9ffeda080c080e282', to, 'hex');
    return bytes;
  },
});
