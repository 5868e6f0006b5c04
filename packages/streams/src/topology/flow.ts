/** Appends steps to a topology, and tracks whether a stream is still partitioned by key or needs repartitioning. */
import type { StreamOperatorFactory } from '../operators/operator.ts';
import { repartitionSourceOperator, repartitionSinkOperator } from '../operators/stateless.ts';
import type { TopologyGraph, InputTopic, TopologyStep } from './graph.ts';

export class TopologyStepAppender {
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
  next(
    label: string,
    create: StreamOperatorFactory,
    more: Partial<TopologyStep> = {},
  ): TopologyStepAppender {
    return new TopologyStepAppender(
      this.graph,
      { label, create, inputs: [this.step], ...more },
      this.#partitionedLike,
    );
  }

  /** Adds a step that keeps the keys and the values. */
  nextUnchanged(label: string, create: StreamOperatorFactory): TopologyStepAppender {
    return this.next(label, create, { codec: this.step.codec });
  }

  rekeyed(label: string, create: StreamOperatorFactory): TopologyStepAppender {
    return new TopologyStepAppender(
      this.graph,
      { label, create, inputs: [this.step], changesKeys: true, codec: this.step.codec },
      undefined,
    );
  }

  combineWith(
    other: TopologyStepAppender,
    label: string,
    create: StreamOperatorFactory,
    more: Partial<TopologyStep> = {},
  ): TopologyStepAppender {
    const placedBy = this.#partitionedLike &&
      other.#partitionedLike && [...this.#partitionedLike, ...other.#partitionedLike];
    return new TopologyStepAppender(
      this.graph,
      { label, create, inputs: [this.step, other.step], ...more },
      placedBy,
    );
  }

  /** Ensures that events are partitioned by key. If keys have changed, it adds a repartition topic called `name`. */
  partitionedByKey(name: string, needsValues = true): TopologyStepAppender {
    if (this.#partitionedLike === undefined) return this.repartitioned(name, needsValues);
    for (const source of this.#partitionedLike) source.isKeyed = true;
    return this;
  }

  repartitioned(name: string, needsValues = true): TopologyStepAppender {
    const topic = this.graph.internalTopic(name, 'repartition');
    const { codec } = this.step;
    const { step: writer } = this.next(
      'repartition',
      repartitionSinkOperator(topic, needsValues, codec),
      {
        writes: topic,
      },
    );
    return new TopologyStepAppender(
      this.graph,
      {
        label: 'read',
        create: repartitionSourceOperator(codec),
        codec,
        inputs: [],
        reads: { kind: 'repartition', topic, writer },
      },
      [],
    );
  }
}
