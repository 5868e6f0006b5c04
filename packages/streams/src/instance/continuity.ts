/**
 * Checks that a task's committed offsets still match its state stores.
 *
 * After an offset reset, stores would count records twice or miss some. A reset removes the
 * offset's metadata, but a partition that was never read has none either. To tell these cases
 * apart, tasks list the partitions that they have read in the compacted topic `ID.streams-inputs`.
 *
 * A store also misses records if one deployment removes it and a later one adds it back. To detect
 * that, offset metadata lists the stores that existed at the last processed record, and
 * `ID.streams-inputs` lists the added stores that have ever received records. A store that is only
 * in the second list has missed records.
 */
import { createHash } from 'node:crypto';
import { partitionName } from '@relevo/base/ids';
import type { Gap, Relevo, StartPosition } from '@relevo/client';
import { tagErrorWithHealthProblem } from '@relevo/client/internal';
import type { OwnedPartition } from '@relevo/client/internal';
import { stoppedAtGapText } from '@relevo/domain/group-stops';
import { parseEventTimeOffsetMetadata } from '../task/partition-clock.ts';
import type { StreamTaskSharedContext } from '../task/task-state.ts';
import { topologyError, parentStepsOf, upstreamStepsOf } from '../topology/graph.ts';
import type { SubTopology } from '../topology/plan.ts';
import type { TopologyDeployment } from './deployment.ts';
import { feedsTable } from './topic-settings.ts';

const needsRestart = (message: string): Error =>
  tagErrorWithHealthProblem(topologyError(message), { cause: 'stopped', message });

/** Where a topic is first read. A table needs the whole log, so a deleted beginning is a gap for it. */
export function startOf(
  plan: TopologyDeployment['plan'],
  source: SubTopology['sources'][number],
): StartPosition {
  if (source.kind !== 'input') return 'earliest';
  const needsAll = plan.graph.settings.onExpired === 'stop' && feedsTable(plan, source.topic);
  return source.options.from ?? (needsAll ? { offset: 0 } : 'earliest');
}

export class OffsetsMatchStateStoresCheck {
  readonly #relevo: Relevo;
  readonly #id: string;
  readonly #inputsTopic: string;
  readonly #topicIds: ReadonlyMap<string, string>;
  readonly #topics: TopologyDeployment['topics'];
  readonly #plan: TopologyDeployment['plan'];
  /** The names of the stores that each topic feeds. */
  readonly #storesByTopic = new Map<string, readonly string[]>();
  readonly #firstStores: readonly string[];
  /** The hashed names of this topology's state stores, joined by commas. They go into each offset's metadata. */
  readonly #storeList: string | undefined;

  constructor(relevo: Relevo, { plan, topics, topology }: TopologyDeployment) {
    this.#topics = topics;
    this.#relevo = relevo;
    this.#plan = plan;
    this.#id = topology.id;
    this.#inputsTopic = plan.graph.inputsTopic;
    this.#topicIds = new Map(topology.topicIds);
    this.#firstStores = topology.firstStores ?? [];
    this.#storeList = topology.epoch
      ? topology.stores.map(({ name }) => shortName(name)).join()
      : undefined;
    for (const step of plan.graph.steps) {
      if (step.store === undefined) continue;
      for (const topic of upstreamStepsOf(step, parentStepsOf).flatMap(
        ({ reads }) => reads?.topic ?? [],
      ))
        this.#storesByTopic.set(topic, [...(this.#storesByTopic.get(topic) ?? []), step.store]);
    }
  }

  /** Throws if a topic was recreated, failed over or restored since this instance started. */
  async checkTopics(
    { changelogs }: SubTopology,
    sources: readonly { readonly topic: string; readonly topicId: string | undefined }[],
    signal: AbortSignal,
  ): Promise<void> {
    const described = await Promise.all(
      changelogs.map((topic) => this.#relevo.admin.describeTopic(topic, { signal })),
    );
    for (const { topic, topicId } of [...sources, ...described]) {
      if (topicId === this.#topicIds.get(topic)) continue;
      throw topologyError(
        `"${topic}" was deleted and created again while this instance ran; restart it after relevo streams reset ${this.#id}`,
      );
    }
    for (const { topic, timeline } of described)
      if (timeline.id !== this.#topics.get(topic)?.timelineId)
        throw needsRestart(`"${topic}" was moved or restored while this instance ran; restart it`);
  }

  /** Returns an error message if the committed offsets were reset, or if a state store has missed records. */
  async offsetProblem(
    sources: readonly OwnedPartition[],
    signal: AbortSignal,
  ): Promise<string | undefined> {
    const [id, topic] = [this.#id, this.#inputsTopic];
    const problemsByKey = new Map<string, string>();
    for (const source of sources.filter((each) => this.#storesByTopic.has(each.topic))) {
      const name = partitionName(source.topic, source.partition);
      if (!source.metadata) {
        problemsByKey.set(
          name,
          `the offset of group "${id}" for ${name} was deleted or reset, so records could count twice or not at all. ` +
            `Compute everything anew: relevo streams reset ${id}. Or keep the state: set the offsets with ` +
            `relevo group reset-offsets, and confirm them with relevo topic delete ${topic}`,
        );
        continue;
      }
      for (const store of this.#unlistedStores(source)) {
        const problem =
          `the store "${store}" has missed records of ${name}, which a version without it has read. ` +
          `Start it empty under a new name, with retired: ['${store}']. Or compute everything anew: relevo streams reset ${id}`;
        if (this.#firstStores.includes(store)) return problem;
        problemsByKey.set(`${name} ${store}`, problem);
      }
    }
    if (problemsByKey.size === 0) return undefined;
    const ends = await this.#relevo.admin.listOffsets({ topic, signal });
    const partitions = [{ topic, partition: 0, until: ends[0]?.offset ?? 0 }];
    for await (const { key } of this.#relevo.consumer({ partitions, from: 'earliest', signal }))
      if (problemsByKey.has(String(key))) return problemsByKey.get(String(key));
    return undefined;
  }

  explainGap(gap: Gap): string {
    const stopped = stoppedAtGapText(this.#id, gap, "onExpired: 'skip'");
    if (gap.from > 0 || !feedsTable(this.#plan, gap.topic)) return stopped;
    return `the table of "${gap.topic}" would lack rows, unless they were all written again since: ${stopped}`;
  }

  /** Returns an error message if the application must not start over in a log that has become shorter. */
  gapProblem({ topic, partition, from, to }: Gap): string | undefined {
    const { graph, topics } = this.#plan;
    const isNeeded = this.#storesByTopic.has(topic) || topics.get(topic)?.role === 'repartition';
    if (!isNeeded || graph.settings.onExpired === 'skip') return undefined;
    const name = partitionName(topic, partition);
    const what = `${name} ends before the offset ${from} that was reached, so its records would count twice`;
    return `${what}. To go on at offset ${to}, set onExpired: 'skip'. Or compute everything anew: relevo streams reset ${this.#id}`;
  }

  /** Notes in an internal topic that we have read these partitions, so that a later offset reset can be detected. */
  markAsRead(sources: readonly OwnedPartition[], task: StreamTaskSharedContext): void {
    for (const { topic, partition } of sources)
      if (this.#storesByTopic.has(topic)) this.#mark(partitionName(topic, partition), task);
  }

  /** Notes in an internal topic that this partition has begun to feed the state stores that a deployment added. */
  markAsFeeding(source: OwnedPartition, task: StreamTaskSharedContext): void {
    for (const store of this.#unlistedStores(source))
      this.#mark(`${partitionName(source.topic, source.partition)} ${store}`, task);
  }

  /** Adds to an offset's metadata which state stores existed when the partition's last event was processed. */
  withStores(metadata: string, source: OwnedPartition, hasTaken: boolean): string {
    const stores = hasTaken ? this.#storeList : storeListOf(source);
    return stores === undefined
      ? metadata
      : JSON.stringify({ ...parseEventTimeOffsetMetadata(metadata), stores });
  }

  #mark(key: string, task: StreamTaskSharedContext): void {
    task.records.push(task.internalRecord(this.#inputsTopic, 0, key, ''));
  }

  #unlistedStores(source: OwnedPartition): string[] {
    const listed = storeListOf(source)?.split(',') ?? this.#firstStores.map(shortName);
    return (this.#storesByTopic.get(source.topic) ?? []).filter(
      (store) => !listed.includes(shortName(store)),
    );
  }
}

/** Hashes a store's name to four characters, because an offset's metadata has too little room for whole names. */
const shortName = (store: string): string =>
  createHash('sha256').update(store).digest('base64url').slice(0, 4);

function storeListOf({ metadata }: OwnedPartition): string | undefined {
  const { stores }: { stores?: unknown } = parseEventTimeOffsetMetadata(metadata);
  return typeof stores === 'string' ? stores : undefined;
}
