/**
 * Replay applies records to an image and reports what changed.
 *
 * An `ClusterImageDelta` takes the records of one or more log entries; `parts/` defines what each record
 * does. The delta lists the changed brokers, topics and partitions, so that followers of the log can
 * act on exactly these.
 *
 * Records were checked by the controller that wrote them. A record that contradicts the image is a
 * bug or a forgery, so replay asserts.
 */
import { assert } from '@relevo/base/assert';
import type { LogIndex, Term } from '@relevo/base/ids';
import { EMPTY_IMAGE } from './image.ts';
import type { BrokerImage, ClusterImage, LiveOrSoftDeletedTopic } from './image.ts';
import { LayeredMap } from './metadata/layered-map.ts';
import type { WritableMap } from './metadata/layered-map.ts';
import { TopicsDraft, liveTopicsMissingIn } from './parts/topics.ts';
import type { PartitionDelta, TopicChanges } from './parts/topics.ts';
import { metadataRecordDefinitionOf } from './records.ts';
import type { MetadataDraft, MetadataRecord } from './records.ts';

export interface BrokerDelta {
  /** The broker before the change; undefined if it is new. */
  readonly before: BrokerImage | undefined;
  readonly after: BrokerImage;
}

/** The differences between two versions of the cluster metadata. */
export interface MetadataDelta extends TopicChanges {
  readonly from: LogIndex;
  readonly to: LogIndex;
  readonly brokers: readonly BrokerDelta[];
  readonly removedBrokers: readonly BrokerImage[];
}

export class ClusterImageDelta {
  readonly #base: ClusterImage;
  readonly #draft: MetadataDraft;

  constructor(base: ClusterImage) {
    this.#base = base;
    this.#draft = { state: { ...base }, writable: copyOnce(), topics: new TopicsDraft(base) };
  }

  apply(record: MetadataRecord): void {
    metadataRecordDefinitionOf(record.kind).replay(record, this.#draft);
  }

  /** Returns the resulting cluster image and what has changed. `index` and `term` are those of the last log entry. */
  finish(index: LogIndex, term: Term): { image: ClusterImage; delta: MetadataDelta } {
    const base = this.#base;
    assert(index >= base.index, 'the index of an image never decreases', {
      from: base.index,
      to: index,
    });
    const topics = this.#draft.topics.finish();
    const image: ClusterImage = { ...this.#draft.state, ...topics.state, index, term };
    const brokers: BrokerDelta[] = [];
    for (const after of image.brokers.values()) {
      const before = base.brokers.get(after.id);
      if (before !== after) brokers.push({ before, after });
    }
    const removedBrokers = missing(base.brokers, image.brokers);
    return {
      image,
      delta: { from: base.index, to: index, brokers, removedBrokers, ...topics.changes },
    };
  }
}

/** Applies the records of one log entry. */
export function replayMetadataRecords(
  image: ClusterImage,
  records: readonly MetadataRecord[],
  at: { readonly index: LogIndex; readonly term: Term },
): { image: ClusterImage; delta: MetadataDelta } {
  const delta = new ClusterImageDelta(image);
  for (const record of records) delta.apply(record);
  return delta.finish(at.index, at.term);
}

/**
 * The changes between two images of the same log. Used when a snapshot replaced the records between
 * them.
 */
export function metadataDeltaBetween(before: ClusterImage, after: ClusterImage): MetadataDelta {
  const brokers: BrokerDelta[] = [];
  for (const broker of after.brokers.values()) {
    const known = before.brokers.get(broker.id);
    if (known === undefined || !sameBroker(known, broker)) {
      brokers.push({ before: known, after: broker });
    }
  }
  const reconfiguredTopics: LiveOrSoftDeletedTopic[] = [];
  const partitions: PartitionDelta[] = [];
  for (const topic of after.storedTopics.values()) {
    const known = before.storedTopics.get(topic.id);
    if (known !== undefined && !sameConfig(known.config, topic.config))
      reconfiguredTopics.push(topic);
    topic.partitions.forEach((partition, number) => {
      const was = known?.partitions[number];
      if (was?.partitionEpoch === partition.partitionEpoch) return;
      partitions.push({ topic, partition: number, before: was, after: partition });
    });
  }
  const purgedTopics = [...before.storedTopics.values()].filter(
    (topic) => !after.storedTopics.has(topic.id),
  );
  return {
    from: before.index,
    to: after.index,
    brokers,
    removedBrokers: missing(before.brokers, after.brokers),
    createdTopics: liveTopicsMissingIn(before, after.topicsById.values()),
    removedTopics: liveTopicsMissingIn(after, before.topicsById.values()),
    purgedTopics,
    reconfiguredTopics,
    partitions,
  };
}

/** The brokers of `before` that are not in `after`. */
const missing = (
  before: ClusterImage['brokers'],
  after: ClusterImage['brokers'],
): readonly BrokerImage[] =>
  before === after ? [] : [...before.values()].filter(({ id }) => !after.has(id));

const sameBroker = (a: BrokerImage, b: BrokerImage): boolean =>
  a.epoch === b.epoch &&
  a.fenced === b.fenced &&
  a.shuttingDown === b.shuttingDown &&
  a.degradation?.reason === b.degradation?.reason;

const sameConfig = (a: ReadonlyMap<string, string>, b: ReadonlyMap<string, string>): boolean =>
  a.size === b.size && [...a].every(([name, value]) => b.get(name) === value);

/** Returns a delta in which everything in `image` is new, to initialize a listener that missed earlier changes. */
export const fullMetadataDelta = (image: ClusterImage): MetadataDelta =>
  metadataDeltaBetween(EMPTY_IMAGE, image);

function copyOnce(): MetadataDraft['writable'] {
  const copies = new Set<unknown>();
  return <Key, Value>(map: ReadonlyMap<Key, Value>) => {
    if (copies.has(map)) return map as WritableMap<Key, Value>;
    const copy = LayeredMap.copyOf(map);
    copies.add(copy);
    return copy;
  };
}
