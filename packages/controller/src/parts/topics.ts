/** The topics with their settings, and the ids of deleted topics. */
import { assert } from '@relevo/base/assert';
import { ApiError } from '@relevo/base/errors';
import { uuid } from '@relevo/base/ids';
import type { BrokerId, Uuid } from '@relevo/base/ids';
import { TEXT_BYTES_MAX } from '@relevo/base/limits';
import { DELETED_TOPICS_MAX, DeletedTopics } from '../deleted-topics.ts';
import { checkTopicName } from '../topic-names.ts';
import { flawOfText } from './limits.ts';
import { sortedByKey } from './part.ts';
import type { FieldDefinitions, RecordDefinitions } from './part.ts';
import { partitionRecords } from './partitions.ts';
import type { EditedPartitions, PartitionImage, PartitionRecord } from './partitions.ts';

export interface TopicsState {
  readonly topicsById: ReadonlyMap<Uuid, TopicImage>;
  readonly topicsByName: ReadonlyMap<string, TopicImage>;
  /** Ids of deleted topics. They are never used again. */
  readonly deletedTopics: DeletedTopics;
}

export interface TopicImage {
  readonly id: Uuid;
  readonly name: string;
  /** Written by services of the brokers. Clients can only read it. */
  readonly internal: boolean;
  /** Settings of the topic itself, without defaults; see `topic-config.ts`. */
  readonly config: ReadonlyMap<string, string>;
  readonly partitions: readonly PartitionImage[];
}

export type TopicRecord =
  TopicCreationRecord | TopicRemovalRecord | DeletedTopicsRecord | TopicSettingRecord;

export interface TopicCreationRecord {
  readonly kind: 'topicCreation';
  readonly topicId: Uuid;
  readonly name: string;
  /** See `TopicImage`. */
  readonly internal: boolean;
}

/** Removes a topic with all its partitions and settings. */
export interface TopicRemovalRecord {
  readonly kind: 'topicRemoval';
  readonly topicId: Uuid;
}

/** Ids of deleted topics, oldest first. Only in snapshots. */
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

export const TOPIC_FIELDS: FieldDefinitions<TopicsState, TopicRecord | PartitionRecord> = {
  topicsById: {
    empty: new Map(),
    snapshot: ({ topicsById }) =>
      sortedByKey(topicsById).flatMap(([, topic]) => topicRecords(topic)),
  },
  // The records of `topicsById` rebuild it.
  topicsByName: { empty: new Map(), snapshot: () => [] },
  deletedTopics: {
    empty: DeletedTopics.of([]),
    snapshot: ({ deletedTopics }) =>
      deletedTopics.size === 0 ? [] : [{ kind: 'deletedTopics', topicIds: [...deletedTopics] }],
  },
};

export const TOPIC_RECORDS: RecordDefinitions<TopicRecord, { readonly topics: TopicsDraft }> = {
  topicCreation: {
    parse: (fields) => ({ kind: 'topicCreation', ...fields, topicId: uuid(fields.topicId) }),
    flaw: (record) => flawOfTopicName(record.name),
    replay: (record, { topics }) => topics.create(record),
  },

  topicRemoval: {
    parse: ({ topicId }) => ({ kind: 'topicRemoval', topicId: uuid(topicId) }),
    flaw: () => undefined,
    replay: ({ topicId }, { topics }) => topics.remove(topicId),
  },

  deletedTopics: {
    parse: ({ topicIds }) => ({ kind: 'deletedTopics', topicIds: topicIds.map(uuid) }),
    flaw: (record) =>
      record.topicIds.length > DELETED_TOPICS_MAX
        ? `it has ${record.topicIds.length} deleted topics; the limit is ${DELETED_TOPICS_MAX}`
        : undefined,
    replay: ({ topicIds }, { topics }) => topics.markDeleted(topicIds),
  },

  topicSetting: {
    parse: (fields) => ({ kind: 'topicSetting', ...fields, topicId: uuid(fields.topicId) }),
    flaw: (record) =>
      flawOfText('the setting', record.name, 1) ??
      flawOfText('its value', record.value ?? '', 0, TEXT_BYTES_MAX),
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

/** Topics are as after the change; removed topics as before it. */
export interface TopicChanges {
  readonly createdTopics: readonly TopicImage[];
  readonly removedTopics: readonly TopicImage[];
  /** Existing topics with changed settings. */
  readonly reconfiguredTopics: readonly TopicImage[];
  /** Changed partitions of all remaining topics, including new partitions. */
  readonly partitions: readonly PartitionDelta[];
}

export interface PartitionDelta {
  readonly topic: TopicImage;
  readonly partition: number;
  /** Undefined if the partition is new. */
  readonly before: PartitionImage | undefined;
  readonly after: PartitionImage;
}

interface TopicDraft extends EditedPartitions {
  readonly id: Uuid;
  readonly internal: boolean;
  /** From the base image; undefined if the topic is new. */
  readonly before: TopicImage | undefined;
  config: ReadonlyMap<string, string>;
  configChanged: boolean;
}

/**
 * The topics while records are applied. It copies a topic's list of partitions only once, so an
 * entry that moves 5,000 leaders needs one pass.
 */
export class TopicsDraft {
  readonly #base: TopicsState;
  readonly #drafts = new Map<Uuid, TopicDraft>();
  readonly #removed = new Map<Uuid, TopicImage>();
  readonly #createdNames = new Set<string>();
  readonly #deleted: Uuid[] = [];

  constructor(base: TopicsState) {
    this.#base = base;
  }

  /** The copy of an existing topic that may be modified. */
  edit(id: Uuid): TopicDraft {
    const known = this.#drafts.get(id);
    if (known !== undefined) return known;
    const before = this.#removed.has(id) ? undefined : this.#base.topicsById.get(id);
    assert(before !== undefined, 'the topic of a record exists', { topicId: id });
    const draft: TopicDraft = {
      id,
      name: before.name,
      internal: before.internal,
      before,
      config: before.config,
      configChanged: false,
      partitions: [...before.partitions],
      touched: new Set(),
    };
    this.#drafts.set(id, draft);
    return draft;
  }

  create(record: TopicCreationRecord): void {
    const { topicId: id, name, internal } = record;
    const { topicsById, topicsByName, deletedTopics } = this.#base;
    const isUsed = this.#drafts.has(id) || topicsById.has(id) || deletedTopics.has(id);
    assert(!isUsed, 'topic ids are never reused', { id });
    const namesake = topicsByName.get(name);
    assert(
      (namesake === undefined || this.#removed.has(namesake.id)) && !this.#createdNames.has(name),
      'topic names are unique',
      { name },
    );
    this.#createdNames.add(name);
    this.#drafts.set(id, {
      id,
      name,
      internal,
      before: undefined,
      config: new Map(),
      configChanged: false,
      partitions: [],
      touched: new Set(),
    });
  }

  remove(id: Uuid): void {
    const { before, name } = this.edit(id);
    this.#drafts.delete(id);
    this.#deleted.push(id);
    if (before === undefined) this.#createdNames.delete(name);
    else this.#removed.set(id, before);
  }

  markDeleted(ids: readonly Uuid[]): void {
    this.#deleted.push(...ids);
  }

  hasReplicas(id: BrokerId): boolean {
    const others = [...this.#base.topicsById.values()].filter(
      (topic) => !this.#drafts.has(topic.id) && !this.#removed.has(topic.id),
    );
    return [...others, ...this.#drafts.values()].some(({ partitions }) =>
      partitions.some(({ replicas }) => replicas.includes(id)),
    );
  }

  finish(): { state: TopicsState; changes: TopicChanges } {
    const createdTopics: TopicImage[] = [];
    const reconfiguredTopics: TopicImage[] = [];
    const partitions: PartitionDelta[] = [];
    const removedTopics = [...this.#removed.values()];
    const changes = { createdTopics, removedTopics, reconfiguredTopics, partitions };
    const deletedTopics = this.#base.deletedTopics.with(this.#deleted);
    if (this.#drafts.size === 0 && removedTopics.length === 0) {
      const { topicsById, topicsByName } = this.#base;
      return { state: { topicsById, topicsByName, deletedTopics }, changes };
    }
    const byId = new Map(this.#base.topicsById);
    const byName = new Map(this.#base.topicsByName);
    for (const topic of removedTopics) {
      byId.delete(topic.id);
      byName.delete(topic.name);
    }
    for (const draft of this.#drafts.values()) {
      const { id, name, internal, config, before } = draft;
      const topic: TopicImage = { id, name, internal, config, partitions: draft.partitions };
      byId.set(id, topic);
      byName.set(name, topic);
      if (before === undefined) createdTopics.push(topic);
      else if (draft.configChanged) reconfiguredTopics.push(topic);
      for (const partition of draft.touched) {
        const after = topic.partitions[partition];
        assert(after !== undefined, 'a touched partition exists');
        partitions.push({ topic, partition, before: before?.partitions[partition], after });
      }
    }
    return { state: { topicsById: byId, topicsByName: byName, deletedTopics }, changes };
  }
}

function topicRecords(topic: TopicImage): (TopicRecord | PartitionRecord)[] {
  const { id: topicId, internal, config, partitions } = topic;
  return [
    { kind: 'topicCreation', topicId, name: topic.name, internal },
    ...sortedByKey(config).map(([name, value]): TopicRecord => ({
      kind: 'topicSetting',
      topicId,
      name,
      value,
    })),
    ...partitionRecords(topicId, partitions),
  ];
}

function flawOfTopicName(name: string): string | undefined {
  try {
    checkTopicName(name);
    return undefined;
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    return error.message;
  }
}
