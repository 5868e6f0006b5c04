/** The steps of an application, and the names of its topics. */
import { isTopicName } from '@relevo/base/topic-name';
import { RelevoError } from '@relevo/client';
import type { Topic } from '@relevo/client';
import { invalidArgument } from '@relevo/client/internal';
import { STREAM_TOPOLOGY_TOPIC_SUFFIX } from '@relevo/domain/stream-topology';
import type { StoredTopologyStep } from '@relevo/domain/stream-topology';
import type { StreamOptions } from '../api.ts';
import type { StateStoreCodec } from '../codec.ts';
import type { StreamOperatorFactory, StoreLayout } from '../operators/operator.ts';
import type { ResolvedStreamsSettings } from '../options.ts';
import type { GlobalTableSource } from '../state/global-store.ts';

export interface TopologyStep {
  /** The step's kind, such as `tumbling 1m`. Deployments compare it, so it must change if the store's format does. */
  readonly label: string;
  readonly create: StreamOperatorFactory;
  /** The steps whose events and watermarks this step receives. */
  readonly inputs: readonly TopologyStep[];
  /** A table in which this step looks up rows, without receiving its events. */
  readonly table?: TopologyStep;
  readonly reads?: TopologySourceTopic;
  readonly writes?: string | undefined;
  /** Whether the step writes a table's changes, so that only the last record of each key matters. */
  readonly writesTable?: boolean;
  readonly store?: string;
  /** How queries read the step's store. Undefined means that it cannot be queried. */
  readonly layout?: StoreLayout;
  /** The serializer for this step's output values, if they later go into a state store or a repartition topic. */
  readonly codec?: StateStoreCodec;
  readonly changesKeys?: boolean;
  readonly hasTimers?: boolean;
  readonly isAsync?: boolean;
  /** The grace period. Only windows and stream-stream joins have one. */
  readonly graceMs?: number;
}

export type TopologySourceTopic = InputTopic | RepartitionTopic;

export interface InputTopic {
  readonly kind: 'input';
  readonly topic: string;
  readonly options: StreamOptions<unknown>;
  readonly definition?: Topic | undefined;
  /** Whether an operator, such as a join or an aggregation, relies on this topic being partitioned by key. */
  isKeyed: boolean;
}

export interface RepartitionTopic {
  readonly kind: 'repartition';
  readonly topic: string;
  readonly writer: TopologyStep;
}

export const topologyError = (message: string): RelevoError =>
  new RelevoError('INVALID_ARGUMENT', message);

export const parentStepsOf = ({ inputs, table }: TopologyStep): readonly TopologyStep[] =>
  table ? [...inputs, table] : inputs;

/** Returns the step and all steps whose events reach it, including through repartition topics. */
export function upstreamStepsOf(
  step: TopologyStep,
  parents: (step: TopologyStep) => readonly TopologyStep[] = ({ inputs }) => inputs,
): readonly TopologyStep[] {
  const found = new Set([step]);
  for (const each of found) {
    for (const parent of each.reads?.kind === 'repartition' ? [each.reads.writer] : parents(each))
      found.add(parent);
  }
  return [...found];
}

export const inputTopicsOf = (steps: readonly TopologyStep[]): string[] =>
  steps.flatMap(({ reads }) => (reads?.kind === 'input' ? reads.topic : []));

export class TopologyGraph {
  readonly settings: ResolvedStreamsSettings;
  /** All steps in topological order: each comes after its inputs. */
  readonly steps: TopologyStep[] = [];
  /** The global tables. They belong to no stage, and have neither offsets nor changelogs. */
  readonly globalTables: GlobalTableSource[] = [];
  /** Whether the application has started, after which no step can be added. */
  isFrozen = false;

  constructor(settings: ResolvedStreamsSettings) {
    this.settings = settings;
  }

  get topologyTopic(): string {
    return this.settings.id + STREAM_TOPOLOGY_TOPIC_SUFFIX;
  }

  get inputsTopic(): string {
    return `${this.settings.id}.streams-inputs`;
  }

  internalTopic(name: string, kind: 'changelog' | 'repartition'): string {
    return `${this.settings.id}.${name}.${kind}`;
  }

  newName(name: string): string {
    if (typeof name !== 'string' || !/^[\w.-]{1,120}$/.test(name))
      throw invalidArgument('the name of a step', 'up to 120 letters, digits and . _ -', name);
    if (
      this.steps.some(({ store }) => store === name) ||
      this.globalTables.some((table) => table.name === name)
    )
      throw topologyError(`two steps have the name "${name}"; give each its own`);
    if (this.settings.retired.includes(name))
      throw topologyError(`the name "${name}" is in use, so take it out of the option retired`);
    return name;
  }

  add(step: TopologyStep): TopologyStep {
    const { reads, writes } = step;
    this.#checkAddition([reads?.topic, writes]);
    if (!parentStepsOf(step).every((parent) => this.steps.includes(parent)))
      throw topologyError('streams and tables of two applications cannot be combined');
    if (reads && this.steps.some((other) => other.reads?.topic === reads.topic)) {
      throw topologyError(
        reads.kind === 'input'
          ? `topic "${reads.topic}" is read twice; keep the first stream or table in a variable, and use that again`
          : `two steps need the topic "${reads.topic}"; give one another name, as in join(table, f, { name })`,
      );
    }
    this.steps.push(step);
    return step;
  }

  addGlobalTable(table: GlobalTableSource): void {
    this.#checkAddition([table.topic]);
    this.newName(table.name);
    this.globalTables.push(table);
  }

  describe(): StoredTopologyStep[] {
    return this.steps.map((step) => {
      const { label, reads, writes, store } = step;
      return {
        label,
        inputs: parentStepsOf(step).map((parent) => this.steps.indexOf(parent)),
        reads: reads?.topic,
        writes,
        store,
      };
    });
  }

  #checkAddition(topics: readonly (string | undefined)[]): void {
    if (this.isFrozen)
      throw topologyError('the application has started; add all steps before run or testDriver');
    for (const topic of topics) {
      if (topic !== undefined && !isTopicName(topic))
        throw invalidArgument('a topic', 'up to 249 letters, digits and . _ -', topic);
    }
  }
}
