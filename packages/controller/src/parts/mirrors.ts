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
import type { Fork, Timeline } from '@relevo/domain/timeline';
import { validateText } from './limits.ts';
import { sortedByKey } from './part.ts';
import type { Draft, FieldDefinitions, RecordDefinitions } from './part.ts';

export interface MirrorsState {
  readonly mirrors: ReadonlyMap<string, MirrorEntry>;
  /**
   * The topics of all mirrors, by id. An entry outlives its topic, so that the mirror does not
   * create a deleted topic again.
   */
  readonly mirroredTopics: ReadonlyMap<Uuid, MirroredTopic>;
  readonly mirrorCheckpoints: ReadonlyMap<Uuid, ReadonlyMap<number, MirrorCheckpoint>>;
  readonly mirrorMoments: ReadonlyMap<string, MirrorMoment>;
}

export interface MirrorEntry {
  readonly kind: 'mirrorEntry';
  readonly name: string;
  /**
   * The id of the last change by an administrator. A new id fences all requests that were based on
   * an earlier one.
   */
  readonly changeId: string;
  readonly sourceClusterId: string;
  /** The mirror's configuration as an encoded `MirrorDefinition`, including its credentials for the source. */
  readonly definition: Uint8Array;
  readonly isPaused: boolean;
  /**
   * Whether the mirror ignores new source topics. That is so from when all its topics are made
   * writable (promoted) together, until an administrator alters the mirror.
   */
  readonly isClosed: boolean;
  readonly removed: boolean;
}

const PHASES = ['mirroring', 'promoting', 'rewinding', 'sealing', 'promoted', 'rejoining'] as const;
export type MirrorPhase = (typeof PHASES)[number];

export interface MirroredTopic {
  readonly kind: 'mirroredTopic';
  readonly topicId: Uuid;
  /**
   * The name of the topic's mirror. Empty if the mirror has deleted the topic. If such a topic is
   * restored, it is not copied any more, and must be prepared for promotion (sealed).
   */
  readonly mirror: string;
  /** The topic's name in the source cluster. */
  readonly name: string;
  readonly sourceTopicId: string;
  readonly phase: MirrorPhase;
  /**
   * During a promotion, the expected end offset of each source partition. Nothing beyond it is
   * copied.
   */
  readonly ends: readonly number[];
  /** Why the topic's last promotion was cancelled. */
  readonly problem: string;
  /** The topic's offsets at the mirror's failover point; undefined if that has no exact offsets for it. */
  readonly moment: TopicMoment | undefined;
  /** Where the topic's logs diverged from the other cluster's at its last promotion, failover or rejoin. */
  readonly cut: Cut | undefined;
  readonly removed: boolean;
}

/** The latest state of a mirror's source whose records have all been copied. */
export interface MirrorMoment {
  readonly kind: 'mirrorMoment';
  readonly mirror: string;
  /** Incremented each time the mirror stores a new failover point. */
  readonly version: number;
  /** The wall time of the source state that a failover would return to; -1 until one is fully copied. */
  readonly timeMs: number;
  /** The ids of producers whose transaction was committing, but did not yet have markers in all partitions. */
  readonly committed: readonly number[];
  /** The id of the stored snapshot of the source cluster's consumer groups, queues and sessions. */
  readonly stateId: string;
  readonly stateChunks: number;
  /** Whether this failover point covers all selected source topics, so that any other topic must be newer. */
  readonly hasAllTopics: boolean;
}

/**
 * A topic's log start offsets, last stable offsets and high watermarks, by partition, in the source
 * state that a failover returns to. A partition that is not listed was empty. Deletion, compaction
 * and uploads do not go past these offsets.
 */
export interface TopicMoment {
  readonly starts: readonly number[];
  readonly stables: readonly number[];
  readonly ends: readonly number[];
  /** Whether a failover can use these offsets. If not, they only limit deletion, compaction and uploads. */
  readonly isReached: boolean;
}

/** Where a topic's history diverges between two clusters. Its logs are truncated to `ends`, if not empty. */
export interface Cut extends Fork {
  /** The wall time of the source cluster's state that the failover returns to, or -1. */
  readonly timeMs: number;
  /** The other cluster's branch of the topic's history, which a former source adopts on becoming the mirror. */
  readonly timeline: Timeline | undefined;
  /** The name of the topic in which the truncated records are saved. It is created only if there are any. */
  readonly savedTopic: string;
  readonly savedRecords: number;
  /** Warnings for the operator, such as which consumer groups may read records twice. */
  readonly notes: readonly string[];
}

export interface MirroredPartition {
  readonly kind: 'mirroredPartition';
  readonly topicId: Uuid;
  readonly partition: number;
  readonly checkpoint: MirrorCheckpoint | undefined;
}

/**
 * What the leaders of a mirrored partition must remember about its source. It seldom changes,
 * because the position of the copy is just the end of its log. Unknown offsets and times are -1.
 */
export interface MirrorCheckpoint {
  /** The version of the checkpoint, which rises by one with each change. */
  readonly version: number;
  /**
   * The lowest offset that the mirror fetches: the start of the source's log when the copy began,
   * or when it last skipped deleted records.
   */
  readonly startOffset: number;
  /** The source has deleted this many offsets before they were read. */
  readonly skipped: number;
  /**
   * The source cluster's leader epochs for the most recently copied records, each with its first
   * offset. An epoch is committed here before its records are appended.
   */
  readonly epochs: readonly { readonly epoch: number; readonly startOffset: number }[];
  /** A wall time at which the mirrored partition was empty, or had all records of the source. */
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
   * Whether copying has stopped only because the source deleted unread records. It can then go on
   * if skipping them is allowed.
   */
  readonly isAtGap: boolean;
  /**
   * Compaction in the source cluster may have reached this offset. A failover must not truncate
   * below it, because that could remove the only remaining record of a key.
   */
  readonly compactedTo: number;
  /**
   * The offset at which the records from the source end for good; -1 until a promotion or failover
   * fixes it.
   */
  readonly finalOffset: number;
  /** The transactions that were open at `finalOffset`, and are therefore aborted. */
  readonly aborted: readonly { readonly producerId: number; readonly firstOffset: number }[];
  /**
   * Whether the partition is ready for promotion: the abort markers for all transactions in
   * `aborted` are committed.
   */
  readonly isSealed: boolean;
}

export type MirrorRecord = MirrorEntry | MirroredTopic | MirroredPartition | MirrorMoment;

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

export const checkpointOf = (state: MirrorsState, id: Uuid, partition: number): MirrorCheckpoint =>
  state.mirrorCheckpoints.get(id)?.get(partition) ?? NO_CHECKPOINT;

export const topicsOfMirror = (state: MirrorsState, name: string): MirroredTopic[] =>
  [...state.mirroredTopics.values()].filter(({ mirror }) => mirror === name);

/** Whether records, settings and group offsets still come from the source. */
export const followsSource = ({ phase }: MirroredTopic): boolean =>
  phase === 'mirroring' || phase === 'promoting';

/**
 * Returns the topic's mirror entry if it is mirrored and not yet promoted, so that clients may not
 * write to it.
 */
export function readOnlyTopic(state: MirrorsState, id: Uuid): MirroredTopic | undefined {
  const topic = state.mirroredTopics.get(id);
  return topic?.phase === 'promoted' ? undefined : topic;
}

/** Whether the topic's logs are about to be rewound. Nothing is appended to them until then. */
export const awaitsRewind = ({ phase }: MirroredTopic): boolean =>
  phase === 'rewinding' || phase === 'rejoining';

/**
 * Returns the offset at which compaction and uploads of a mirrored partition must stop, because a
 * failover may still truncate or abort the later records. Infinity if there is no such limit.
 */
export function rewindFloorOf(state: MirrorsState, id: Uuid, partition: number): number {
  const topic = readOnlyTopic(state, id);
  if (topic !== undefined && awaitsRewind(topic)) return 0;
  return topic?.moment ? (topic.moment.stables[partition] ?? 0) : Infinity;
}

export const MIRROR_FIELDS: FieldDefinitions<MirrorsState, MirrorRecord> = {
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

export const MIRROR_RECORDS: RecordDefinitions<MirrorRecord, Draft<MirrorsState>> = {
  mirrorEntry: {
    parse: (fields) => ({
      ...fields,
      kind: 'mirrorEntry',
      definition: Uint8Array.from(fields.definition),
    }),
    validate: ({ name }) => validateText('the name of the mirror', name, 1),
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
    validate: ({ mirror }) => validateText('the name of the mirror', mirror, 1),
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
    validate: ({ name }) => validateText('the name of the topic', name, 1),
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

/** Removes the mirror entry of a purged topic, unless the topic still belongs to a mirror. */
export function dropDetached(topicId: Uuid, draft: Draft<MirrorsState>): void {
  if (draft.state.mirroredTopics.get(topicId)?.mirror === '') removeEntry(topicId, draft);
}

function removeEntry(topicId: Uuid, { state, writable }: Draft<MirrorsState>): void {
  const [topics, checkpoints] = [writable(state.mirroredTopics), writable(state.mirrorCheckpoints)];
  topics.delete(topicId);
  checkpoints.delete(topicId);
  state.mirroredTopics = topics;
  state.mirrorCheckpoints = checkpoints;
}
