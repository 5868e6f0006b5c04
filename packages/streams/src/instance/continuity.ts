/**
 * Makes sure that a task goes on where the state has left off: in the same topics, and at offsets that the application has
 * committed itself.
 *
 * Those offsets have metadata, and offsets that a tool has set have none. A partition without them is either new, or its
 * records would count twice or not at all. Only something outside of the group can tell which. So the first transaction of
 * each task also writes the names of its partitions to the compacted topic `ID.streams-inputs`, if they feed a store.
 */
import { partitionName } from '@relevo/base/ids';
import type { Relevo } from '@relevo/client';
import type { OwnedPartition } from '@relevo/client/processor/owned-partition';
import type { TaskState } from '../task/task-state.ts';
import { mistake, parentsOf, upstreamOf } from '../topology/graph.ts';
import type { Graph } from '../topology/graph.ts';
import type { Stage } from '../topology/plan.ts';

export const inputsTopicOf = ({ settings }: Graph): string => `${settings.id}.streams-inputs`;

export class Continuity {
  readonly #relevo: Relevo;
  readonly #id: string;
  readonly #inputsTopic: string;
  readonly #topicIds: ReadonlyMap<string, string>;
  readonly #feedingState: ReadonlySet<string>;

  constructor(relevo: Relevo, graph: Graph, topicIds: ReadonlyMap<string, string>) {
    this.#relevo = relevo;
    this.#id = graph.settings.id;
    this.#inputsTopic = inputsTopicOf(graph);
    this.#topicIds = topicIds;
    this.#feedingState = new Set(
      graph.steps
        .flatMap((step) => (step.store === undefined ? [] : upstreamOf(step, parentsOf)))
        .flatMap(({ reads }) => reads?.topic ?? []),
    );
  }

  /** Throws if a topic is not the one with which this instance started. It may have been frozen during a reset. */
  async checkTopics(
    { changelogs }: Stage,
    sources: readonly { readonly topic: string; readonly topicId: string | undefined }[],
    signal: AbortSignal,
  ): Promise<void> {
    const described = await Promise.all(
      changelogs.map((topic) => this.#relevo.admin.describeTopic(topic, { signal })),
    );
    for (const { topic, topicId } of [...sources, ...described]) {
      if (topicId === this.#topicIds.get(topic)) continue;
      throw mistake(
        `"${topic}" was deleted and created again while this instance ran; restart it after relevo streams reset ${this.#id}`,
      );
    }
  }

  /** Says what to do if the group has lost an offset. The answer only holds if nobody else has got the partitions meanwhile. */
  async lostOffset(
    sources: readonly OwnedPartition[],
    signal: AbortSignal,
  ): Promise<string | undefined> {
    const [id, topic] = [this.#id, this.#inputsTopic];
    const names = this.#namesOf(sources.filter(({ metadata }) => !metadata));
    if (names.length === 0) return undefined;
    const ends = await this.#relevo.admin.listOffsets({ topic, signal });
    const partitions = [{ topic, partition: 0, until: ends[0]?.offset ?? 0 }];
    for await (const { key } of this.#relevo.consumer({ partitions, from: 'earliest', signal })) {
      if (!names.includes(String(key))) continue;
      return (
        `the offset of group "${id}" for ${String(key)} was deleted or reset, so records could count twice or not at all. ` +
        `Compute everything anew: relevo streams reset ${id}. Or keep the state: set the offsets with ` +
        `relevo group reset-offsets, and confirm them with relevo topic delete ${topic}`
      );
    }
    return undefined;
  }

  /** Adds the names to the task's first checkpoint. */
  markAsRead(sources: readonly OwnedPartition[], task: TaskState): void {
    for (const name of this.#namesOf(sources))
      task.records.push(task.internalRecord(this.#inputsTopic, 0, name, ''));
  }

  #namesOf(sources: readonly OwnedPartition[]): string[] {
    return sources
      .filter(({ topic }) => this.#feedingState.has(topic))
      .map(({ topic, partition }) => partitionName(topic, partition));
  }
}
