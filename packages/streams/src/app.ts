import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessageOf } from '@relevo/base/errors';
import { RelevoError } from '@relevo/client';
import type { MetricsRegistry, Relevo, Topic } from '@relevo/client';
import {
  toRelevoError,
  invalidArgument,
  transactionalMemberFactoryOf,
  ioPortsOfClient,
  registerHealthActivity,
  retryUntilAvailable,
  withClusterWaitProblem,
} from '@relevo/client/internal';
import type { OperationStall } from '@relevo/client/internal';
import { mermaidFlowchartOf } from '@relevo/domain/stream-topology';
import type {
  GlobalTable,
  GlobalTableOptions,
  KeyText,
  StoredTable,
  Stream,
  StreamOptions,
  TableOptions,
  WithoutSerializers,
} from './api.ts';
import { deployTopology, reportRefusedDeployment } from './instance/deployment.ts';
import type { TopologyDeployment } from './instance/deployment.ts';
import { StreamsInstance } from './instance/instance.ts';
import { StreamsWorkCounters, registerStreamsMetrics } from './metrics.ts';
import type { StreamsMetrics } from './metrics.ts';
import { resolveStreamsSettings } from './options.ts';
import type { StreamsOptions } from './options.ts';
import { stateStoreQueryOpenerOf } from './queries.ts';
import type { StateStoreQueryOpener } from './queries.ts';
import { loadLevelDb, openLevelDbStateStorage } from './state/disk-storage.ts';
import type { StateStoreBackend } from './state/local-store.ts';
import { InMemoryStateStoreBackend } from './state/in-memory-state-store-backend.ts';
import { GlobalTableBuilder, buildSourceStream, buildSourceTable } from './topology/builder.ts';
import { TopologyGraph, topologyError } from './topology/graph.ts';

const READY_POLL_MS = 50;

/** A new application, without steps. Throws INVALID_ARGUMENT, as do all calls that add a step. */
export const streams = (options: StreamsOptions): StreamsApp => new StreamsApp(options);

export class StreamsApp {
  readonly id: string;
  /** Opens a state store for queries, which see only committed data. */
  readonly store: StateStoreQueryOpener;
  readonly #graph: TopologyGraph;
  readonly #unregister: (() => void)[] = [];
  readonly #closing = new AbortController();
  #running: Promise<void> | undefined;
  #instance: StreamsInstance | undefined;
  #isClosed = false;

  constructor(options: StreamsOptions) {
    this.#graph = new TopologyGraph(resolveStreamsSettings(options));
    this.id = options.id;
    this.store = stateStoreQueryOpenerOf(this.#graph, async () => {
      if (this.#isClosed) throw closed();
      if (this.#instance === undefined)
        throw new RelevoError(
          'NOT_LEADER_OR_FOLLOWER',
          'the application has not started; call run, and await ready()',
        );
      return this.#instance;
    });
  }

  /** Returns an application's graph of steps. It is for the test driver, and not part of the public API. */
  static graphOf(app: StreamsApp): TopologyGraph {
    if (!(app instanceof StreamsApp))
      throw invalidArgument('the application', 'the result of streams(…)', app);
    return app.#graph;
  }

  /** Reads a topic from `defineTopic` as a stream, with one event for each record. */
  stream<Value, Key>(
    topic: Topic<Key, Value>,
    options?: WithoutSerializers<StreamOptions<NonNullable<Value>>> & {
      readonly tombstones?: false;
    },
  ): Stream<NonNullable<Value>, KeyText<Key> | null>;
  stream<Value, Key>(
    topic: Topic<Key, Value>,
    options: WithoutSerializers<StreamOptions<NonNullable<Value>>>,
  ): Stream<Value | null, KeyText<Key> | null>;
  /** Reads each record of the topic as an event. */
  stream<Value = unknown, Key extends string = string>(
    topic: string,
    options?: StreamOptions<Value> & { readonly tombstones?: false },
  ): Stream<Value, Key | null>;
  stream<Value = unknown, Key extends string = string>(
    topic: string,
    options: StreamOptions<Value>,
  ): Stream<Value | null, Key | null>;
  stream(topic: string | Topic, options: StreamOptions<unknown> = {}): unknown {
    return buildSourceStream(this.#graph, topic, options);
  }

  /** Reads a topic from `defineTopic` as a table that holds the last value of each key. */
  table<Value, Key>(
    topic: Topic<Key, Value>,
    options?: WithoutSerializers<TableOptions<NonNullable<Value>>>,
  ): StoredTable<NonNullable<Value>, KeyText<Key>>;
  /** Reads the topic as the last value of each key. */
  table<Value = unknown, Key extends string = string>(
    topic: string,
    options?: TableOptions<Value>,
  ): StoredTable<Value, Key>;
  table(topic: string | Topic, options: TableOptions<unknown> = {}): unknown {
    return buildSourceTable(this.#graph, topic, options);
  }

  /** Reads all partitions of a topic from `defineTopic` into the memory of each instance. */
  globalTable<Value, Key>(
    topic: Topic<Key, Value>,
    options?: WithoutSerializers<GlobalTableOptions<NonNullable<Value>>>,
  ): GlobalTable<NonNullable<Value>, KeyText<Key>>;
  /** Reads the whole topic into the memory of each instance, before any other record. Streams can join it by any key. */
  globalTable<Value = unknown, Key extends string = string>(
    topic: string,
    options?: GlobalTableOptions<Value>,
  ): GlobalTable<Value, Key>;
  globalTable(topic: string | Topic, options: GlobalTableOptions<unknown> = {}): unknown {
    return new GlobalTableBuilder(this.#graph, topic, options);
  }

  /** The topology as a Mermaid flowchart. */
  describe(): string {
    return mermaidFlowchartOf(this.#graph.describe());
  }

  /**
   * Processes records until the application or the client is closed. It keeps going through outages and rebalances. Rejects
   * with INVALID_ARGUMENT if the topology does not fit its topics or its stored state, and with HANDLER_FAILED or
   * SERIALIZATION_FAILED if a record fails and `onError` is `stop`.
   */
  async run(relevo: Relevo): Promise<void> {
    if (this.#running !== undefined)
      throw topologyError('run was already called; build the application again for another run');
    // Called only to throw if `relevo` is not a Relevo client, before any topic is created.
    transactionalMemberFactoryOf(relevo);
    this.#running = this.#run(relevo).finally(() => {
      this.#isClosed = true;
      for (const unregister of this.#unregister) unregister();
    });
    await this.#running;
  }

  /** Resolves when this instance has its partitions, and has restored their state. Rejects if `run` ends before. */
  async ready(): Promise<void> {
    if (this.#running === undefined)
      throw topologyError('call run before ready, without awaiting it');
    while (!this.#isClosed) {
      if (await this.#instance?.isReady()) return;
      await sleep(READY_POLL_MS);
    }
    await this.#running;
    throw closed();
  }

  metrics(): StreamsMetrics {
    return (
      this.#instance?.metrics() ??
      Object.assign({ restoreRemaining: 0, lag: [], times: [] }, new StreamsWorkCounters())
    );
  }

  /** Adds the metrics `relevo_streams_…` to a registry of prom-client, until `run` ends. */
  registerMetrics(registry: MetricsRegistry): void {
    this.#unregister.push(registerStreamsMetrics(registry, this, { application: this.id }));
  }

  /**
   * Commits what is processed, and hands the partitions over, within 30 s. The only instance first
   * takes up to 5 s to empty the repartition topics.
   */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#closing.abort();
    await this.#instance?.close();
    // Ignore a failure here, because the caller of `run` already gets it.
    await this.#running?.catch(() => undefined);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #run(relevo: Relevo): Promise<void> {
    const prepared = await this.#prepare(relevo);
    if (prepared === undefined) return;
    const { deployment, storage } = prepared;
    try {
      if (this.#isClosed) return;
      this.#instance = new StreamsInstance(relevo, deployment, storage);
      await this.#instance.run();
    } finally {
      await storage.close();
    }
  }

  /** Deploys the topology and opens the storage. Meanwhile, it stands in for the instance in the client's health. */
  async #prepare(
    relevo: Relevo,
  ): Promise<{ deployment: TopologyDeployment; storage: StateStoreBackend } | undefined> {
    const { signal } = this.#closing;
    const { clock } = ioPortsOfClient(relevo);
    let wait: OperationStall | undefined = {
      sinceMs: clock.monotonicMs(),
      why: 'the cluster has not described or created its topics',
    };
    const end = registerHealthActivity(relevo, `an instance of group "${this.id}"`, () =>
      withClusterWaitProblem({ state: 'starting', problems: [] }, wait, clock),
    );
    try {
      const deployment = await retryUntilAvailable(relevo, { signal }, () =>
        deployTopology(this.#graph, relevo),
      );
      wait = undefined;
      return deployment && { deployment, storage: await openStorage(deployment, relevo) };
    } catch (error) {
      const failure = toRelevoError('the application failed', error);
      // A restart can mend the local storage, but not what the cluster refuses.
      if (!signal.aborted && failure.code !== 'CLOSED')
        end(wait ? reportRefusedDeployment(failure, this.id, relevo) : failure);
      throw error;
    } finally {
      end();
    }
  }
}

const closed = (): RelevoError => new RelevoError('CLOSED', 'the application is closed');

async function openStorage(
  { plan, topics }: TopologyDeployment,
  relevo: Relevo,
): Promise<StateStoreBackend> {
  const { state, needsDisk, stateDir, id } = plan.graph.settings;
  const changelogIds = plan.stages
    .flatMap(({ changelogs }) => changelogs)
    .flatMap((topic) => topics.get(topic)?.id ?? []);
  if (state === 'memory' || changelogIds.length === 0) return new InMemoryStateStoreBackend();
  try {
    loadLevelDb();
  } catch (cause) {
    const why = `LevelDB cannot be loaded (${errorMessageOf(cause).split('\n', 1)[0]})`;
    const advice = "install the package classic-level beside the program, or set state: 'memory'";
    if (needsDisk) throw new RelevoError('STORAGE_ERROR', `${why}; ${advice}`, { cause });
    ioPortsOfClient(relevo).logger.warn('the state is kept in memory', { why, advice });
    return new InMemoryStateStoreBackend();
  }
  return openLevelDbStateStorage(join(stateDir, id), changelogIds, ioPortsOfClient(relevo));
}
