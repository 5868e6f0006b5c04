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
  /** This is an encoded `MirrorDefinition`, with the credentials. */
  readonly definition: Uint8Array;
  readonly isPaused: boolean;
  /**
   * Whether the mirror adds no new topics. That is so after all its topics were promoted at once,
   * until it is altered.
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
  /** The topic has this name at the source. */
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
  /** Undefined if the topic is not part of its mirror's moment, or that is not exact. */
  readonly moment: TopicMoment | undefined;
  /** The topic's last promotion, failover to a moment, or rejoin. */
  readonly cut: Cut | undefined;
  readonly removed: boolean;
}

/** The latest state of a mirror's source whose records have all been copied. */
export interface MirrorMoment {
  readonly kind: 'mirrorMoment';
  readonly mirror: string;
  /** It rises by one with each moment. */
  readonly version: number;
  /** The wall time of the moment; -1 until the copy has reached the first one. */
  readonly timeMs: number;
  /** The producers whose commit was decided, but not yet marked in all partitions. */
  readonly committed: readonly number[];
  /** The groups, queues and sessions at the moment are stored under this id, in this many chunks. */
  readonly stateId: string;
  readonly stateChunks: number;
  /** Whether a topic that the mirror adds was created after the moment, and so was empty then. */
  readonly hasAllTopics: boolean;
}

/**
 * A topic's log starts, last stable offsets and high watermarks at its mirror's moment. A partition
 * that is not listed was empty. Deletions, compaction and uploads wait at these offsets.
 */
export interface TopicMoment {
  readonly starts: readonly number[];
  readonly stables: readonly number[];
  readonly ends: readonly number[];
  /** If false, the offsets only hold that work back, so that a later moment can be reached. */
  readonly isReached: boolean;
}

/** Where a topic changes its timeline. Its logs are rewound to `ends`, unless that list is empty. */
export interface Cut extends Fork {
  /** The wall time of the moment that a failover has chosen, or -1. */
  readonly timeMs: number;
  /** A rejoining topic changes to this timeline. */
  readonly timeline: Timeline | undefined;
  /** The topic for the records beyond the cut. It is created only if there are any. */
  readonly savedTopic: string;
  readonly savedRecords: number;
  /** What the operator should know, such as the groups that may repeat records. */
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
   * The source may have compacted records away for their successors below this offset. So the copy
   * cannot go back to an earlier end.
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
 * Returns the offset that neither compaction nor uploads may pass, because the records from there
 * on may yet be removed or aborted. Infinity if there is none.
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
