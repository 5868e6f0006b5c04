/** Replays the source cluster's internal topics, to get the offsets, queues and sessions that a mirror copies. */
import { utf8Decode } from '@relevo/base/bytes';
import { ZERO_UUID } from '@relevo/base/ids';
import { GROUPS_TOPIC, SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { SCHEDULES_TOPIC } from '@relevo/domain/schedules';
import { TRANSACTIONS_TOPIC } from '@relevo/domain/transactions-topic';
import {
  decodeCoordinatorRecordKey,
  coordinatorRecordType,
} from '@relevo/kafka-protocol/coordinator-record';
import type { OffsetCommitKey } from '@relevo/kafka-protocol/gen/offset-commit-key';
import type { OffsetCommitValue } from '@relevo/kafka-protocol/gen/offset-commit-value';
import {
  offsetCommitRecord,
  shareDelayPageRecord,
  shareJobNoteRecord,
  shareSnapshotRecord,
} from '@relevo/kafka-protocol/gen/record-kinds';
import { OFFSET_NEVER_EXPIRES_MS, decodeCommittedOffset } from '../groups/offset-codec.ts';
import { PendingTransactionalOffsets } from '../groups/pending-offsets.ts';
import { unpackMqttStateRow } from '../mqtt/table.ts';
import { scheduleIdInKey } from '../schedules/stored-schedule.ts';
import type { CoordinatorRecord, ReplayedRecordPosition, CoordinatorStateShard } from '../shard.ts';
import type { SharePartitionId } from '../shares/share-calls.ts';
import {
  ShareStates,
  SHARE_STATE_RECORD_TYPES,
  storedJobWindowOf,
  decodeShareRecordValue,
} from '../shares/share-states.ts';
import { TransactionTable } from '../transactions/transaction-table.ts';
import { MQTT_RETAINED_MESSAGES_TOPIC, MQTT_SESSIONS_TOPIC } from './entries.ts';
import type { MirroredStateEntry } from './entries.ts';
import { trackPrepareCommitProducers } from './masks.ts';
import { MirroredStateRows } from './selected-rows.ts';

const REMOVALS_MAX = 100_000;

export type CoordinatorLogReplayer = Pick<
  CoordinatorStateShard<never, unknown, unknown>,
  'replay' | 'replayMarker'
>;

interface SelectedTopic {
  readonly id: string;
  readonly storageName: string;
}

export const mirroredGroupOffsetMapKey = (
  topicId: string,
  partition: number,
  group: string,
): string => `${topicId} ${partition} ${group}`;

export class MirroredStateBuilder {
  /** For each group offset that the source cluster has deleted, the time from its last commit to its deletion. */
  readonly idleMs: Map<string, number> = new Map();
  readonly #selectsGroup: (group: string) => boolean;
  readonly #rows = new MirroredStateRows();
  readonly #transactions = new TransactionTable();
  /** The ids of the source cluster's producers in PrepareCommit, as read from redacted transaction records. */
  readonly #decided = new Set<number>();
  readonly #pending: PendingTransactionalOffsets[] = [];
  /** The committed offsets by the storage name of their topic, and then by partition and group. */
  readonly #offsets = new Map<string, Map<string, OffsetCommitKey & OffsetCommitValue>>();
  readonly #shares = new ShareStates();
  readonly #changedShares = new Map<string, SharePartitionId>();
  readonly #mqttTopics = new Set<string>();
  /** The ids of the topics whose state is mirrored, keyed by the topic name used in offset commit records. */
  #ids = new Map<string, string>();

  constructor(selectsGroup: (group: string) => boolean) {
    this.#selectsGroup = selectsGroup;
  }

  /** The ids of the producers whose transaction is in PrepareCommit, so that commit markers may be missing. */
  get committing(): number[] {
    return [...this.#transactions.open.values()]
      .flatMap(({ state, producerId }) => (state === 'PrepareCommit' ? producerId : []))
      .concat([...this.#decided]);
  }

  get hasPendingOffsets(): boolean {
    return this.#pending.some(({ all }) => all.some(({ key }) => this.#ids.has(key.topic)));
  }

  /** Creates the reader for one partition (`shard`) of an internal topic. Undefined if mirrors ignore that topic. */
  readerOf(topic: string, shard: number): CoordinatorLogReplayer | undefined {
    if (topic === TRANSACTIONS_TOPIC)
      return {
        replay: (record) => {
          this.#transactions.replay(record);
          trackPrepareCommitProducers(this.#decided, record);
        },
      };
    if (topic === SHARE_STATE_TOPIC) return { replay: (record) => this.#replayShare(record) };
    if (topic === MQTT_SESSIONS_TOPIC || topic === MQTT_RETAINED_MESSAGES_TOPIC)
      return { replay: (record) => this.#replayMqtt(record, shard) };
    if (topic === SCHEDULES_TOPIC) return { replay: (record) => this.#replaySchedule(record) };
    if (topic !== GROUPS_TOPIC) return undefined;
    const pending = new PendingTransactionalOffsets();
    this.#pending.push(pending);
    return {
      replay: (record, at) => this.#replayOffset(pending, record, at),
      replayMarker: ({ producerId, result }) => this.#end(pending, producerId, result),
    };
  }

  /**
   * Applies the offset commits of transactions that are in PrepareCommit, without waiting for their
   * markers. All internal topics must have been read up to the same point in time.
   */
  finishCommits(): void {
    for (const producerId of this.committing)
      for (const pending of this.#pending) this.#end(pending, producerId, 'commit');
  }

  /** Yields the mirrored state that has changed since the last call. `facts` are extra entries to include. */
  *changes(
    topics: readonly SelectedTopic[],
    facts: ReadonlyMap<string, MirroredStateEntry>,
  ): Generator<[string, Uint8Array | null]> {
    const before = this.#ids;
    this.#ids = new Map(topics.map(({ storageName, id }) => [storageName, id]));
    for (const [topic, id] of this.#ids)
      if (before.get(topic) !== id)
        for (const one of this.#offsets.get(topic)?.values() ?? []) this.#setOffset(one, one);
    for (const id of this.#changedShares.values()) this.#setQueue(id);
    this.#changedShares.clear();
    this.#rows.replace('facts', facts);
    const owners = new Set(['facts']);
    for (const { id, storageName } of topics) {
      owners.add(id).add(`offsets/${storageName}`);
      if (this.#mqttTopics.has(id)) owners.add('mqtt');
    }
    for (const { key, writer } of this.#shares.all())
      if (owners.has(key.topicId)) owners.add(`store/${writer.storeId}`);
    yield* this.#rows.changes(owners);
  }

  #replayOffset(
    pending: PendingTransactionalOffsets,
    record: CoordinatorRecord,
    at: ReplayedRecordPosition,
  ): void {
    if (coordinatorRecordType(record.key) !== offsetCommitRecord.type) return;
    const key = decodeCoordinatorRecordKey(offsetCommitRecord, record.key);
    if (!this.#selectsGroup(key.group)) return;
    const value = decodeShareRecordValue(offsetCommitRecord, record);
    if (at.producerId >= 0 && value) return pending.add({ producerId: at.producerId, key, value });
    pending.drop(key);
    const last = value ? undefined : this.#offsets.get(key.topic)?.get(nameOf(key));
    this.#setOffset(key, value);
    if (last === undefined || last.expireTimestamp >= 0) return;
    if (this.idleMs.size >= REMOVALS_MAX) this.idleMs.clear();
    this.idleMs.set(
      mirroredGroupOffsetMapKey(last.topicId, key.partition, key.group),
      at.timestampMs - last.commitTimestamp,
    );
  }

  #end(pending: PendingTransactionalOffsets, producerId: number, result: 'commit' | 'abort'): void {
    for (const { key, value } of pending.end(producerId, result)) this.#setOffset(key, value);
  }

  #setOffset(key: OffsetCommitKey, value: OffsetCommitValue | undefined): void {
    const { group, topic, partition } = key;
    const known = this.#offsets.getOrInsertComputed(topic, () => new Map());
    if (value !== undefined) known.set(nameOf(key), { ...key, ...value });
    else known.delete(nameOf(key));
    if (known.size === 0) this.#offsets.delete(topic);
    const topicId = this.#ids.get(topic) ?? '';
    const { offset = -1, metadata = '', topicId: committedId = '' } = value ?? {};
    this.idleMs.delete(mirroredGroupOffsetMapKey(committedId, partition, group));
    // Ignore an offset that was committed for an earlier topic of the same name. Commits from old
    // clients have no topic id, so they are always accepted.
    const counts = offset >= 0 && (committedId === topicId || committedId === ZERO_UUID);
    const isPermanent =
      value !== undefined && decodeCommittedOffset(value).expiresMs === OFFSET_NEVER_EXPIRES_MS;
    const entry: MirroredStateEntry = {
      type: 'offset',
      group,
      topicId,
      partition,
      offset,
      metadata,
      isPermanent,
    };
    this.#rows.set(`offsets/${topic}`, nameOf(key), counts ? entry : null);
  }

  #replayShare(record: CoordinatorRecord): void {
    const [type, bytes] = [coordinatorRecordType(record.key), record.value];
    if (type === shareDelayPageRecord.type) {
      const key = decodeCoordinatorRecordKey(shareDelayPageRecord, record.key);
      const entry: MirroredStateEntry | null = bytes && { type: 'page', ...key, bytes };
      this.#rows.set(`store/${key.storeId}`, `${key.page}`, entry);
    } else if (type === shareJobNoteRecord.type) {
      const key = decodeCoordinatorRecordKey(shareJobNoteRecord, record.key);
      const entry: MirroredStateEntry | null = bytes && { type: 'note', ...key, bytes };
      this.#rows.set(`store/${key.storeId}`, `${key.offset} ${key.kind}`, entry);
    } else if (SHARE_STATE_RECORD_TYPES.includes(type)) {
      const {
        groupId: group,
        topicId,
        partition,
      } = decodeCoordinatorRecordKey(shareSnapshotRecord, record.key);
      if (!this.#selectsGroup(group)) return;
      this.#shares.replay(record);
      this.#changedShares.set(mirroredGroupOffsetMapKey(topicId, partition, group), {
        group,
        topicId,
        partition,
      });
    }
  }

  #setQueue(id: SharePartitionId): void {
    const state = this.#shares.find(id);
    if (state === undefined) return this.#rows.set(id.topicId, nameOf(id), null);
    const { storeId, topicPartitions, lastDelayPage, deadLetters } = state.writer;
    const entry: MirroredStateEntry = {
      type: 'queue',
      ...id,
      window: storedJobWindowOf(state),
      store: { storeId, topicPartitions, lastDelayPage },
      deadLetters: deadLetters[0],
    };
    this.#rows.set(id.topicId, nameOf(id), entry);
  }

  #replaySchedule({ key, value }: CoordinatorRecord): void {
    const id = scheduleIdInKey(key);
    if (id === undefined) return;
    // The cast is safe, because the entry has the same fields as the stored row.
    const entry =
      value && ({ ...unpackMqttStateRow(value), type: 'schedule' } as MirroredStateEntry);
    this.#rows.set(id.topicId, `schedule ${id.name}`, entry);
  }

  #replayMqtt({ key, value }: CoordinatorRecord, shard: number): void {
    const name = utf8Decode(key);
    const type = name.slice(0, name.indexOf('/'));
    const rowId = name.slice(type.length + 1);
    // MQTT will messages are not mirrored: they belong to connections, which end at a failover.
    if (type === 'will') return;
    if (type === 'topic') this.#mqttTopics.add(rowId);
    // The cast is safe, because each MQTT `MirroredStateEntry` type has the same fields as the stored row.
    const entry =
      value && ({ ...unpackMqttStateRow(value), type, rowId, shard } as MirroredStateEntry);
    const hasNoSession =
      entry?.type === 'client' && (entry.state === 'ended' || entry.expirySeconds === 0);
    this.#rows.set('mqtt', `${shard} ${name}`, hasNoSession ? null : entry);
  }
}

const nameOf = ({ partition, group }: Omit<OffsetCommitKey, 'topic'>): string =>
  `${partition} ${group}`;
