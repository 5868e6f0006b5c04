/**
 * Mirrors, their topics, and what the leaders of those must remember about the source. The phases of a topic:
 *
 *     from                   event                        to
 *     mirroring              promote                      promoting
 *     promoting              cancel: the source has grown mirroring
 *     promoting              drain: all is copied         sealing
 *     any but promoted       failOver                     sealing
 *     mirroring, promoting   failOverToMoment             rewinding
 *     rewinding              rewound                      sealing
 *     sealing                all partitions are sealed    promoted
 *     promoted, or none      rejoin                       rejoining
 *     rejoining              rewound                      mirroring
 */
import { uuid } from '@relevo/base/ids';
import type { Uuid } from '@relevo/base/ids';
import type { TimelineFork, TopicTimeline } from '@relevo/domain/timeline';
import { validateTextLength } from './limits.ts';
import { sortedByKey } from './part.ts';
import type {
  MetadataPartDraft,
  MetadataFieldDefinitions,
  MetadataRecordDefinitions,
} from './part.ts';

export interface MirrorsState {
  readonly mirrors: ReadonlyMap<string, MirrorEntry>;
  /**
   * The topics of all mirrors, by id. An entry outlives its topic, so that the mirror does not
   * create a deleted topic again.
   */
  readonly mirroredTopics: ReadonlyMap<Uuid, MirroredTopic>;
  readonly mirrorCheckpoints: ReadonlyMap<Uuid, ReadonlyMap<number, MirrorCheckpoint>>;
  readonly mirrorMoments: ReadonlyMap<string, MirrorFailoverPoint>;
}

export interface MirrorEntry {
  readonly kind: 'mirrorEntry';
  readonly name: string;
  /**
   * The id of an administrator's last change to this mirror. Requests to change the mirror must
   * quote this id, so those that were based on an older configuration are refused.
   */
  readonly changeId: string;
  readonly sourceClusterId: string;
  /** The mirror's configuration as an encoded `MirrorDefinition`, including its credentials for the source. */
  readonly definition: Uint8Array;
  readonly isPaused: boolean;
  /**
   * Whether the mirror ignores new topics in the source cluster. Set when all its topics are made
   * writable together, and cleared when an administrator next alters the mirror.
   */
  readonly isClosed: boolean;
  readonly removed: boolean;
}

const PHASES = ['mirroring', 'promoting', 'rewinding', 'sealing', 'promoted', 'rejoining'] as const;
export type MirrorPhase = (typeof PHASES)[number];

export interface MirroredTopic {
  readonly kind: 'mirroredTopic';
  readonly topicId: Uuid;
  /** The name of the mirror that copies this topic; empty once the mirror has deleted the topic. */
  readonly mirror: string;
  /** The topic's name in the source cluster. */
  readonly name: string;
  readonly sourceTopicId: string;
  readonly phase: MirrorPhase;
  /** While the topic is being made writable, the offset up to which each partition must still be copied. */
  readonly ends: readonly number[];
  /** Why the last attempt to make this mirrored topic writable was cancelled. */
  readonly problem: string;
  /** The offsets that a failover would roll this topic back to; undefined if they are not known exactly. */
  readonly moment: TopicFailoverPoint | undefined;
  /** The offsets at which this topic last diverged from its counterpart in the other cluster, as in a failover. */
  readonly cut: MirrorDivergencePoint | undefined;
  readonly removed: boolean;
}

/** A mirror's failover point: the latest consistent state of the source cluster that has been fully copied. */
export interface MirrorFailoverPoint {
  readonly kind: 'mirrorMoment';
  readonly mirror: string;
  /** Incremented each time the mirror stores a new failover point. */
  readonly version: number;
  /** The wall-clock time that a failover would roll the mirrored topics back to; -1 if there is none yet. */
  readonly timeMs: number;
  /** The ids of the producers whose transaction was in PrepareCommit at the time that a failover rolls back to. */
  readonly committed: readonly number[];
  /** The id of the stored snapshot of the source cluster's consumer groups, queues and sessions. */
  readonly stateId: string;
  readonly stateChunks: number;
  /**
   * Whether failover offsets were recorded for all mirrored topics that existed at `timeMs`. If so,
   * a topic without such offsets must have been created later.
   */
  readonly hasAllTopics: boolean;
}

/**
 * The state that a failover would roll a mirrored topic back to: its log start offsets, last stable
 * offsets and high watermarks, by partition. A partition that is not listed was empty. To keep the
 * rollback possible, retention, compaction and uploads stop at these offsets.
 */
export interface TopicFailoverPoint {
  readonly starts: readonly number[];
  readonly stables: readonly number[];
  readonly ends: readonly number[];
  /**
   * Whether the mirror has copied enough for a failover to roll the topic back to these offsets.
   * Even while this is false, retention, compaction and uploads do not go past them.
   */
  readonly isReached: boolean;
}

/** The offsets at which two clusters' copies of a topic diverge, and to which the local copy is truncated. */
export interface MirrorDivergencePoint extends TimelineFork {
  /** The wall-clock time that the failover rolls the mirrored topic back to; -1 if unknown. */
  readonly timeMs: number;
  /**
   * Set when this cluster changes from source to mirror: the history id of the other cluster's
   * topic. The local topic gets this id once its diverging records have been truncated.
   */
  readonly timeline: TopicTimeline | undefined;
  /** The topic that keeps the records that are truncated from the mirrored topic. It is created only if needed. */
  readonly savedTopic: string;
  readonly savedRecords: number;
  /** Warnings for the operator about the failover, such as which consumer groups may read records twice. */
  readonly notes: readonly string[];
}

export interface MirrorCheckpointRecord {
  readonly kind: 'mirroredPartition';
  readonly topicId: Uuid;
  readonly partition: number;
  readonly checkpoint: MirrorCheckpoint | undefined;
}

/**
 * The state that a new leader of a mirrored partition needs to continue copying. It seldom changes,
 * because the next offset to copy is not stored: that is the log end offset. Unknown values are -1.
 */
export interface MirrorCheckpoint {
  /** Incremented with each change of the partition's mirroring state, so that outdated updates can be ignored. */
  readonly version: number;
  /**
   * The lowest offset that the mirror fetches: the start of the source's log when the copy began,
   * or when it last skipped deleted records.
   */
  readonly startOffset: number;
  /** The number of offsets that the source cluster deleted before the mirror could copy them. */
  readonly skipped: number;
  /**
   * The source cluster's most recent leader epochs, each with its first offset. The mirror adds an
   * epoch to this list before it appends any record of that epoch.
   */
  readonly epochs: readonly { readonly epoch: number; readonly startOffset: number }[];
  /** A wall-clock time at which the mirrored partition was known to be caught up with its source, or still empty. */
  readonly caughtUpMs: number;
  /**
   * Until this wall time, compaction in the source cluster keeps every tombstone and transaction
   * marker that the mirror has yet to copy.
   */
  readonly tombstonesUntilMs: number;
  readonly sourceEndOffset: number;
  readonly sourceSeenMs: number;
  /** Why the mirror has stopped copying this partition; empty if it has not. */
  readonly stopReason: string;
  /**
   * Whether mirroring has stopped only because the source cluster deleted records before they were
   * copied. In that case it can continue once the operator allows skipping those records.
   */
  readonly isAtGap: boolean;
  /**
   * Compaction in the source cluster may have reached this offset. A failover must not truncate
   * below it, because that could remove the only remaining record of a key.
   */
  readonly compactedTo: number;
  /** The offset after the last record copied from the source cluster; -1 until mirroring has ended. */
  readonly finalOffset: number;
  /** The transactions that were still open when mirroring ended. This cluster aborts them. */
  readonly aborted: readonly { readonly producerId: number; readonly firstOffset: number }[];
  /**
   * Whether the mirrored partition is ready to become writable: copying has ended, and abort
   * markers are committed for all transactions that were still open.
   */
  readonly isSealed: boolean;
}

export type MirrorMetadataRecord =
  | MirrorEntry
  | MirroredTopic
  | MirrorCheckpointRecord
  | MirrorFailoverPoint;

const NO_CHECKPOINT: MirrorCheckpoint = {
  version: 0,
  startOffset: -1,
  skipped: 0,
  epochs: [],
  caughtUpMs: 0,
  tombstonesUntilMs: 0,
  sourceEndOffset: -1,
  sourceSeenMs: -1,
  stopReason: '',
  isAtGap: false,
  compactedTo: 0,
  finalOffset: -1,
  aborted: [],
  isSealed: false,
};

export const mirrorCheckpointOf = (
  state: MirrorsState,
  id: Uuid,
  partition: number,
): MirrorCheckpoint => state.mirrorCheckpoints.get(id)?.get(partition) ?? NO_CHECKPOINT;

export const topicsOfMirror = (state: MirrorsState, name: string): MirroredTopic[] =>
  [...state.mirroredTopics.values()].filter(({ mirror }) => mirror === name);

/** Whether the mirror still copies this topic's records, settings and group offsets from the source cluster. */
export const isTopicStillMirrored = ({ phase }: MirroredTopic): boolean =>
  phase === 'mirroring' || phase === 'promoting';

/**
 * Returns the topic's mirror entry if it is mirrored and not yet promoted, so that clients may not
 * write to it.
 */
export function unpromotedMirrorTopic(state: MirrorsState, id: Uuid): MirroredTopic | undefined {
  const topic = state.mirroredTopics.get(id);
  return topic?.phase === 'promoted' ? undefined : topic;
}

/** Whether the mirror is about to truncate the topic's logs. Nothing may be appended until it has done so. */
export const awaitsMirrorTruncation = ({ phase }: MirroredTopic): boolean =>
  phase === 'rewinding' || phase === 'rejoining';

/**
 * Returns the offset at which compaction and uploads of a mirrored partition must stop, because a
 * failover may still truncate or abort the later records. Infinity if there is no such limit.
 */
export function earliestFailoverTruncationOffsetOf(
  state: MirrorsState,
  id: Uuid,
  partition: number,
): number {
  const topic = unpromotedMirrorTopic(state, id);
  if (topic !== undefined && awaitsMirrorTruncation(topic)) return 0;
  return topic?.moment ? (topic.moment.stables[partition] ?? 0) : Infinity;
}

export const MIRROR_FIELDS: MetadataFieldDefinitions<MirrorsState, MirrorMetadataRecord> = {
  mirrors: {
    empty: new Map(),
    snapshot: (state) => sortedByKey(state.mirrors).map(([, one]) => one),
  },
  mirroredTopics: {
    empty: new Map(),
    snapshot: (state) => sortedByKey(state.mirroredTopics).map(([, one]) => one),
  },
  mirrorMoments: {
    empty: new Map(),
    snapshot: (state) => sortedByKey(state.mirrorMoments).map(([, one]) => one),
  },
  mirrorCheckpoints: {
    empty: new Map(),
    snapshot: (state) =>
      sortedByKey(state.mirrorCheckpoints).flatMap(([topicId, ofTopic]) =>
        sortedByKey(ofTopic).map(([partition, checkpoint]) => ({
          kind: 'mirroredPartition',
          topicId,
          partition,
          checkpoint,
        })),
      ),
  },
};

export const MIRROR_RECORDS: MetadataRecordDefinitions<
  MirrorMetadataRecord,
  MetadataPartDraft<MirrorsState>
> = {
  mirrorEntry: {
    parse: (fields) => ({
      ...fields,
      kind: 'mirrorEntry',
      definition: Uint8Array.from(fields.definition),
    }),
    validate: ({ name }) => validateTextLength('the name of the mirror', name, 1),
    replay(record, { state, writable }) {
      const mirrors = writable(state.mirrors);
      if (record.removed) mirrors.delete(record.name);
      else mirrors.set(record.name, record);
      state.mirrors = mirrors;
      if (!record.removed) return;
      const moments = writable(state.mirrorMoments);
      moments.delete(record.name);
      state.mirrorMoments = moments;
    },
  },
  mirrorMoment: {
    parse: (fields) => ({ ...fields, kind: 'mirrorMoment' }),
    validate: ({ mirror }) => validateTextLength('the name of the mirror', mirror, 1),
    replay(record, { state, writable }) {
      state.mirrorMoments = writable(state.mirrorMoments).set(record.mirror, record);
    },
  },

  mirroredTopic: {
    parse(fields) {
      const phase = PHASES.find((one) => one === fields.phase);
      if (phase === undefined) throw new RangeError(`a mirror has no phase "${fields.phase}"`);
      return { ...fields, kind: 'mirroredTopic', topicId: uuid(fields.topicId), phase };
    },
    validate: ({ name }) => validateTextLength('the name of the topic', name, 1),
    replay(record, draft) {
      const { state, writable } = draft;
      if (record.removed) removeEntry(record.topicId, draft);
      else state.mirroredTopics = writable(state.mirroredTopics).set(record.topicId, record);
    },
  },

  mirroredPartition: {
    parse: (fields) => ({ ...fields, kind: 'mirroredPartition', topicId: uuid(fields.topicId) }),
    validate: () => undefined,
    replay({ topicId, partition, checkpoint = NO_CHECKPOINT }, { state, writable }) {
      const all = writable(state.mirrorCheckpoints);
      const ofTopic = writable(all.get(topicId) ?? new Map<number, MirrorCheckpoint>());
      state.mirrorCheckpoints = all.set(topicId, ofTopic.set(partition, checkpoint));
    },
  },
};

/** Drops the mirroring state of a permanently deleted topic, if it was the mirror itself that deleted the topic. */
export function dropMirrorStateOfPurgedTopic(
  topicId: Uuid,
  draft: MetadataPartDraft<MirrorsState>,
): void {
  if (draft.state.mirroredTopics.get(topicId)?.mirror === '') removeEntry(topicId, draft);
}

function removeEntry(topicId: Uuid, { state, writable }: MetadataPartDraft<MirrorsState>): void {
  const [topics, checkpoints] = [writable(state.mirroredTopics), writable(state.mirrorCheckpoints)];
  topics.delete(topicId);
  checkpoints.delete(topicId);
  state.mirroredTopics = topics;
  state.mirrorCheckpoints = checkpoints;
}
