/** Appends steps to a topology, and tracks whether a stream is still partitioned by key or needs repartitioning. */
import type { CreateOperator } from '../operators/operator.ts';
import { readRepartitioned, repartition } from '../operators/stateless.ts';
import type { TopologyGraph, InputTopic, TopologyStep } from './graph.ts';

export class EventFlow {
  readonly graph: TopologyGraph;
  readonly step: TopologyStep;
  /** The input topics whose partitioning these events still have. Undefined if a step has changed their keys. */
  readonly #partitionedLike: readonly InputTopic[] | undefined;

  constructor(
    graph: TopologyGraph,
    step: TopologyStep,
    placedBy: readonly InputTopic[] | undefined,
  ) {
    this.graph = graph;
    this.step = graph.add(step);
    this.#partitionedLike = placedBy;
  }

  /** Adds a step that keeps the keys. */
  next(label: string, create: CreateOperator, more: Partial<TopologyStep> = {}): EventFlow {
    return new EventFlow(
      this.graph,
      { label, create, inputs: [this.step], ...more },
      this.#partitionedLike,
    );
  }

  /** Adds a step that keeps the keys and the values. */
  nextUnchanged(label: string, create: CreateOperator): EventFlow {
    return this.next(label, create, { codec: this.step.codec });
  }

  rekeyed(label: string, create: CreateOperator): EventFlow {
    return new EventFlow(
      this.graph,
      { label, create, inputs: [this.step], changesKeys: true, codec: this.step.codec },
      undefined,
    );
  }

  combineWith(
    other: EventFlow,
    label: string,
    create: CreateOperator,
    more: Partial<TopologyStep> = {},
  ): EventFlow {
    const placedBy = this.#partitionedLike &&
      other.#partitionedLike && [...this.#partitionedLike, ...other.#partitionedLike];
    return new EventFlow(
      this.graph,
      { label, create, inputs: [this.step, other.step], ...more },
      placedBy,
    );
  }

  /** Ensures that events are partitioned by key. If keys have changed, it adds a repartition topic called `name`. */
  partitionedByKey(name: string, needsValues = true): EventFlow {
    if (this.#partitionedLike === undefined) return this.repartitioned(name, needsValues);
    for (const source of this.#partitionedLike) source.isKeyed = true;
    return this;
  }

  repartitioned(name: string, needsValues = true): EventFlow {
    const topic = this.graph.internalTopic(name, 'repartition');
    const { codec } = this.step;
    const { step: writer } = this.next('repartition', repartition(topic, needsValues, codec), {
      writes: topic,
    });
    return new EventFlow(
      this.graph,
      {
        label: 'read',
        create: readRepartitioned(codec),
        codec,
        inputs: [],
        reads: { kind: 'repartition', topic, writer },
      },
      [],
    );
  }
}
