/**
 * The metadata about the object store: a pointer for each partition, which says which of its
 * records are stored there, and the restore points (backups).
 */
import { uuid } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import { validateTextLength } from './limits.ts';
import { sortedByKey } from './part.ts';
import type {
  MetadataPartDraft,
  MetadataFieldDefinitions,
  MetadataRecordDefinitions,
} from './part.ts';

export interface ObjectStoreMetadataState {
  /**
   * The state of the cluster's archive; undefined until a controller has reached an object store.
   */
  readonly archive: ObjectStoreStateRecord | undefined;
  /** The restore points by id, oldest first. */
  readonly points: ReadonlyMap<string, RestorePointChange>;
  /**
   * Where each partition's records are in the object store, by topic id and partition. This is kept
   * apart from the topics' metadata, so that an upload does not look like a topic change.
   */
  readonly pointers: ReadonlyMap<Uuid, ReadonlyMap<number, ArchivePointer>>;
  /** The last `TENURES_MAX` tenures of the cluster's folder, oldest first. */
  readonly tenures: readonly FolderTenure[];
}

export const TENURES_MAX = 100;

/**
 * The time in which one controller process has been in charge of the cluster's folder in the object
 * store. See `node/src/archive/folder-history.ts`.
 */
export interface FolderTenure {
  readonly kind: 'folderTenure';
  /** Random, so that a copy of the cluster never begins the same tenure. */
  readonly id: string;
  /** The number of its last entry in the folder's history. It goes on from the tenure before. */
  readonly serial: number;
  /** Rises each time that an operator gives the folder to this cluster. */
  readonly claim: number;
  /** The wall time at which this claim began. From then on, all that the cluster writes shows its history. */
  readonly sinceMs: number;
  /** The controller looks for rivals at least this often. */
  readonly lookMs: number;
  /** Where the cluster's controllers run. Only the last tenure keeps them. */
  readonly addresses: readonly string[];
}

export interface ObjectStoreStateRecord {
  readonly kind: 'archiveChange';
  /** The name of this cluster's own folder in the object store. It writes and deletes records only there. */
  readonly generation: string;
  /** Counts the garbage collections in the object store. */
  readonly round: number;
  /** The wall time at which the current round of garbage collection began. */
  readonly roundMs: number;
  /**
   * The id of the restore point that the cluster was restored from; empty if it was not restored.
   */
  readonly restoredFrom: string;
  /** The id of the restore point whose restore has begun, until the last of its metadata is written. */
  readonly restoringFrom?: string | undefined;
  /** After a restore from a backup, the groups' committed offsets do not expire before this wall time. */
  readonly pausedUntilMs: number;
  /**
   * A number that is added to the metadata version sent to clients. Clients ignore versions lower
   * than one they have seen, so a cluster that was restored from a backup must start above the old
   * versions.
   */
  readonly versionBase: number;
  /** The producer id counter just after a restore from a backup, or else 0. Producers with older ids are fenced. */
  readonly firstProducerSerial: number;
}

export interface RestorePointChange {
  readonly kind: 'pointChange';
  readonly id: string;
  readonly timeMs: number;
  /** If `timeMs` was seen to lie in the future: the time that has been counted since. Else 0. */
  readonly countedMs: number;
  readonly isRequested: boolean;
  /** Whether the restore point lacks the newest records of partitions that had no working leader. */
  readonly isPartial: boolean;
  /** The location, in the object store, of the root object that describes the restore point. */
  readonly head: Extent | undefined;
  readonly removed: boolean;
}

export interface ArchivePointerChange {
  readonly kind: 'pointerChange';
  readonly topicId: Uuid;
  readonly partition: number;
  /** The new description of what the partition has in the object store. Undefined means that it has nothing there. */
  readonly pointer: ArchivePointer | undefined;
}

interface Extent {
  readonly key: string;
  readonly position: number;
  readonly length: number;
  readonly crc: number;
}

export interface ArchivePointer {
  /** Incremented with each change of the partition's upload state, so that outdated updates can be ignored. */
  readonly version: number;
  /** Where the list of uploaded records is in the object store; undefined if none are uploaded. */
  readonly manifest: Extent | undefined;
  /** The first valid offset in the object store. Uploaded records below it count as deleted. */
  readonly startOffset: number;
  readonly endOffset: number;
  /** The leader epoch of the last uploaded batch. */
  readonly lastEpoch: number;
  readonly bytes: number;
  /**
   * If true, the uploaded records serve as tiered storage, so brokers may delete their local
   * copies. If false, they are only a backup.
   */
  readonly isTiered: boolean;
  /**
   * Set on a partition that is being restored from a backup: where in the object store its leader
   * finds the initial contents of the log. Cleared once those records are committed.
   */
  readonly seed: Extent | undefined;
  /** After a restore from a backup, retention is paused for this partition until this wall-clock time. */
  readonly pausedUntilMs: number;
}

export type ArchiveMetadataRecord =
  | ObjectStoreStateRecord
  | RestorePointChange
  | ArchivePointerChange
  | FolderTenure;

export const NO_ARCHIVE_POINTER: ArchivePointer = {
  version: 0,
  manifest: undefined,
  startOffset: 0,
  endOffset: 0,
  lastEpoch: -1,
  bytes: 0,
  isTiered: false,
  seed: undefined,
  pausedUntilMs: 0,
};

export const archivePointerOf = (
  state: ObjectStoreMetadataState,
  topicId: Uuid,
  partition: number,
): ArchivePointer => state.pointers.get(topicId)?.get(partition) ?? NO_ARCHIVE_POINTER;

/** Whether the object store may have the only copy of some records. */
export const hasRemoteOnlyRecords = ({ isTiered, manifest }: ArchivePointer): boolean =>
  isTiered && manifest !== undefined;

export const OBJECT_STORE_METADATA_FIELDS: MetadataFieldDefinitions<
  ObjectStoreMetadataState,
  ArchiveMetadataRecord
> = {
  archive: { empty: undefined, snapshot: ({ archive }) => (archive ? [archive] : []) },
  points: { empty: new Map(), snapshot: ({ points }) => [...points.values()] },
  pointers: {
    empty: new Map(),
    snapshot: ({ pointers }) =>
      sortedByKey(pointers).flatMap(([topicId, ofTopic]) =>
        sortedByKey(ofTopic).map(([partition, pointer]) => ({
          kind: 'pointerChange',
          topicId,
          partition,
          pointer,
        })),
      ),
  },
  tenures: { empty: [], snapshot: ({ tenures }) => [...tenures] },
};

export const OBJECT_STORE_METADATA_RECORDS: MetadataRecordDefinitions<
  ArchiveMetadataRecord,
  MetadataPartDraft<ObjectStoreMetadataState>
> = {
  archiveChange: {
    parse: (fields) => ({ ...fields, kind: 'archiveChange' }),
    validate: ({ generation }) => validateTextLength('the generation', generation, 1),
    replay(record, { state }) {
      if (record.generation !== state.archive?.generation) {
        state.points = new Map();
        state.pointers = new Map();
        state.tenures = [];
      }
      state.archive = record;
    },
  },

  pointChange: {
    parse: (fields) => ({ ...fields, kind: 'pointChange' }),
    validate: ({ id }) => validateTextLength('the id of the point', id, 1),
    replay(record, { state, writable }) {
      const points = writable(state.points);
      if (record.removed) points.delete(record.id);
      else points.set(record.id, record);
      state.points = points;
    },
  },

  pointerChange: {
    parse: (fields) => ({ ...fields, kind: 'pointerChange', topicId: uuid(fields.topicId) }),
    validate: ({ pointer = NO_ARCHIVE_POINTER }) => validateArchivePointer(pointer),
    replay({ topicId, partition, pointer = NO_ARCHIVE_POINTER }, { state, writable }) {
      const ofTopic = writable(state.pointers.get(topicId) ?? new Map<number, ArchivePointer>());
      state.pointers = writable(state.pointers).set(topicId, ofTopic.set(partition, pointer));
    },
  },

  folderTenure: {
    parse: (fields) => ({ ...fields, kind: 'folderTenure' }),
    validate: ({ id }) => validateTextLength('the id of the tenure', id, 1),
    replay(record, { state }) {
      const former = state.tenures.filter(({ id }) => id !== record.id).slice(1 - TENURES_MAX);
      state.tenures = [...former.map((tenure) => ({ ...tenure, addresses: [] })), record];
    },
  },
};

export const validateArchivePointer = ({
  startOffset,
  endOffset,
}: ArchivePointer): string | undefined =>
  startOffset >= 0 && startOffset <= endOffset
    ? undefined
    : `${startOffset} to ${endOffset} is not a range of offsets`;

export function dropArchivePointers(
  topicId: Uuid,
  { state, writable }: MetadataPartDraft<ObjectStoreMetadataState>,
): void {
  if (!state.pointers.has(topicId)) return;
  const pointers = writable(state.pointers);
  pointers.delete(topicId);
  state.pointers = pointers;
}
