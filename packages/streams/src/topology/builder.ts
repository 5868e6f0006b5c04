/** Implements the fluent API of `api.ts`: validates arguments, and adds untyped steps to the graph. */
import type { Topic } from '@relevo/client';
import {
  checkFunction,
  checkOptionalObjectHasMethods,
  checkOptionNames,
  checkedBoolean,
  headerInputs,
  invalidArgument,
  isTopicDefinition,
  checkedChoice,
  retrySettings,
  checkedString,
  checkedInteger,
} from '@relevo/client/internal';
import type {
  MapAsyncOptions,
  GlobalTableOptions,
  StateSerializer,
  StreamOptions,
  TableOptions,
} from '../api.ts';
import type { StateStoreCodec } from '../codec.ts';
import { durationToMs } from '../durations.ts';
import {
  COUNT_AGGREGATION,
  customAggregation,
  reduceAggregation,
} from '../operators/aggregation.ts';
import type { Aggregation, AnyAggregator, CombineValues } from '../operators/aggregation.ts';
import { mapAsync } from '../operators/map-async.ts';
import type { MapAsyncHandler } from '../operators/map-async.ts';
import { requireNonThenable } from '../operators/operator.ts';
import type { EventHandler } from '../operators/operator.ts';
import { keyedProcessorOperator, processorStoreLayout } from '../operators/process.ts';
import type { AnyKeyedProcessor } from '../operators/process.ts';
import { sessionWindowOperator, sessionWindowStoreLayout } from '../operators/sessions.ts';
import { sinkOperator, typedSinkOperator } from '../operators/sink.ts';
import type { AnySinkOptions, TypedSinkOptions } from '../operators/sink.ts';
import {
  branchOperator,
  filterOperator,
  flatMapOperator,
  keyByOperator,
  mapOperator,
  passThroughOperator,
  peekOperator,
} from '../operators/stateless.ts';
import {
  globalTableJoinOperator,
  tableJoinOperator,
  streamTableJoinOperator,
  mappedTableOperator,
  storedTableOperator,
  tableStoreLayout,
} from '../operators/tables.ts';
import type { JoinKind, TableRowMapper } from '../operators/tables.ts';
import { timeWindowOperator, timeWindowStoreLayout } from '../operators/time-windows.ts';
import { WindowJoin } from '../operators/window-join.ts';
import type { GlobalTableSource } from '../state/global-store.ts';
import { hasTextKeys, topicNameOf, typedTopicStateStoreCodec } from '../typed-topics.ts';
import type { JoinWindow, SessionWindows, TimeWindows } from '../windows.ts';
import { TopologyStepAppender } from './flow.ts';
import { topologyError, upstreamStepsOf } from './graph.ts';
import type { TopologyGraph, InputTopic } from './graph.ts';

type WithTable = [table: TableBuilder, join: CombineValues, options?: { readonly name?: string }];
type WithStream = [name: string, other: StreamBuilder, window: JoinWindow, join: CombineValues];
type WithGlobal =
  | [table: GlobalTableBuilder, keyOf: EventHandler, join: CombineValues]
  | [table: GlobalTableBuilder, join: CombineValues];
type JoinArguments = WithTable | WithStream | WithGlobal;

const SERIALIZER_NAMES = { key: true, value: true, storedAs: true } as const;
const SOURCE_NAMES = { ...SERIALIZER_NAMES, timestamp: true, repartition: true } as const;
const CONCURRENCY_MAX = 10_000;
const TIMEOUT_MAX_MS = 86_400_000;

export function buildSourceStream(
  graph: TopologyGraph,
  source: string | Topic,
  options: StreamOptions<unknown>,
): StreamBuilder {
  checkOptionNames('stream', options, { ...SOURCE_NAMES, from: true, tombstones: true });
  const { topic, definition, codec } = sourceOf(source, options);
  checkFunction('timestamp', options.timestamp);
  checkedChoice('from', options.from ?? 'earliest', ['earliest', 'latest']);
  checkedBoolean('tombstones', options.tombstones ?? false);
  const reads: InputTopic = { kind: 'input', topic, definition, options, isKeyed: false };
  // We partition by a key's text, but the producer hashed its bytes. With a key deserializer the
  // two can differ, so the stream does not count as partitioned by key.
  const flow = new TopologyStepAppender(
    graph,
    { label: 'read', create: passThroughOperator, inputs: [], reads, codec },
    options.key || (definition && !hasTextKeys(definition)) ? undefined : [reads],
  );
  return new StreamBuilder(
    checkedBoolean('repartition', options.repartition ?? false)
      ? flow.repartitioned(`${topic}-input`)
      : flow,
  );
}

export function buildSourceTable(
  graph: TopologyGraph,
  topic: string | Topic,
  options: TableOptions<unknown>,
): TableBuilder {
  checkOptionNames('table', options, { ...SOURCE_NAMES, name: true });
  const { name = topicNameOf(topic), ...rest } = options;
  return buildSourceStream(graph, topic, { ...rest, tombstones: true }).toTable(name);
}

export class GlobalTableBuilder {
  readonly source: GlobalTableSource;
  readonly storeName: string;

  constructor(graph: TopologyGraph, topic: string | Topic, options: GlobalTableOptions<unknown>) {
    checkOptionNames('global table', options, { ...SERIALIZER_NAMES, name: true });
    const { name = topicNameOf(topic) } = options;
    this.source = { name, options, ...sourceOf(topic, options) };
    this.storeName = name;
    graph.addGlobalTable(this.source);
  }
}

class Builder {
  readonly flow: TopologyStepAppender;
  readonly storeName: string | undefined;

  constructor(flow: TopologyStepAppender) {
    this.flow = flow;
    this.storeName = flow.step.store;
  }

  to(topic: string | Topic, options: AnySinkOptions & TypedSinkOptions = {}): void {
    const value = isTopicDefinition(topic) ? undefined : { value: true as const };
    checkOptionNames('call of to', options, {
      key: true,
      ...value,
      headers: true,
      timestamp: true,
    });
    checkFunction('timestamp', options.timestamp);
    if (typeof options.headers !== 'function') headerInputs(options.headers ?? []);
    if (isTopicDefinition(topic)) checkFunction('key', options.key);
    else checkOptionalObjectHasMethods('key', options.key, ['serialize']);
    checkOptionalObjectHasMethods('value', options.value, ['serialize']);
    this.flow.next(
      'write',
      isTopicDefinition(topic)
        ? typedSinkOperator(topic, options, keySourcesOf(this.flow))
        : sinkOperator(topic, options),
      {
        writes: checkedString('topic', topicNameOf(topic)),
        writesTable: this instanceof TableBuilder,
      },
    );
  }
}

class StreamBuilder extends Builder {
  map(handler: EventHandler): StreamBuilder {
    return new StreamBuilder(this.flow.next('map', mapOperator(callable('map', handler))));
  }

  mapAsync(handler: MapAsyncHandler, options: MapAsyncOptions = {}): StreamBuilder {
    checkOptionNames('call of mapAsync', options, {
      concurrency: true,
      timeout: true,
      retry: true,
    });
    const { timeout, retry = {} } = options;
    const create = mapAsync({
      handler: callable('mapAsync', handler),
      concurrency: checkedInteger('concurrency', options.concurrency ?? 16, 1, CONCURRENCY_MAX),
      timeoutMs:
        timeout === undefined ? undefined : durationToMs('timeout', timeout, 1, TIMEOUT_MAX_MS),
      ...retrySettings(retry),
    });
    return new StreamBuilder(this.flow.next('mapAsync', create, { isAsync: true }));
  }

  peek(handler: EventHandler): StreamBuilder {
    return new StreamBuilder(
      this.flow.nextUnchanged('peek', peekOperator(callable('peek', handler))),
    );
  }

  storedAs(serializer: StateSerializer<unknown>): StreamBuilder {
    if (serializer === undefined) throw topologyError('storedAs needs a serializer');
    return new StreamBuilder(
      this.flow.next('storedAs', passThroughOperator, { codec: codecOf(serializer) }),
    );
  }

  flatMap(handler: EventHandler<Iterable<unknown>>): StreamBuilder {
    return new StreamBuilder(
      this.flow.next('flatMap', flatMapOperator(callable('flatMap', handler))),
    );
  }

  filter(test: EventHandler): StreamBuilder {
    return new StreamBuilder(
      this.flow.nextUnchanged('filter', filterOperator(callable('filter', test))),
    );
  }

  keyBy(handler: EventHandler): StreamBuilder {
    return new StreamBuilder(this.flow.rekeyed('keyBy', keyByOperator(callable('keyBy', handler))));
  }

  branch(tests: Readonly<Record<string, EventHandler>>): Record<string, StreamBuilder> {
    const names = Object.keys(tests ?? {});
    if (names.length === 0 || names.includes('rest'))
      throw invalidArgument(
        'the branches',
        'an object of tests, with other names than "rest"',
        tests,
      );
    const fork = this.flow.nextUnchanged(
      'branch',
      branchOperator(Object.values(tests).map((test) => callable('branch', test))),
    );
    return Object.fromEntries(
      [...names, 'rest'].map((name) => [
        name,
        new StreamBuilder(fork.nextUnchanged(name, passThroughOperator)),
      ]),
    );
  }

  merge(other: StreamBuilder): StreamBuilder {
    if (!(other instanceof StreamBuilder))
      throw topologyError('merge takes a stream; of a table, use toStream()');
    const { codec } = this.flow.step;
    const isShared = codec?.serializer === other.flow.step.codec?.serializer;
    return new StreamBuilder(
      this.flow.combineWith(other.flow, 'merge', passThroughOperator, isShared ? { codec } : {}),
    );
  }

  groupBy(handler: EventHandler): GroupBuilder {
    return new GroupBuilder(
      this.flow.rekeyed('groupBy', keyByOperator(callable('groupBy', handler))),
    );
  }

  groupByKey(): GroupBuilder {
    return new GroupBuilder(this.flow);
  }

  join(...args: JoinArguments): StreamBuilder {
    return this.#join('join', args);
  }

  leftJoin(...args: JoinArguments): StreamBuilder {
    return this.#join('leftJoin', args);
  }

  outerJoin(...args: WithStream): StreamBuilder {
    return this.#joinStream('outerJoin', ...args);
  }

  process(name: string, processor: AnyKeyedProcessor): StreamBuilder {
    const store = this.flow.graph.newName(name);
    callable('onRecord', processor?.onRecord);
    checkFunction('onTimer', processor.onTimer);
    const codec = codecOf(processor.storedAs);
    const more = {
      store,
      layout: processorStoreLayout(codec),
      hasTimers: processor.onTimer !== undefined,
    };
    return new StreamBuilder(
      this.flow
        .partitionedByKey(store)
        .next('process', keyedProcessorOperator(processor, codec), more),
    );
  }

  toTable(name: string): TableBuilder {
    const store = this.flow.graph.newName(name);
    const { codec } = this.flow.step;
    return new TableBuilder(
      this.flow.partitionedByKey(store).next('table', storedTableOperator(codec), {
        store,
        codec,
        layout: tableStoreLayout(codec),
      }),
    );
  }

  #join(kind: JoinKind, args: JoinArguments): StreamBuilder {
    if (isWithGlobal(args)) return this.#joinGlobal(kind, args);
    return isWithTable(args) ? this.#joinTable(kind, ...args) : this.#joinStream(kind, ...args);
  }

  #joinGlobal(kind: JoinKind, args: WithGlobal): StreamBuilder {
    const [{ source }, keyOf, join] =
      args.length === 3 ? args : ([args[0], ownKey, args[1]] as const);
    if (!this.flow.graph.globalTables.includes(source))
      throw topologyError('streams and tables of two applications cannot be combined');
    const create = globalTableJoinOperator(
      kind,
      source.name,
      callable(kind, keyOf),
      callable(kind, join),
    );
    return new StreamBuilder(this.flow.next(`${kind}, global table ${source.topic}`, create));
  }

  #joinTable(kind: JoinKind, ...[{ flow }, join, options = {}]: WithTable): StreamBuilder {
    checkOptionNames('join', options, { name: true });
    const tableName = upstreamStepsOf(flow.step).find(({ store }) => store !== undefined)?.store;
    const keyed = this.flow.partitionedByKey(
      options.name === undefined ? `${tableName}-join` : flow.graph.newName(options.name),
    );
    return new StreamBuilder(
      keyed.next(kind, streamTableJoinOperator(kind, callable(kind, join)), { table: flow.step }),
    );
  }

  #joinStream(kind: JoinKind, ...[name, other, window, join]: WithStream): StreamBuilder {
    if (!(other instanceof StreamBuilder) || window?.kind !== 'join') {
      throw topologyError(
        `${kind} takes (name, stream, within(…), function)${kind === 'outerJoin' ? '' : ' or (table, function)'}`,
      );
    }
    callable(kind, join);
    const store = this.flow.graph.newName(name);
    const left = this.flow.partitionedByKey(`${store}-left`);
    const right = other.flow.partitionedByKey(`${store}-right`);
    const more = { store, writes: window.lateTopic, graceMs: window.graceMs, hasTimers: true };
    return new StreamBuilder(
      left.combineWith(
        right,
        `${kind}, ${window.label}`,
        (context) =>
          new WindowJoin(context, kind, window, join, [left.step.codec, right.step.codec]),
        more,
      ),
    );
  }
}

class TableBuilder extends Builder {
  map(handler: TableRowMapper): TableBuilder {
    return new TableBuilder(this.flow.next('map', mappedTableOperator(callable('map', handler))));
  }

  filter(test: TableRowMapper): TableBuilder {
    callable('filter', test);
    const keep: TableRowMapper = (value, row) =>
      requireNonThenable(test(value, row)) ? value : null;
    return new TableBuilder(this.flow.nextUnchanged('filter', mappedTableOperator(keep)));
  }

  join(other: TableBuilder, join: CombineValues): TableBuilder {
    return this.#join('join', other, join);
  }

  leftJoin(other: TableBuilder, join: CombineValues): TableBuilder {
    return this.#join('leftJoin', other, join);
  }

  outerJoin(other: TableBuilder, join: CombineValues): TableBuilder {
    return this.#join('outerJoin', other, join);
  }

  toStream(): StreamBuilder {
    return new StreamBuilder(this.flow);
  }

  #join(kind: JoinKind, other: TableBuilder, join: CombineValues): TableBuilder {
    if (other instanceof GlobalTableBuilder)
      throw topologyError('only a stream can be joined with a global table; use toStream()');
    if (!(other instanceof TableBuilder))
      throw topologyError(
        `${kind} of a table takes a table; with a stream, write stream.join(table, …)`,
      );
    const isSelfJoin = upstreamStepsOf(this.flow.step).some(
      (step) => step.store !== undefined && upstreamStepsOf(other.flow.step).includes(step),
    );
    return new TableBuilder(
      this.flow.combineWith(
        other.flow,
        kind,
        tableJoinOperator(kind, callable(kind, join), isSelfJoin),
      ),
    );
  }
}

class GroupBuilder {
  readonly #flow: TopologyStepAppender;
  readonly #windows: TimeWindows | SessionWindows | undefined;

  constructor(flow: TopologyStepAppender, windows?: TimeWindows | SessionWindows) {
    this.#flow = flow;
    this.#windows = windows;
  }

  window(windows: TimeWindows | SessionWindows): GroupBuilder {
    if (windows?.kind === 'time' || windows?.kind === 'session')
      return new GroupBuilder(this.#flow, windows);
    throw invalidArgument('a window', 'tumbling(…), hopping(…) or session(…)', windows);
  }

  count(name: string): Builder {
    return this.#aggregate(name, COUNT_AGGREGATION);
  }

  reduce(name: string, reduce: CombineValues): Builder {
    callable('reduce(name, …)', reduce);
    const { codec } = this.#flow.step;
    // Store the aggregate with a serializer only if the user set one with `storedAs`. The default
    // would store the input record's original bytes, and lose changes that `reduce` makes in place.
    return this.#aggregate(
      name,
      reduceAggregation(reduce, codec?.kind === 'storedAs' ? codec : undefined),
    );
  }

  aggregate(name: string, aggregator: AnyAggregator): Builder {
    const methods =
      this.#windows?.kind === 'session'
        ? (['initial', 'add', 'merge'] as const)
        : (['initial', 'add'] as const);
    for (const method of methods)
      callable(`"${method}" of aggregate(name, { … })`, aggregator?.[method]);
    return this.#aggregate(name, customAggregation(aggregator, codecOf(aggregator.storedAs)));
  }

  #aggregate(name: string, aggregation: Aggregation): Builder {
    const windows = this.#windows;
    const { codec } = aggregation;
    const store = this.#flow.graph.newName(name);
    const keyed = this.#flow.partitionedByKey(
      store,
      aggregation !== COUNT_AGGREGATION || windows?.lateTopic !== undefined,
    );
    if (windows === undefined)
      return new TableBuilder(
        keyed.next(aggregation.label, storedTableOperator(codec, aggregation), {
          store,
          codec,
          layout: tableStoreLayout(codec),
        }),
      );
    const [create, layout] =
      windows.kind === 'time'
        ? [timeWindowOperator(windows, aggregation), timeWindowStoreLayout(windows, codec)]
        : [sessionWindowOperator(windows, aggregation), sessionWindowStoreLayout(windows, codec)];
    return new StreamBuilder(
      keyed.next(
        `${aggregation.label}, ${windows.label}${windows.isFinal ? '' : ', running'}`,
        create,
        {
          store,
          layout,
          writes: windows.lateTopic,
          graceMs: windows.graceMs,
          hasTimers: true,
        },
      ),
    );
  }
}

const isWithTable = (args: WithTable | WithStream): args is WithTable =>
  args[0] instanceof TableBuilder;

const isWithGlobal = (args: JoinArguments): args is WithGlobal =>
  args[0] instanceof GlobalTableBuilder;

/** Lists the input topic definitions that a stream's keys come from. Computed or untyped keys give undefined. */
const keySourcesOf = ({ step }: TopologyStepAppender): (Topic | undefined)[] =>
  upstreamStepsOf(step, ({ inputs, changesKeys }) => (changesKeys ? [] : inputs)).flatMap(
    ({ reads, changesKeys }) =>
      reads?.kind === 'input' ? [reads.definition] : changesKeys ? [undefined] : [],
  );

const ownKey: EventHandler = (_, { key }) => key;

function codecOf(serializer: StateSerializer<unknown> | undefined): StateStoreCodec {
  checkOptionalObjectHasMethods('storedAs', serializer, ['serialize', 'deserialize']);
  return serializer && { kind: 'storedAs', serializer };
}

function sourceOf(
  topic: string | Topic,
  options: GlobalTableOptions<unknown>,
): Pick<GlobalTableSource, 'topic' | 'definition' | 'codec'> {
  const codec = sourceCodec(options);
  if (!isTopicDefinition(topic)) return { topic: checkedString('topic', topic), codec };
  if (options.key || options.value)
    throw topologyError(
      'a defined topic says how it is read, so leave out the options key and value',
    );
  return { topic: topic.name, definition: topic, codec: codec ?? typedTopicStateStoreCodec(topic) };
}

function sourceCodec({ key, value, storedAs }: GlobalTableOptions<unknown>): StateStoreCodec {
  checkOptionalObjectHasMethods('key', key, ['deserialize']);
  checkOptionalObjectHasMethods('value', value, ['deserialize']);
  return codecOf(storedAs) ?? (value && { kind: 'source', serializer: value });
}

function callable<Handler>(step: string, handler: Handler): Handler {
  if (typeof handler === 'function') return handler;
  throw topologyError(`${step} needs a function, but got ${typeof handler}`);
}
