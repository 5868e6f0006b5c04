import { Buffer } from 'node:buffer';
import { Semaphore } from '@relevo/base/semaphore';
import { stringHeaders } from '@relevo/client';
import type { Serializer, Topic, TopicRecord } from '@relevo/client';
import {
  checkOptionNames,
  encodeRecordWithPlaceholderSchemaIds,
  checkedBoolean,
  isTopicDefinition,
  loadTracing,
  unknownOptionError,
  checkedInteger,
  withCanonicalKey,
  withoutSchemaIdHeaders,
} from '@relevo/client/internal';
import type { PreparedRecord } from '@relevo/client/internal';
import type { KeyInput, StreamSourceOptions } from '../api.ts';
import { StreamsApp } from '../app.ts';
import { deepCopy, copyIfBytes } from '../copy.ts';
import { durationToMs } from '../durations.ts';
import type { Duration } from '../durations.ts';
import type { StreamsMetrics } from '../metrics.ts';
import type { RawRecordKeyOrValue } from '../operators/operator.ts';
import type { DeserializedFields } from '../deserialization.ts';
import { serializeOutput as plainValue } from '../output-format.ts';
import { stateStoreQueryOpenerOf } from '../queries.ts';
import type { StateStoreQueryOpener } from '../queries.ts';
import type { TopologyGraph } from '../topology/graph.ts';
import { TopologyPlan } from '../topology/plan.ts';
import { decodeRecordKeyAndValue, topicNameOf } from '../typed-topics.ts';
import { checkedTimestamp, recordKeyToText } from '../values.ts';
import { compareWithBacklogReplay } from './backlog-runs.ts';
import type { TestDriverCall } from './backlog-runs.ts';
import { FaultPicker } from './faults.ts';
import type { FaultCounts } from './faults.ts';
import { FaultInjectedTopologyRun } from './faulty-run.ts';
import type { MemoryTopicRecord } from './memory-topics.ts';
import { TopologySimulation } from './simulation.ts';

export interface TestDriverOptions {
  /** The partition count of all input topics, or of each topic by name. Default: 1. */
  readonly partitions?: number | Readonly<Record<string, number>>;
  /** Also runs the topology with faults, and compares the outputs and the stores. */
  readonly seed?: number;
  /** Where the clock starts. Default: the year 2100, so that no real timestamp is ahead of it. */
  readonly now?: number | Date;
  /** Makes spans, as a client with the option `tracing` does. Default: false. */
  readonly tracing?: boolean;
}

/** An input record. Its key and value are serialized in the input topic's format, unless they are bytes already. */
export interface TestInput {
  readonly key?: KeyInput | Uint8Array;
  readonly value: unknown;
  /** Default: the driver's clock. */
  readonly timestamp?: number | Date;
  readonly headers?: Readonly<Record<string, string>>;
  /** The partition to write to. Default: chosen by the key's hash, or round-robin for records without a key. */
  readonly partition?: number;
}

type TypedInput<To extends Topic> = Omit<TestInput, 'key' | 'value'> &
  Pick<TopicRecord<To>, 'key' | 'value'>;

interface Source {
  readonly topic: string;
  readonly options: StreamSourceOptions<unknown>;
  readonly definition?: Topic | undefined;
}

export interface TestOutput<Value> {
  readonly key: string | null;
  readonly value: Value;
  readonly timestamp: number;
  readonly headers: Readonly<Record<string, string | null>>;
}

const PARTITIONS_MAX = 1_000;

/**
 * Runs an application without a broker, on a virtual clock. If `app` is a function, it is called
 * again after each injected fault, to simulate a new process.
 */
export const testDriver = (
  app: StreamsApp | (() => StreamsApp),
  options: TestDriverOptions = {},
): TestDriver => new TestDriver(app, options);

export class TestDriver {
  readonly store: StateStoreQueryOpener;
  /** How many faults of each kind the run with a `seed` has had so far. */
  readonly faults: Readonly<FaultCounts>;
  readonly #clean: TopologySimulation;
  readonly #faulty: FaultInjectedTopologyRun | undefined;
  readonly #newPlan: () => TopologyPlan;
  readonly #seed: number;
  readonly #history: TestDriverCall[] = [];
  readonly #isTraced: boolean;
  readonly #calls = new Semaphore(1);
  readonly #outputs = new Map<string, { read: number }>();

  constructor(app: StreamsApp | (() => StreamsApp), options: TestDriverOptions) {
    checkOptionNames('test driver', options, {
      partitions: true,
      seed: true,
      now: true,
      tracing: true,
    });
    const { partitions = 1, seed, now = Date.UTC(2100, 0) } = options;
    const newPlan = (): TopologyPlan => {
      const graph = StreamsApp.graphOf(typeof app === 'function' ? app() : app);
      const inputs = sourcesOf(graph).map(({ topic }) => topic);
      const unknown = Object.keys(partitions).find((topic) => !inputs.includes(topic));
      if (unknown !== undefined)
        throw unknownOptionError('the application does not read', unknown, inputs);
      const countOf = (topic: string): number =>
        checkedInteger(
          'partitions',
          typeof partitions === 'object' ? (partitions[topic] ?? 1) : partitions,
          1,
          PARTITIONS_MAX,
        );
      return new TopologyPlan(graph, (topic) =>
        inputs.includes(topic) ? countOf(topic) : undefined,
      );
    };
    const faults = new FaultPicker(checkedInteger('seed', seed ?? 0, 0, Number.MAX_SAFE_INTEGER));
    this.#isTraced = checkedBoolean('tracing', options.tracing ?? false);
    this.faults = faults.counts;
    this.#newPlan = newPlan;
    this.#seed = faults.seed;
    this.#clean = new TopologySimulation(newPlan, checkedTimestamp('now', now));
    this.#faulty =
      seed === undefined ? undefined : new FaultInjectedTopologyRun(this.#clean, newPlan, faults);
    this.store = stateStoreQueryOpenerOf(this.#clean.plan.graph, async () => this.#clean);
    for (const [topic, { role }] of this.#clean.plan.topics)
      if (role === 'output') this.#outputs.set(topic, { read: 0 });
  }

  /** The virtual clock, ms since 1970. */
  get now(): number {
    return this.#clean.wallMs();
  }

  send<To extends Topic>(
    topic: To,
    records: TypedInput<To> | readonly TypedInput<To>[],
  ): Promise<void>;
  /** Writes the records, and processes them. Rejects as `app.run` would, or if the run with faults differs. */
  send(topic: string, records: TestInput | readonly TestInput[]): Promise<void>;
  send(to: string | Topic, records: TestInput | readonly TestInput[]): Promise<void> {
    const topic = topicNameOf(to);
    const inputs = deepCopy([records].flat()) as TestInput[];
    return this.#calls.runEagerly(async () => {
      const sources = sourcesOf(this.#clean.plan.graph);
      const source = sources.find((each) => each.topic === topic);
      if (source === undefined)
        throw unknownOptionError(
          'the application does not read',
          topic,
          sources.map((each) => each.topic),
        );
      const prepared: PreparedRecord[] = [];
      for (const input of inputs) prepared.push(await this.#prepare(source, input));
      return this.#run(0, prepared);
    });
  }

  /** Lets time pass without records, so that windows close and timers fire. Rejects like `send`. */
  advance(duration: Duration): Promise<void> {
    return this.#calls.runEagerly(() => this.#run(durationToMs('the time to advance', duration)));
  }

  /**
   * Replays all records sent so far in two fresh runs: once as a single backlog, and once with
   * outages and crashes. Rejects if their outputs or stores differ from those of the original run.
   */
  compareWithBacklog(): Promise<void> {
    return this.#calls.runEagerly(() =>
      compareWithBacklogReplay(this.#clean, this.#newPlan, this.#history, this.#seed),
    );
  }

  read<Value>(topic: Topic<unknown, Value>): TestOutput<Value>[];
  /** Returns the records written to `topic` since the last call. By default, values are parsed as JSON, or are text. */
  read<Value = unknown>(
    topic: string,
    options?: { readonly value?: Pick<Serializer<never, Value | null>, 'deserialize'> },
  ): TestOutput<Value>[];
  read<Value>(
    from: string | Topic,
    {
      value: values,
    }: { readonly value?: Pick<Serializer<never, Value | null>, 'deserialize'> } = {},
  ): TestOutput<Value>[] {
    const topic = topicNameOf(from);
    const output = this.#outputs.get(topic);
    if (output === undefined)
      throw unknownOptionError('the application does not write', topic, [...this.#outputs.keys()]);
    const records = this.#clean.topic(topic).records.slice(output.read);
    output.read += records.length;
    return records.map(
      (record) =>
        ({
          ...outputOf(record),
          ...(isTopicDefinition(from) && {
            ...keyAndValue(decodeRecordKeyAndValue(from, record, undefined)),
            headers: stringHeaders({ headers: withoutSchemaIdHeaders(from, record.headers) }),
          }),
          ...(values && { value: values.deserialize(record.value) }),
        }) as TestOutput<Value>,
    );
  }

  metrics(): StreamsMetrics {
    return Object.assign({ restoreRemaining: 0, lag: [], times: [] }, this.#clean.counters);
  }

  async #prepare(
    { topic, options, definition }: Source,
    input: TestInput,
  ): Promise<PreparedRecord> {
    checkOptionNames('record', input, {
      key: true,
      value: true,
      timestamp: true,
      headers: true,
      partition: true,
    });
    const { key, value, timestamp = this.now, headers = {}, partition } = input;
    if (partition !== undefined)
      checkedInteger('partition', partition, 0, this.#clean.topic(topic).partitions.length - 1);
    const list = Object.entries(headers).map(([name, text]) => [name, Buffer.from(text)] as const);
    const fields = definition
      ? withCanonicalKey(
          encodeRecordWithPlaceholderSchemaIds(
            { takes: 'input', ...definition },
            { key, value, headers: list },
          ),
        )
      : {
          key: copyIfBytes(await fieldOf(key, options.key, recordKeyToText)),
          value: copyIfBytes(await fieldOf(value, options.value, plainValue)),
          headers: list,
        };
    return {
      topic,
      ...fields,
      timestamp: checkedTimestamp('a timestamp', timestamp),
      partition,
      choose: undefined,
    };
  }

  async #run(elapsedMs: number, records: readonly PreparedRecord[] = []): Promise<void> {
    this.#history.push({ records, wallMs: this.now + elapsedMs });
    for (const simulation of [this.#clean, this.#faulty?.simulation])
      for (const record of records) simulation?.topic(record.topic).append(record);
    if (this.#isTraced) this.#clean.tracing ??= await loadTracing('test-driver');
    await this.#clean.run(elapsedMs);
    await this.#faulty?.run(elapsedMs);
  }
}

const keyAndValue = ({ key, value }: DeserializedFields): DeserializedFields => ({ key, value });

const sourcesOf = ({ steps, globalTables }: TopologyGraph): Source[] => [
  ...steps.flatMap(({ reads }) => (reads?.kind === 'input' ? reads : [])),
  ...globalTables,
];

function fieldOf(
  data: unknown,
  serializer: object | undefined,
  plain: (data: unknown) => RawRecordKeyOrValue,
): RawRecordKeyOrValue | PromiseLike<RawRecordKeyOrValue> {
  if (data === null || data === undefined || data instanceof Uint8Array) return data ?? null;
  return serializer && 'serialize' in serializer && typeof serializer.serialize === 'function'
    ? serializer.serialize(data)
    : plain(data);
}

function outputOf(record: MemoryTopicRecord): TestOutput<unknown> {
  const { key, value, timestamp } = record;
  return {
    key: key && String(key),
    value: value && parsed(String(value)),
    timestamp,
    headers: stringHeaders(record),
  };
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}
