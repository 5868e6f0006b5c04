/**
 * The topics with their settings, and the ids of deleted topics.
 *
 *     topicCreation ──> live ──topicHiding──> hidden ──topicRemoval──> gone
 *                        ↑ └───────────────────│──────topicRemoval──────↑
 *                        └──topicRestoration───┘
 *
 * A hidden topic is deleted for clients, but its replicas still elect leaders and replicate.
 */
import { assert } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import { uuid } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { STORED_STRING_BYTES_MAX } from '@relevo/base/limits';
import type { TopicTimeline } from '@relevo/domain/timeline';
import {
  REMEMBERED_DELETED_TOPIC_IDS_MAX,
  DeletedTopicIds,
} from '../metadata/deleted-topic-ids.ts';
import { LayeredMap } from '../metadata/layered-map.ts';
import { updateReplicaCounts } from '../metadata/replica-counts.ts';
import type { ReplicaCounts } from '../metadata/replica-counts.ts';
import { isSoftDeletedTopic, isLiveTopic, lastTopicNameOf } from '../metadata/topic-image.ts';
import type {
  SoftDeletedTopic,
  LiveTopic,
  MirrorTopicTruncation,
  StoredTopicHistory,
  LiveOrSoftDeletedTopic,
} from '../metadata/topic-image.ts';
import { checkTopicName } from '../topics/topic-names.ts';
import { dropArchivePointers } from './archive.ts';
import type { ObjectStoreMetadataState } from './archive.ts';
import { validateTextLength } from './limits.ts';
import { dropMirrorStateOfPurgedTopic } from './mirrors.ts';
import type { MirrorsState } from './mirrors.ts';
import { sortedByKey } from './part.ts';
import type {
  MetadataPartDraft,
  MetadataFieldDefinitions,
  MetadataRecordDefinitions,
} from './part.ts';
import { partitionSnapshotRecordsOf } from './partitions.ts';
import type { EditedPartitions, PartitionImage, PartitionRecord } from './partitions.ts';

export interface TopicsState {
  /** The live topics, which are all that clients may see. */
  readonly topicsById: ReadonlyMap<Uuid, LiveTopic>;
  readonly topicsByName: ReadonlyMap<string, LiveTopic>;
  readonly hiddenTopics: ReadonlyMap<Uuid, SoftDeletedTopic>;
  /**
   * All topics that have data, including deleted ones that can still be restored. For code that
   * manages replicas.
   */
  readonly storedTopics: ReadonlyMap<Uuid, LiveOrSoftDeletedTopic>;
  readonly topicsByStorageName: ReadonlyMap<string, LiveOrSoftDeletedTopic>;
  readonly replicaCounts: ReplicaCounts;
  /** Ids of deleted topics. They are never used again. */
  readonly deletedTopics: DeletedTopicIds;
}

export type TopicMetadataRecord =
  | TopicSoftDeletionRecord
  | TopicRestorationRecord
  | TopicTimelineRecord
  | TopicRewindRecord
  | TopicCreationRecord
  | TopicRemovalRecord
  | DeletedTopicsRecord
  | TopicSettingRecord;

export interface TopicCreationRecord {
  readonly kind: 'topicCreation';
  readonly topicId: Uuid;
  readonly name: string;
  /** Whether only the brokers' own services write to the topic. */
  readonly internal: boolean;
  /** The permanent name under which the topic's logs, offsets and transactions are stored. Default: `name`. */
  readonly storageName?: string | undefined;
}

/**
 * Deletes a topic for clients and frees its name, but keeps its data so that it can be restored.
 */
export interface TopicSoftDeletionRecord {
  readonly kind: 'topicHiding';
  readonly topicId: Uuid;
  readonly deletedMs: number;
}

/** The metadata record that undeletes a topic under `name`, or marks it as restored from a backup or mirror. */
export interface TopicRestorationRecord {
  readonly kind: 'topicRestoration';
  readonly topicId: Uuid;
  readonly name: string;
  /** The leader epoch of each partition just before the restore. */
  readonly afterEpochs: readonly number[];
}

interface TopicTimelineRecord {
  readonly kind: 'topicTimeline';
  readonly topicId: Uuid;
  readonly timeline: TopicTimeline | undefined;
  readonly isFromRestore?: boolean | undefined;
}

interface TopicRewindRecord extends MirrorTopicTruncation {
  readonly kind: 'topicRewind';
  readonly topicId: Uuid;
}

/** Removes a topic with all its partitions and settings. */
export interface TopicRemovalRecord {
  readonly kind: 'topicRemoval';
  readonly topicId: Uuid;
}

/** Lists the ids of deleted topics, oldest first. This record occurs only in metadata snapshots. */
export interface DeletedTopicsRecord {
  readonly kind: 'deletedTopics';
  readonly topicIds: readonly Uuid[];
}

export interface TopicSettingRecord {
  readonly kind: 'topicSetting';
  readonly topicId: Uuid;
  readonly name: string;
  /** Undefined resets the setting to its default. */
  readonly value: string | undefined;
}

export const TOPIC_METADATA_IMAGE_FIELDS: MetadataFieldDefinitions<
  TopicsState,
  TopicMetadataRecord | PartitionRecord
> = {
  // Snapshots list deleted but restorable topics before live topics. While a snapshot is loaded,
  // each deleted topic is briefly live under its old name. That would fail if a newer topic of the
  // same name had been loaded first.
  hiddenTopics: {
    empty: new Map(),
    snapshot: ({ hiddenTopics }) =>
      sortedByKey(hiddenTopics).flatMap(([, topic]) => topicRecords(topic)),
  },
  topicsById: {
    empty: new Map(),
    snapshot: ({ topicsById }) =>
      sortedByKey(topicsById).flatMap(([, topic]) => topicRecords(topic)),
  },
  // These indexes need no snapshot records: replaying the hidden and live topics rebuilds them.
  storedTopics: { empty: new Map(), snapshot: () => [] },
  topicsByStorageName: { empty: new Map(), snapshot: () => [] },
  topicsByName: { empty: new Map(), snapshot: () => [] },
  replicaCounts: { empty: new Map(), snapshot: () => [] },
  deletedTopics: {
    empty: DeletedTopicIds.of([]),
    snapshot: ({ deletedTopics }) =>
      deletedTopics.size === 0 ? [] : [{ kind: 'deletedTopics', topicIds: [...deletedTopics] }],
  },
};

export const TOPIC_METADATA_RECORDS: MetadataRecordDefinitions<
  TopicMetadataRecord,
  MetadataPartDraft<ObjectStoreMetadataState & MirrorsState> & { readonly topics: TopicsDraft }
> = {
  topicCreation: {
    parse: ({ storageName, ...fields }) => ({
      kind: 'topicCreation',
      ...fields,
      topicId: uuid(fields.topicId),
      ...(storageName !== undefined && { storageName }),
    }),
    validate: ({ name, storageName = name }) =>
      validateTopicName(name) ?? validateTopicName(storageName),
    replay: (record, { topics }) => topics.create(record),
  },

  topicHiding: {
    parse: (fields) => ({ kind: 'topicHiding', ...fields, topicId: uuid(fields.topicId) }),
    validate: ({ deletedMs }) =>
      Number.isSafeInteger(deletedMs) && deletedMs >= 0 ? undefined : `${deletedMs} is not a time`,
    replay: (record, { topics }) => topics.softDelete(record),
  },

  topicRestoration: {
    parse: (fields) => ({ kind: 'topicRestoration', ...fields, topicId: uuid(fields.topicId) }),
    validate: (record) => validateTopicName(record.name),
    replay: (record, { topics }) => topics.restore(record),
  },

  topicTimeline: {
    parse: (fields) => ({ kind: 'topicTimeline', ...fields, topicId: uuid(fields.topicId) }),
    validate: ({ timeline }) => validateTextLength('the id of the timeline', timeline?.id ?? '', 1),
    replay({ topicId, timeline, isFromRestore }, { topics }) {
      const topic = topics.edit(topicId);
      assert(timeline !== undefined, 'a valid record has a timeline', { topicId });
      const ifRestored = isFromRestore === true ? 'restore' : 'restoredMirror';
      const origin = isFromRestore === undefined ? 'mirror' : ifRestored;
      topic.history = { ...topic.history, origin, timeline };
    },
  },
  topicRewind: {
    parse: (fields) => ({ kind: 'topicRewind', ...fields, topicId: uuid(fields.topicId) }),
    validate: ({ offsets, afterEpochs }) =>
      offsets.length > afterEpochs.length ? 'an offset has no leader epoch' : undefined,
    replay({ topicId, offsets, afterEpochs }, { topics }) {
      const topic = topics.edit(topicId);
      const rewinds = [...topic.history.rewinds, { offsets, afterEpochs }];
      topic.history = { ...topic.history, rewinds };
    },
  },
  topicRemoval: {
    parse: ({ topicId }) => ({ kind: 'topicRemoval', topicId: uuid(topicId) }),
    validate: () => undefined,
    replay({ topicId }, draft) {
      draft.topics.remove(topicId);
      dropArchivePointers(topicId, draft);
      dropMirrorStateOfPurgedTopic(topicId, draft);
    },
  },

  deletedTopics: {
    parse: ({ topicIds }) => ({ kind: 'deletedTopics', topicIds: topicIds.map(uuid) }),
    validate: (record) =>
      record.topicIds.length > REMEMBERED_DELETED_TOPIC_IDS_MAX
        ? `it has ${record.topicIds.length} deleted topics; the limit is ${REMEMBERED_DELETED_TOPIC_IDS_MAX}`
        : undefined,
    replay: ({ topicIds }, { topics }) => topics.markDeleted(topicIds),
  },

  topicSetting: {
    parse: (fields) => ({ kind: 'topicSetting', ...fields, topicId: uuid(fields.topicId) }),
    validate: (record) =>
      validateTextLength('the setting', record.name, 1) ??
      validateTextLength('its value', record.value ?? '', 0, STORED_STRING_BYTES_MAX),
    replay(record, { topics }) {
      const topic = topics.edit(record.topicId);
      const config = new Map(topic.config);
      if (record.value === undefined) config.delete(record.name);
      else config.set(record.name, record.value);
      topic.config = config;
      topic.configChanged = true;
    },
  },
};

/**
 * How the topics differ between two images. Removed topics are given as they were before the
 * change, all others as after it.
 */
export interface TopicChanges {
  /**
   * Topics that were created or undeleted. A topic whose name has changed is listed here under the
   * new name, and in `removedTopics` under the old name.
   */
  readonly createdTopics: readonly LiveTopic[];
  /** Topics that clients can no longer see, whether or not their data is kept. */
  readonly removedTopics: readonly LiveTopic[];
  /** Topics that are no longer stored. */
  readonly purgedTopics: readonly LiveOrSoftDeletedTopic[];
  /** Existing topics with changed settings. */
  readonly reconfiguredTopics: readonly LiveOrSoftDeletedTopic[];
  /** The new and changed partitions, including those of deleted topics that can still be restored. */
  readonly partitions: readonly PartitionDelta[];
}

export interface PartitionDelta {
  readonly topic: LiveOrSoftDeletedTopic;
  readonly partition: number;
  /** The partition before the change; undefined if it is new. */
  readonly before: PartitionImage | undefined;
  readonly after: PartitionImage;
}

const NO_HISTORY: StoredTopicHistory = { origin: 'creation', restores: [], rewinds: [] };

interface TopicDraft extends EditedPartitions {
  readonly id: Uuid;
  /**
   * The topic's name. For a deleted topic that can still be restored, its name before the deletion.
   */
  name: string;
  readonly storageName: string;
  /** The wall time of the topic's deletion; undefined while it is live. */
  deletedMs?: number | undefined;
  history: StoredTopicHistory;
  readonly internal: boolean;
  /** The topic before the records were applied; undefined if it is new. */
  readonly before: LiveOrSoftDeletedTopic | undefined;
  config: ReadonlyMap<string, string>;
  configChanged: boolean;
}

/**
 * A mutable working copy of the topics, to which metadata records are applied. A topic's list of
 * partitions is copied only on its first change, so that changing thousands of leaders stays cheap.
 */
export class TopicsDraft {
  readonly #base: TopicsState;
  readonly #drafts = new Map<Uuid, TopicDraft>();
  readonly #removed = new Map<Uuid, LiveOrSoftDeletedTopic>();
  /** The topic names that this batch of metadata records has put into use (true) or freed (false). */
  readonly #names = new Map<string, boolean>();
  readonly #storageNames = new Map<string, boolean>();
  readonly #deleted: Uuid[] = [];

  constructor(base: TopicsState) {
    this.#base = base;
  }

  /** Returns a mutable copy of an existing topic. Repeated calls return the same copy. */
  edit(id: Uuid): TopicDraft {
    const known = this.#drafts.get(id);
    if (known !== undefined) return known;
    const before = this.#removed.has(id) ? undefined : this.#base.storedTopics.get(id);
    assert(before !== undefined, 'the topic of a record exists', { topicId: id });
    const { storageName, internal, config, history } = before;
    const draft: Required<TopicDraft> = {
      id,
      name: lastTopicNameOf(before),
      storageName,
      internal,
      before,
      config,
      configChanged: false,
      partitions: [...before.partitions],
      touched: new Set(),
      deletedMs: before.deletion?.deletedMs,
      history,
    };
    this.#drafts.set(id, draft);
    return draft;
  }

  create(record: TopicCreationRecord): void {
    const { topicId: id, name, internal, storageName = name } = record;
    const { storedTopics, topicsByStorageName, deletedTopics } = this.#base;
    const isUsed = this.#drafts.has(id) || storedTopics.has(id) || deletedTopics.has(id);
    assert(!isUsed, 'topic ids are never reused', { id });
    this.#takeName(name);
    const isTaken = this.#storageNames.get(storageName) ?? topicsByStorageName.has(storageName);
    assert(!isTaken, 'storage names are unique', { storageName });
    this.#storageNames.set(storageName, true);
    this.#drafts.set(id, {
      id,
      name,
      storageName,
      internal,
      before: undefined,
      config: new Map(),
      configChanged: false,
      history: NO_HISTORY,
      partitions: [],
      touched: new Set(),
    });
  }

  softDelete({ topicId, deletedMs }: TopicSoftDeletionRecord): void {
    const topic = this.edit(topicId);
    assert(topic.deletedMs === undefined, 'only a live topic is hidden', { topicId });
    this.#names.set(topic.name, false);
    topic.deletedMs = deletedMs;
  }

  /** Records that a topic was restored, and makes it visible to clients under `name`. It need not be deleted. */
  restore({ topicId, name, afterEpochs }: TopicRestorationRecord): void {
    const topic = this.edit(topicId);
    if (topic.deletedMs === undefined) this.#names.set(topic.name, false);
    this.#takeName(name);
    const first = name === topic.name ? topic.history.restores.slice(0, 1) : [];
    topic.history = { ...topic.history, restores: [...first, afterEpochs] };
    topic.name = name;
    topic.deletedMs = undefined;
  }

  #takeName(name: string): void {
    const isTaken = this.#names.get(name) ?? this.#base.topicsByName.has(name);
    assert(!isTaken, 'topic names are unique', { name });
    this.#names.set(name, true);
  }

  remove(id: Uuid): void {
    const { before, name, storageName, deletedMs } = this.edit(id);
    this.#drafts.delete(id);
    this.#deleted.push(id);
    if (deletedMs === undefined) this.#names.set(name, false);
    this.#storageNames.set(storageName, false);
    if (before !== undefined) this.#removed.set(id, before);
  }

  markDeleted(ids: readonly Uuid[]): void {
    this.#deleted.push(...ids);
  }

  hasReplicas(id: BrokerId): boolean {
    const others = [...this.#base.storedTopics.values()].filter(
      (topic) => !this.#drafts.has(topic.id) && !this.#removed.has(topic.id),
    );
    return [...others, ...this.#drafts.values()].some(({ partitions }) =>
      partitions.some(({ replicas }) => replicas.includes(id)),
    );
  }

  finish(): { state: TopicsState; changes: TopicChanges } {
    const reconfiguredTopics: LiveOrSoftDeletedTopic[] = [];
    const partitions: PartitionDelta[] = [];
    const purgedTopics = [...this.#removed.values()];
    const replaced = [...purgedTopics];
    const edited: LiveOrSoftDeletedTopic[] = [];
    for (const draft of this.#drafts.values()) {
      const { before, configChanged, touched } = draft;
      const topic = topicOf(draft);
      edited.push(topic);
      if (before !== undefined) replaced.push(before);
      if (before !== undefined && configChanged) reconfiguredTopics.push(topic);
      for (const partition of touched) {
        const after = topic.partitions[partition];
        assert(after !== undefined, 'a touched partition exists');
        partitions.push({ topic, partition, before: before?.partitions[partition], after });
      }
    }
    const deletedTopics = this.#base.deletedTopics.with(this.#deleted);
    const replicaCounts = updateReplicaCounts(this.#base.replicaCounts, partitions, purgedTopics);
    const state = { ...reindexed(this.#base, replaced, edited), deletedTopics, replicaCounts };
    const createdTopics = liveTopicsMissingIn(this.#base, edited);
    const removedTopics = liveTopicsMissingIn(state, replaced);
    return {
      state,
      changes: { createdTopics, removedTopics, purgedTopics, reconfiguredTopics, partitions },
    };
  }
}

/** Avoids `...rest`, which is several times slower. That matters because a failover rebuilds every topic. */
function topicOf(draft: TopicDraft): LiveOrSoftDeletedTopic {
  const { id, name, storageName, internal, config, partitions, history, deletedMs } = draft;
  return deletedMs === undefined
    ? { id, storageName, internal, config, partitions, history, name }
    : { id, storageName, internal, config, partitions, history, deletion: { name, deletedMs } };
}

/**
 * Returns those of `topics` that are live (not deleted), but are not live under the same name in
 * the state `other`.
 */
export const liveTopicsMissingIn = (
  other: TopicsState,
  topics: Iterable<LiveOrSoftDeletedTopic>,
): LiveTopic[] =>
  [...topics]
    .filter(isLiveTopic)
    .filter((topic) => other.topicsById.get(topic.id)?.name !== topic.name);

/**
 * Returns the topic indexes of `base`, with the `dropped` topics removed and the `added` ones
 * inserted.
 */
function reindexed(
  base: TopicsState,
  dropped: readonly LiveOrSoftDeletedTopic[],
  added: readonly LiveOrSoftDeletedTopic[],
): Omit<TopicsState, 'deletedTopics' | 'replicaCounts'> {
  const [liveDropped, liveAdded] = [dropped.filter(isLiveTopic), added.filter(isLiveTopic)];
  const topicsById = updated(base.topicsById, 'id', liveDropped, liveAdded);
  const topicsByName = updated(base.topicsByName, 'name', liveDropped, liveAdded);
  const hiddenTopics = updated(
    base.hiddenTopics,
    'id',
    dropped.filter(isSoftDeletedTopic),
    added.filter(isSoftDeletedTopic),
  );
  // Usually no topic is deleted or renamed, so `topicsByStorageName` equals `topicsByName`. Share
  // one map between the two then, which saves a copy on each change.
  const areNamesSame =
    (base.topicsByStorageName === base.topicsByName || base.storedTopics.size === 0) &&
    added.every((topic) => isLiveTopic(topic) && topic.name === topic.storageName);
  return {
    topicsById,
    topicsByName,
    hiddenTopics,
    storedTopics:
      hiddenTopics.size === 0 ? topicsById : updated(base.storedTopics, 'id', dropped, added),
    topicsByStorageName: areNamesSame
      ? topicsByName
      : updated(base.topicsByStorageName, 'storageName', dropped, added),
  };
}

/** Returns `map` itself if no topic was dropped or added, and else a changed copy. */
function updated<Topic extends LiveOrSoftDeletedTopic, Key extends keyof Topic>(
  map: ReadonlyMap<Topic[Key], Topic>,
  key: Key,
  dropped: readonly Topic[],
  added: readonly Topic[],
): ReadonlyMap<Topic[Key], Topic> {
  if (added.length === 0 && dropped.length === 0) return map;
  const copy = LayeredMap.copyOf(map, Math.max(added.length, dropped.length));
  // Overwrite a changed topic instead of deleting it first, so that it keeps its place in the map.
  for (const topic of added) copy.set(topic[key], topic);
  for (const topic of dropped) if (copy.get(topic[key]) === topic) copy.delete(topic[key]);
  return copy;
}

function topicRecords(topic: LiveOrSoftDeletedTopic): (TopicMetadataRecord | PartitionRecord)[] {
  const { id: topicId, internal, config, partitions, storageName, deletion } = topic;
  const name = lastTopicNameOf(topic);
  const records: (TopicMetadataRecord | PartitionRecord)[] = [
    {
      kind: 'topicCreation',
      topicId,
      name,
      internal,
      ...(storageName !== name && { storageName }),
    },
    ...sortedByKey(config).map(([setting, value]): TopicMetadataRecord => ({
      kind: 'topicSetting',
      topicId,
      name: setting,
      value,
    })),
    ...partitionSnapshotRecordsOf(topicId, partitions),
  ];
  const { restores, origin, timeline, rewinds } = topic.history;
  for (const afterEpochs of restores)
    records.push({ kind: 'topicRestoration', topicId, name, afterEpochs });
  const isFromRestore = origin === 'mirror' ? undefined : origin === 'restore';
  if (timeline) records.push({ kind: 'topicTimeline', topicId, timeline, isFromRestore });
  for (const rewind of rewinds) records.push({ kind: 'topicRewind', topicId, ...rewind });
  if (deletion) records.push({ kind: 'topicHiding', topicId, deletedMs: deletion.deletedMs });
  return records;
}

function validateTopicName(name: string): string | undefined {
  try {
    checkTopicName(name);
    return undefined;
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    return error.message;
  }
}
