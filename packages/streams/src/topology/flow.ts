/** Appends steps to a topology, and tracks whether a stream is still partitioned by key or needs repartitioning. */
import type { CreateOperator } from '../operators/operator.ts';
import { readRepartitioned, repartition } from '../operators/stateless.ts';
import type { Graph, InputTopic, Step } from './graph.ts';

export class Flow {
  readonly graph: Graph;
  readonly step: Step;
  /** The input topics whose partitioning these events still have. Undefined if a step has changed their keys. */
  readonly #placedBy: readonly InputTopic[] | undefined;

  constructor(graph: Graph, step: Step, placedBy: readonly InputTopic[] | undefined) {
    this.graph = graph;
    this.step = graph.add(step);
    this.#placedBy = placedBy;
  }

  /** Adds a step that keeps the keys. */
  next(label: string, create: CreateOperator, more: Partial<Step> = {}): Flow {
    return new Flow(this.graph, { label, create, inputs: [this.step], ...more }, this.#placedBy);
  }

  /** Adds a step that keeps the keys and the values. */
  unchanged(label: string, create: CreateOperator): Flow {
    return this.next(label, create, { codec: this.step.codec });
  }

  rekeyed(label: string, create: CreateOperator): Flow {
    return new Flow(
      this.graph,
      { label, create, inputs: [this.step], changesKeys: true, codec: this.step.codec },
      undefined,
    );
  }

  meet(other: Flow, label: string, create: CreateOperator, more: Partial<Step> = {}): Flow {
    const placedBy = this.#placedBy && other.#placedBy && [...this.#placedBy, ...other.#placedBy];
    return new Flow(
      this.graph,
      { label, create, inputs: [this.step, other.step], ...more },
      placedBy,
    );
  }

  /** Ensures that events are partitioned by key. If keys have changed, it adds a repartition topic called `name`. */
  byKey(name: string, needsValues = true): Flow {
    if (this.#placedBy === undefined) return this.repartitioned(name, needsValues);
    for (const source of this.#placedBy) source.isKeyed = true;
    return this;
  }

  repartitioned(name: string, needsValues = true): Flow {
    const topic = this.graph.internalTopic(name, 'repartition');
    const { codec } = this.step;
    const { step: writer } = this.next('repartition', repartition(topic, needsValues, codec), {
      writes: topic,
    });
    return new Flow(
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
