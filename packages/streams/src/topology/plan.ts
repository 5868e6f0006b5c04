/**
 * Cuts the graph into stages at its repartition topics (Kafka Streams calls them sub-topologies), and gives each a partition
 * count. A task is one partition of a stage.
 */
import { assert } from '@relevo/base/assert';
import { RelevoError } from '@relevo/client';
import type { StoredTopology } from '@relevo/domain/stream-topology';
import { inputTopicsOf, topologyError, parentStepsOf, upstreamStepsOf } from './graph.ts';
import type { TopologyGraph, TopologySourceTopic, TopologyStep } from './graph.ts';

/** The most upstream tasks whose events we merge by time. Each needs an entry in the committed offset's metadata. */
export const MERGED_UPSTREAM_TASKS_MAX = 256;

export interface SubTopology {
  readonly steps: readonly TopologyStep[];
  readonly sources: readonly TopologySourceTopic[];
  readonly changelogs: readonly string[];
  readonly partitions: number;
}

export interface TopologyPlannedTopic {
  readonly role: 'changelog' | 'repartition' | 'output';
  readonly partitions: number;
}

/** Returns a topic's partition count, or undefined if the topic does not exist. */
type PartitionsOf = (topic: string) => number | undefined;

export class TopologyPlan {
  readonly graph: TopologyGraph;
  readonly stages: SubTopology[] = [];
  readonly topics: Map<string, TopologyPlannedTopic> = new Map();
  /** Maps each topic that feeds a window or timer to all input topics that feed that same window or timer. */
  readonly timePeers: Map<string, ReadonlySet<string>> = new Map();
  /** The topics that feed the table side of a stream-table join. */
  readonly tableTopics: ReadonlySet<string>;
  /** The partition count of each global table's topic. Topics that the application itself writes are left out. */
  readonly globalPartitions: Map<string, number | undefined> = new Map();

  /** Throws if an input topic is missing, or if the partition counts do not suit a join or merge. */
  constructor(graph: TopologyGraph, partitionsOf: PartitionsOf) {
    if (graph.steps.length === 0)
      throw topologyError('the application has no steps; begin with app.stream or app.table');
    graph.isFrozen = true;
    this.graph = graph;
    for (const steps of connected(graph.steps)) this.#addSubTopology(steps, partitionsOf);
    if (!graph.settings.acceptUnorderedJoins) this.#checkJoinsAreOrdered();
    for (const { topic } of graph.globalTables)
      if (!this.topics.has(topic))
        this.globalPartitions.set(topic, commonCount([topic], partitionsOf));
    for (const topic of graph.settings.deadLetterTopics) {
      if (inputTopicsOf(graph.steps).includes(topic))
        throw topologyError(`deadLetterTopic must not be "${topic}", which the application reads`);
      this.topics.set(topic, { role: 'output', partitions: partitionsOf(topic) ?? 1 });
    }
    for (const step of graph.steps.filter(({ hasTimers }) => hasTimers)) {
      const upstream = upstreamStepsOf(step);
      for (const topic of topicsReadBy(upstream))
        this.timePeers.set(
          topic,
          new Set([...(this.timePeers.get(topic) ?? []), ...inputTopicsOf(upstream)]),
        );
    }
    this.tableTopics = new Set(
      graph.steps.flatMap(({ table }) => (table ? topicsReadBy(upstreamStepsOf(table)) : [])),
    );
  }

  subTopologyOf(step: TopologyStep): SubTopology {
    const stage = this.stages.find(({ steps }) => steps.includes(step));
    assert(stage !== undefined, 'each step is in a stage');
    return stage;
  }

  /** Whether the sub-topology's own output flows back into its input `source`, through repartition topics. */
  isLoop(stage: SubTopology, source: TopologySourceTopic): boolean {
    const sources = new Set([source]);
    for (const each of sources) {
      if (each.kind === 'input') continue;
      const writer = this.subTopologyOf(each.writer);
      if (writer === stage) return true;
      for (const earlier of writer.sources) sources.add(earlier);
    }
    return false;
  }

  /** Whether events could reach a stateful operator out of order, as a `mapAsync` stream merges with a faster one. */
  mayReorder(stage: SubTopology): boolean {
    return this.graph.steps
      .filter(
        ({ store, table, graceMs }) => (store ?? table) !== undefined && graceMs === undefined,
      )
      .flatMap((step) => upstreamStepsOf(step))
      .filter((step) => step.inputs.length > 1 && !step.hasTimers && stage.steps.includes(step))
      .some((merge) =>
        upstreamStepsOf(merge).some((step) => step.isAsync && stage.steps.includes(step)),
      );
  }

  describe(): StoredTopology {
    const { graph } = this;
    const stores = graph.steps.flatMap((step) => {
      if (step.store === undefined) return [];
      const changelog = graph.internalTopic(step.store, 'changelog');
      const sources = inputTopicsOf(upstreamStepsOf(step)).sort();
      return {
        name: step.store,
        kind: step.label,
        changelog,
        partitions: this.subTopologyOf(step).partitions,
        sources,
        origin: step.inputs.map(originOf).join(' and '),
        hasTimers: step.hasTimers,
      };
    });
    const internalTopics = [...this.topics].flatMap(([topic, { role }]) =>
      role === 'output' ? [] : topic,
    );
    return { version: 1, id: graph.settings.id, steps: graph.describe(), stores, internalTopics };
  }

  /** A table keeps no earlier versions of its rows, so a join with it needs both sides in the order of time. */
  #checkJoinsAreOrdered(): void {
    const joins = this.graph.steps.filter(({ table }) => table !== undefined);
    for (const { reads } of joins.flatMap((join) => upstreamStepsOf(join, parentStepsOf))) {
      if (reads?.kind !== 'repartition') continue;
      const { partitions } = this.subTopologyOf(reads.writer);
      if (partitions > MERGED_UPSTREAM_TASKS_MAX)
        throw topologyError(
          `"${reads.topic}" feeds a join with a table from ${partitions} partitions, but only ${MERGED_UPSTREAM_TASKS_MAX} can be merged by time, so an event could meet an older or newer row than that of its time; ` +
            'use an input with fewer partitions, or one that needs no repartitioning; if any version of a row will do, set acceptUnorderedJoins: true',
        );
    }
  }

  #addSubTopology(steps: readonly TopologyStep[], partitionsOf: PartitionsOf): void {
    const sources = steps.flatMap(({ reads }) => reads ?? []);
    const changelogs = steps.flatMap(({ store }) =>
      store === undefined ? [] : this.graph.internalTopic(store, 'changelog'),
    );
    const known: PartitionsOf = (topic) =>
      partitionsOf(topic) ?? this.topics.get(topic)?.partitions;
    const inputs = inputTopicsOf(steps);
    // A sub-topology that reads only repartition topics keeps the partition count of its existing
    // changelogs, or else takes that of its first repartition topic.
    const partitions =
      inputs.length > 0
        ? commonCount(inputs, known)
        : (changelogs.map(partitionsOf).find(Boolean) ?? known(sources[0]?.topic ?? ''));
    assert(partitions !== undefined, 'a stage begins with a topic');
    this.stages.push({ steps, sources, changelogs, partitions });
    for (const { writes } of steps) {
      if (writes !== undefined && !this.topics.has(writes))
        this.topics.set(writes, { role: 'output', partitions: known(writes) ?? partitions });
    }
    for (const { kind, topic } of sources)
      if (kind === 'repartition') this.topics.set(topic, { role: kind, partitions });
    for (const topic of changelogs) this.topics.set(topic, { role: 'changelog', partitions });
  }
}

function originOf(input: TopologyStep): string {
  const steps = upstreamStepsOf(input);
  const topics = inputTopicsOf(steps).sort().join(', ');
  return steps.some(({ changesKeys }) => changesKeys) ? `${topics} with new keys` : topics;
}

const topicsReadBy = (steps: readonly TopologyStep[]): string[] =>
  steps.flatMap(({ reads }) => reads?.topic ?? []);

function commonCount(topics: readonly string[], partitionsOf: PartitionsOf): number | undefined {
  const missing = topics.find((topic) => partitionsOf(topic) === undefined);
  if (missing !== undefined) {
    const message = `the input topic "${missing}" does not exist, or this user may not see it; create it with: relevo topic create ${missing}`;
    throw new RelevoError('UNKNOWN_TOPIC_OR_PARTITION', message);
  }
  const counts = topics.map(partitionsOf);
  if (new Set(counts).size === 1) return counts[0];
  const listed = topics.map((topic, index) => `"${topic}" has ${counts[index]}`).join(', ');
  throw topologyError(
    `topics that are joined or merged need equally many partitions, but ${listed}; read the smaller ones with { repartition: true }`,
  );
}

/** The connected parts of the graph, and their steps, in the order in which they were added. */
function connected(steps: readonly TopologyStep[]): TopologyStep[][] {
  const parts: TopologyStep[][] = [];
  for (const first of steps) {
    if (parts.some((part) => part.includes(first))) continue;
    const found = new Set([first]);
    for (const step of found) {
      for (const other of steps)
        if (parentStepsOf(step).includes(other) || parentStepsOf(other).includes(step))
          found.add(other);
    }
    parts.push(steps.filter((step) => found.has(step)));
  }
  return parts;
}
