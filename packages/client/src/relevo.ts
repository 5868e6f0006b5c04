/** A client for one cluster. Its producers, consumers and admin share the metadata and one connection per broker. */
import { parseHostPort } from '@relevo/base/host-port';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import type { ConnectionStatus, StatusListener } from '@relevo/client-connection/connection-status';
import { BrokerConnectionPool } from '@relevo/client-connection/broker-connection-pool';
import { RelevoError, closedError } from '@relevo/client-connection/errors';
import { ClientMetadataManager } from '@relevo/client-connection/client-metadata-manager';
import {
  DAY_MS,
  checkOptionalObjectHasMethods,
  checkOptionNames,
  checkedBoolean,
  invalidArgument,
  checkedArray,
  checkedChoice,
  checkedString,
  checkedNumber,
} from '@relevo/client-connection/options';
import type { OptionNames } from '@relevo/client-connection/options';
import { Admin } from './admin.ts';
import type { ClientLogger } from './client-logger.ts';
import { Consumer } from './consumer/consumer.ts';
import type { ConsumerDeps, OpenedConsumerHandle } from './consumer/consumer.ts';
import type { ConsumerOptions, DefaultData } from './consumer/consumer-options.ts';
import { ClientMetricCounters } from './figures.ts';
import { GroupConsumer } from './group/group-consumer.ts';
import type { GroupConsumerOptions } from './group/group-options.ts';
import type { ClientMetrics } from './figures.ts';
import { ClientHealthEvaluator } from './health/client-health-evaluator.ts';
import type { RawClientHealth, Health, HealthOptions } from './health/health.ts';
import type { MetricsRegistry } from './metric-family.ts';
import { setHealthActivityRegistrar } from './health/reporting.ts';
import { OpenConsumersAndWorkers } from './open-readers.ts';
import type { ConsumerOrWorkerLabel } from './open-readers.ts';
import { setTransactionalMemberFactory } from './processor/member-factory.ts';
import { Processor } from './processor/processor.ts';
import type {
  GivenProcessorOptions,
  ProcessorHandler,
  ProcessorSetup,
} from './processor/processor-options.ts';
import { TransactionalMember } from './processor/transactional-member.ts';
import { Producer } from './producer/producer.ts';
import type { ProducerDeps } from './producer/producer.ts';
import type { ProducerOptions } from './producer/producer-options.ts';
import { AwakeAccumulatorTracker } from './producer/awake-accumulator-tracker.ts';
import { isReadonlyArray } from './producer/send-all.ts';
import { registerClientMetrics } from './prometheus.ts';
import { Queue } from './queue/queue.ts';
import type { QueueOptions } from './queue/queue-options.ts';
import type { RecordDecoderFactory } from './schemas/decoding.ts';
import type {
  IfSeveralTopics,
  TopicsConsumer,
  TopicsGroupConsumer,
  TopicsHandler,
  TopicsQueue,
} from './schemas/several-topics.ts';
import type { Topic, TopicKey, TopicValue } from './schemas/topic.ts';
import { resolveTopicDefinitionsInOptions } from './schemas/typed-options.ts';
import type {
  TypedConsumerOptions,
  TypedGroupOptions,
  TypedProcessorHandler,
  TypedProcessorSetup,
  TypedQueueOptions,
} from './schemas/typed-options.ts';
import { checkedConnectionSecurity } from './security/connection-options.ts';
import type { SecurityOptions } from './security/connection-options.ts';
import { ClientShutdown } from './client-shutdown.ts';
import type { CloseOptions, CloseReport } from './client-shutdown.ts';
import { loadTracing } from './tracing/load-tracing.ts';
import type { TracedRecord, Tracing } from './tracing/tracing.ts';
import { attachIoPortsToClient } from './until-available.ts';

export interface RelevoOptions extends SecurityOptions {
  /**
   * gRPC addresses (host:port) of one or more brokers: a list, or a text with commas as in RELEVO_BOOTSTRAP. The client
   * finds the others through them. Required, unless `brokers` is given.
   */
  readonly bootstrap?: readonly string[] | string;
  /** Another name for `bootstrap`. */
  readonly brokers?: readonly string[] | string;
  /**
   * How long `connect` waits for a broker to answer, including TLS and login, in ms. With
   * `Infinity`, it keeps trying, and logs why no broker answers. Default: 10,000.
   */
  readonly connectTimeoutMs?: number;
  /**
   * By default, `connect` fails at once if every address refuses the connection. With true, it keeps trying until
   * `connectTimeoutMs`: for services that start together with the brokers.
   */
  readonly waitForBrokers?: boolean;
  /** Aborting this signal cancels `connect` while it waits for a broker to answer. */
  readonly signal?: AbortSignal;
  /**
   * Identifies this client in its own logs and metrics, and in the brokers' error logs, quotas and
   * audit log. Up to 100 letters, digits and `. _ : / -`. Default: relevo.
   */
  readonly clientId?: string;
  /** Level of the log on stderr, which has one JSON object per line. Default: info. */
  readonly logLevel?: 'debug' | 'info' | 'warn' | 'error' | 'silent';
  /** Used instead of the log on stderr: `console`, or a logger of pino or winston. */
  readonly logger?: ClientLogger;
  /**
   * Makes spans for sends, transactions and handlers with the global provider of OpenTelemetry, and carries their context in
   * the record headers `traceparent` and `tracestate` (W3C Trace Context). Default: false.
   */
  readonly tracing?: boolean;
}

/** Type of keys and values without a serializer. */
export type DefaultInput = Uint8Array | string | null;

const CONNECT_TIMEOUT_MS = 10_000;
/**
 * The bounds for the timeout of one connection attempt. There is a maximum because TCP retries ever
 * more slowly, so a fresh attempt reaches a restarted host sooner.
 */
const ATTEMPT_MS_MIN = 5_000;
const ATTEMPT_MS_MAX = 30_000;
const CLIENT_ID = /^[\w.:/-]{1,100}$/;
const NAMES: OptionNames<RelevoOptions> = {
  bootstrap: true,
  brokers: true,
  connectTimeoutMs: true,
  waitForBrokers: true,
  signal: true,
  clientId: true,
  logLevel: true,
  logger: true,
  tracing: true,
  tls: true,
  ssl: true,
  sasl: true,
};

export class Relevo {
  readonly admin: Admin;
  readonly clientId: string;
  readonly #ports: ClientPorts;
  readonly #connections: BrokerConnectionPool;
  readonly #metadata: ClientMetadataManager;
  readonly #tracing: Tracing | undefined;
  readonly #producers: AwakeAccumulatorTracker;
  readonly #readers: OpenConsumersAndWorkers;
  readonly #consumers = new Map<OpenedConsumerHandle, () => RawClientHealth>();
  readonly #figures = new ClientMetricCounters();
  /** Removes the client from registries of metrics. */
  readonly #unregister: (() => void)[] = [];
  readonly #shutdown: ClientShutdown;
  readonly #health: ClientHealthEvaluator;

  private constructor(
    clientId: string,
    ports: ClientPorts,
    connections: BrokerConnectionPool,
    metadata: ClientMetadataManager,
    tracing: Tracing | undefined,
  ) {
    this.clientId = clientId;
    this.#ports = ports;
    this.#connections = connections;
    this.#metadata = metadata;
    this.#tracing = tracing;
    this.#producers = new AwakeAccumulatorTracker(ports);
    this.#readers = new OpenConsumersAndWorkers(ports.logger);
    setHealthActivityRegistrar(this, (name, activity) => this.#readers.report(name, activity));
    this.#shutdown = new ClientShutdown({
      ports,
      readers: this.#readers,
      producers: this.#producers,
      disconnect: () => this.#disconnect(),
    });
    this.#health = new ClientHealthEvaluator({
      clock: ports.clock,
      metadata,
      readers: this.#readers,
      producers: this.#producers,
      shutdown: this.#shutdown,
    });
    this.admin = new Admin({ ports, metadata, connections });
    attachIoPortsToClient(this, ports);
    setTransactionalMemberFactory(this, (options) => {
      const deps = this.#consumerDeps(() => member('an instance of group', options));
      return new TransactionalMember(options, { ...deps, admin: this.admin });
    });
  }

  /**
   * Connects over gRPC. Rejects with INVALID_ARGUMENT, or with NO_BROKER if no broker answers in time. The
   * message then has the reason for each broker. A refused login rejects at once, with SASL_AUTHENTICATION_FAILED.
   */
  static async connect(options: RelevoOptions): Promise<Relevo> {
    const { clientId, connectMs } = checkedOptions(options);
    // Imported here, so that `Relevo.over` does not load gRPC.
    const { createClientPorts } = await import('./default-ports.ts');
    const { logger, logLevel } = options;
    return Relevo.over(
      createClientPorts({
        clientId,
        connectMs,
        logger,
        logLevel,
        ...checkedConnectionSecurity(options),
      }),
      options,
    );
  }

  /** Like `connect`, but with the given network, clock and other I/O implementations. The simulator uses this. */
  static async over(ports: ClientPorts, options: RelevoOptions): Promise<Relevo> {
    const { brokers, clientId, connectTimeoutMs, connectMs, waitForBrokers } =
      checkedOptions(options);
    const tracing = options.tracing === true ? await loadTracing(clientId) : undefined;
    const connections = new BrokerConnectionPool(ports.transport, connectMs);
    const metadata = new ClientMetadataManager(ports, connections, brokers);
    try {
      const { signal } = options;
      await metadata.start({ timeoutMs: connectTimeoutMs, waitForBrokers, signal });
    } catch (error) {
      metadata.close();
      connections.close();
      throw error;
    }
    return new Relevo(clientId, ports, connections, metadata, tracing);
  }

  /** The cluster's id. */
  get clusterId(): string {
    return this.#metadata.view.clusterId;
  }

  /**
   * `disconnected` when no broker has answered for 3 s, and after `close`. The client keeps trying until it is closed, and
   * so do its producers and consumers.
   */
  get status(): ConnectionStatus {
    return this.#metadata.contact.status;
  }

  /**
   * Calls `listener` with the new status when the client loses the whole cluster, or reaches it again. Returns a
   * function that removes the listener.
   */
  on(event: ConnectionStatus['state'], listener: StatusListener): () => void {
    return this.#metadata.contact.on(event, listener);
  }

  /**
   * A producer is cheap, and needs no `close`. Those with the default delivery options share their producer id, streams and
   * buffer, but not their transactions.
   */
  producer<Key = DefaultInput, Value = DefaultInput>(
    options: ProducerOptions<Key, Value> = {},
  ): Producer<Key, Value> {
    this.#checkOpen({ isForHandlers: true });
    return new Producer(options, this.#deps());
  }

  /** With `group`, the consumer shares the partitions of its topics with the other consumers of the group. */
  consumer<Key = DefaultData, Value = DefaultData>(
    // With `group`, the option `partitions` is rejected at run time. It is declared here only so
    // that TypeScript knows its type when it tries this overload on a call without `group`.
    options: GroupConsumerOptions<Key, Value> & Pick<ConsumerOptions<Key, Value>, 'partitions'>,
  ): GroupConsumer<Key, Value>;
  /** Reads several topics from `defineTopic` in a group. Checking `record.topic` narrows the key and value types. */
  consumer<From extends Topic>(
    options: TypedGroupOptions<From> & IfSeveralTopics<From>,
  ): TopicsGroupConsumer<From>;
  /** Reads topics from `defineTopic` in a group. Records are decoded with the topics' schemas. */
  consumer<From extends Topic>(
    options: TypedGroupOptions<From>,
  ): GroupConsumer<TopicKey<From>, TopicValue<From>>;
  /** Reads several topics from `defineTopic`, without a group. */
  consumer<From extends Topic>(
    options: TypedConsumerOptions<From> & IfSeveralTopics<From>,
  ): TopicsConsumer<From>;
  /** Reads topics from `defineTopic`, without a group. */
  consumer<From extends Topic>(
    options: TypedConsumerOptions<From>,
  ): Consumer<TopicKey<From>, TopicValue<From>>;
  /** Reads the given topics or partitions, without a group. */
  consumer<Key = DefaultData, Value = DefaultData>(
    options: ConsumerOptions<Key, Value>,
  ): Consumer<Key, Value>;
  consumer<Key, Value>(given: object): Consumer<Key, Value> | GroupConsumer<Key, Value> {
    type Options = ConsumerOptions<Key, Value> | GroupConsumerOptions<Key, Value>;
    const [options, decoderOf] = resolveTopicDefinitionsInOptions<Options>(given, this.#deps());
    const deps = { ...this.#consumerDeps(() => labelOf(options)), decoderOf };
    return isOfGroup(options) ? new GroupConsumer(options, deps) : new Consumer(options, deps);
  }

  /** A processor of several topics from `defineTopic`. Checking `record.topic` narrows the key and value types. */
  processor<From extends Topic, OutKey = DefaultInput, OutValue = DefaultInput>(
    options: TypedProcessorSetup<From, OutKey, OutValue> & IfSeveralTopics<From>,
  ): Processor<TopicsHandler<From, OutKey, OutValue>>;
  /** A processor of topics from `defineTopic`. Its handler can also send to such topics. */
  processor<From extends Topic, OutKey = DefaultInput, OutValue = DefaultInput>(
    options: TypedProcessorSetup<From, OutKey, OutValue>,
  ): Processor<TypedProcessorHandler<From, OutKey, OutValue>>;
  /**
   * Reads topics as a member of a group, and writes the outputs of a handler for each record exactly once, whatever fails.
   * Instances with the same group share the work. Pass the handler to `run`.
   */
  processor<Key = DefaultData, Value = DefaultData, OutKey = DefaultInput, OutValue = DefaultInput>(
    options: ProcessorSetup<Key, Value, OutKey, OutValue>,
  ): Processor<ProcessorHandler<Key, Value, OutKey, OutValue>>;
  processor(given: object): Processor {
    const [options, typed] = resolveTopicDefinitionsInOptions<GivenProcessorOptions>(
      given,
      this.#deps(),
    );
    // Keep records raw, with a `decode` function attached, because a dead letter needs the raw
    // bytes.
    const decoderOf: RecordDecoderFactory<object> | undefined =
      typed &&
      ((record) => {
        const decode = typed(record);
        return () => ({ decode });
      });
    const deps = {
      ...this.#consumerDeps(() => member('a processor of group', options)),
      admin: this.admin,
      decoderOf,
    };
    return new Processor(options, deps);
  }

  /** A worker of several topics from `defineTopic`. Checking `job.topic` narrows the key and value types. */
  queue<From extends Topic>(
    options: TypedQueueOptions<From> & IfSeveralTopics<From>,
  ): TopicsQueue<From>;
  /** A worker whose jobs are the records of topics from `defineTopic`. */
  queue<From extends Topic>(
    options: TypedQueueOptions<From>,
  ): Queue<TopicKey<From>, TopicValue<From>>;
  /** A worker of a queue (a share group, KIP-932): each record of the topics is a job that one worker holds at a time. */
  queue<Key = DefaultData, Value = DefaultData>(
    options: QueueOptions<Key, Value>,
  ): Queue<Key, Value>;
  queue<Key, Value>(given: object): Queue<Key, Value> {
    this.#checkOpen();
    const [options, decoderOf] = resolveTopicDefinitionsInOptions<QueueOptions<Key, Value>>(
      given,
      this.#deps(),
    );
    const queue: Queue<Key, Value> = new Queue(options, {
      ...this.#deps(),
      queues: this.admin.queues,
      decoderOf,
      onClosed: (error) => this.#readers.delete(queue, error),
    });
    this.#readers.add(queue, member('a worker of queue', queue), () => Queue.activityOf(queue));
    return queue;
  }

  /**
   * Runs `work` in a span that continues the trace of a record or job, or links to those of a
   * batch. Use it in for-await loops; handlers of `run` already have such a span. Without the
   * option `tracing`, it just runs `work`.
   */
  async traced<Result>(
    records: TracedRecord | readonly TracedRecord[],
    work: () => Result | PromiseLike<Result>,
  ): Promise<Result> {
    const all = isReadonlyArray(records) ? records : [records];
    if (!all.every((record) => Array.isArray(record?.headers)))
      throw invalidArgument('records', 'a consumed record, or an array of them', records);
    if (typeof work !== 'function') throw invalidArgument('work', 'a function', work);
    return this.#tracing === undefined ? work() : this.#tracing.process(all, work);
  }

  /** For readiness and liveness probes: whether each reader and writer progresses, or why not. It asks no broker. */
  health(options: HealthOptions = {}): Health {
    return this.#health.check(options);
  }

  /** What this client has done since it connected. */
  metrics(): ClientMetrics {
    const { recordsAcknowledged, bytesAcknowledged, recordsFailed, batchesRepeated } =
      this.#figures;
    const { recordsConsumed, bytesFetched, offsetsSkipped } = this.#figures;
    const producers = [...this.#producers.awake];
    return {
      isConnected: this.status.state === 'connected',
      recordsAcknowledged,
      bytesAcknowledged,
      recordsFailed,
      batchesRepeated,
      bufferedBytes: producers.reduce((sum, producer) => sum + producer.bufferedBytes, 0),
      acknowledgements: this.#figures.times(),
      recordsConsumed,
      bytesFetched,
      offsetsSkipped,
      lag: [...this.#consumers].flatMap(([consumer, activity]) => lagOf(consumer, activity())),
      readers: this.#health.readers(),
    };
  }

  /**
   * Adds this client's metrics (`relevo_client_…`, with the label `client_id`) to a registry of prom-client, until the
   * client is closed.
   */
  registerMetrics(registry: MetricsRegistry): void {
    this.#checkOpen();
    this.#unregister.push(registerClientMetrics(registry, this, { client_id: this.clientId }));
  }

  /**
   * Closes consumers and workers, sends all pending records, then closes producers and connections.
   * If a group consumer's for-await loop is still processing a record after 1 s, this resolves
   * early, and closing completes when that loop ends; see `GroupConsumer.close`.
   */
  close(): Promise<void>;
  /**
   * Closes the client within a time limit, and logs and returns the work left unfinished. It waits
   * for running handlers and for-await loops, so do not await it inside one.
   */
  close(options: CloseOptions): Promise<CloseReport>;
  close(options?: CloseOptions): Promise<CloseReport | void> {
    // If `close` is used as an event listener, its argument is a signal name, an Event or an Error.
    const isEvent = options instanceof Event || options instanceof Error;
    return typeof options === 'object' && options !== null && !isEvent
      ? this.#shutdown.closeWithin(options)
      : this.#shutdown.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #disconnect(): void {
    for (const unregister of this.#unregister) unregister();
    this.#metadata.close();
    this.#connections.close();
  }

  /** Throws if the client is closing. `isForHandlers` allows the call as long as running handlers may still produce. */
  #checkOpen({ isForHandlers } = { isForHandlers: false }): void {
    this.#metadata.checkNotFailed();
    if (isForHandlers ? this.#producers.isClosing : this.#shutdown.hasBegun)
      throw closedError('the client');
  }

  /** Builds a consumer's dependencies. `describe` is called later, to get the consumer's name for health reports. */
  #consumerDeps(
    describe: () => ConsumerOrWorkerLabel,
  ): ConsumerDeps & { readonly clientId: string } {
    return {
      ...this.#deps(),
      onOpened: (consumer, activity) => {
        const label = describe();
        this.#checkOpen({ isForHandlers: !label.isMember });
        this.#readers.add(consumer, label, activity);
        this.#consumers.set(consumer, activity);
      },
      activityOf: (consumer) => this.#readers.activityOf(consumer),
      onClosed: (consumer, error) => {
        this.#readers.delete(consumer, error);
        this.#consumers.delete(consumer);
      },
    };
  }

  #deps(): ProducerDeps {
    return {
      clientId: this.clientId,
      ports: this.#ports,
      metadata: this.#metadata,
      connections: this.#connections,
      figures: this.#figures,
      tracing: this.#tracing,
      producers: this.#producers,
      deadline: this.#shutdown.deadline,
    };
  }
}

const isOfGroup = <Key, Value>(
  options: ConsumerOptions<Key, Value> | GroupConsumerOptions<Key, Value>,
): options is GroupConsumerOptions<Key, Value> =>
  typeof options === 'object' && options !== null && 'group' in options;

const member = (kind: string, { group }: { readonly group: string }): ConsumerOrWorkerLabel => ({
  name: `${kind} "${group}"`,
  isMember: true,
});

function labelOf<Key, Value>(
  options: ConsumerOptions<Key, Value> | GroupConsumerOptions<Key, Value>,
): ConsumerOrWorkerLabel {
  if (isOfGroup(options)) return member('a consumer of group', options);
  const topics = new Set(options.topics ?? options.partitions?.map(({ topic }) => topic));
  return { name: `a consumer of ${[...topics].join(', ')}`, isMember: false };
}

const lagOf = (
  consumer: OpenedConsumerHandle,
  { inProgress = [] }: RawClientHealth,
): ClientMetrics['lag'] =>
  consumer.assignment().flatMap(({ topic, partition }) => {
    const waiting = consumer.lag({ topic, partition });
    if (waiting === undefined) return [];
    const taken = inProgress.filter((each) => each.partition === partition && each.topic === topic);
    return { topic, partition, records: taken.reduce((sum, each) => sum + each.records, waiting) };
  });

function addressesIn({ bootstrap, brokers }: RelevoOptions): readonly string[] {
  if (bootstrap !== undefined && brokers !== undefined) {
    const message = 'bootstrap and brokers are two names for one option: give only one of them';
    throw new RelevoError('INVALID_ARGUMENT', message);
  }
  const name = brokers === undefined ? 'bootstrap' : 'brokers';
  const given = bootstrap ?? brokers ?? [];
  const addresses = (typeof given === 'string' ? given.split(',') : checkedArray(name, given)).map(
    (address) => checkedString('a broker', address).trim(),
  );
  const wrong = addresses.find((address) => (parseHostPort(address)?.port ?? 0) === 0);
  if (addresses.length > 0 && wrong === undefined) return addresses;
  const not = wrong === undefined ? '' : `, not "${wrong}"`;
  throw new RelevoError(
    'INVALID_ARGUMENT',
    `${name} must be a list of host:port, for example "localhost:9093"${not}`,
  );
}

function checkedOptions(options: RelevoOptions): {
  readonly brokers: readonly string[];
  readonly connectTimeoutMs: number;
  readonly connectMs: number;
  readonly waitForBrokers: boolean;
  readonly clientId: string;
} {
  checkOptionNames('client', options, NAMES);
  const brokers = addressesIn(options);
  const { connectTimeoutMs = CONNECT_TIMEOUT_MS, waitForBrokers = false } = options;
  const { clientId = 'relevo', logLevel = 'info' } = options;
  if (typeof clientId !== 'string' || !CLIENT_ID.test(clientId)) {
    throw invalidArgument('clientId', '1 to 100 letters, digits and . _ : / -', clientId);
  }
  checkedChoice('logLevel', logLevel, ['debug', 'info', 'warn', 'error', 'silent']);
  checkOptionalObjectHasMethods('logger', options.logger, ['debug', 'info', 'warn', 'error']);
  checkOptionalObjectHasMethods('signal', options.signal, [
    'addEventListener',
    'removeEventListener',
  ]);
  if (connectTimeoutMs !== Infinity) checkedNumber('connectTimeoutMs', connectTimeoutMs, 1, DAY_MS);
  checkedBoolean('waitForBrokers', waitForBrokers);
  checkedBoolean('tracing', options.tracing ?? false);
  const connectMs = Math.min(Math.max(connectTimeoutMs, ATTEMPT_MS_MIN), ATTEMPT_MS_MAX);
  return { brokers, connectTimeoutMs, connectMs, waitForBrokers, clientId };
}
