/**
 * Stores MQTT's retained messages. This coordinator's broker scans the topics that hold MQTT
 * messages for records with the retain flag. Those are saved atomically with the scan's offset, so
 * that after a crash the scan resumes without missing any.
 */
import { utf8Decode } from '@relevo/base/bytes';
import { DeadlineQueue } from '@relevo/base/deadline-queue';
import type { StateMemoryBudgets, StateHeapBytesByKind } from '@relevo/base/state-budgets';
import { mqttFilterCovers } from '@relevo/domain/mqtt-names';
import { splitMqttPartitionKey } from '../carried/entries.ts';
import type { MirroredStateImport, MirroredStateImporter } from '../carried/entries.ts';
import { expiryReferenceTimeMs, EMPTY_COORDINATOR_DECISION } from '../shard.ts';
import type {
  CallId,
  CoordinatorRecord,
  CoordinatorDecision,
  CoordinatorTime,
  CoordinatorRequestOf,
  CoordinatorResponseOf,
  CoordinatorStateShard,
  AtomicCoordinatorRecordChunks,
} from '../shard.ts';
import { importRetainedMessages } from './imported-retained.ts';
import { retainedScanStartOffset } from './retained-scan.ts';
import type {
  MqttPartitionOffsets,
  RetainedMessage,
  PendingRetainedMessagesQuery,
} from './session-calls.ts';
import { MqttStateTable } from './table.ts';
import { DeferredMqttCoordinatorCalls, coordinatorReply } from './waiters.ts';

const TICK_MS = 1_000;
const PAGE_BYTES = 64 * 1024;
/** The most MQTT topic names that are tested against a topic filter for one page of retained messages. */
const PAGE_NAMES = 5_000;
/** The estimated heap size of a new retained message, used to check the memory limit before storing it. */
const NEW_NAME_BYTES = 700;
const DELETIONS_MAX = 250;
/** The size limit of a retained MQTT message, so that it fits into one batch of the coordinator's log. */
const MESSAGE_BYTES_MAX = 20 * 1024 * 1024;

export type { RetainedMessage };

export interface RetainedMessageCalls {
  /**
   * Starts scanning a topic for retained messages, from somewhat before the offsets `ends`. Returns
   * the partitions' origins: `ends`, or those of an earlier call if the topic is already being scanned.
   */
  follow: [
    { readonly topicId: string; readonly ends: MqttPartitionOffsets | undefined },
    MqttPartitionOffsets | null,
  ];
  /** Removes a limited number of a deleted topic's retained messages. Repeat the call until none are left. */
  unfollow: [{ readonly topicId: string }, null];
  /**
   * Stores or deletes the retained messages that this broker has found by scanning a partition.
   * Returns the MQTT topic names whose messages were dropped because of size or memory limits.
   */
  index: [
    {
      readonly partition: string;
      readonly from: number;
      readonly to: number;
      readonly changes: ReadonlyMap<string, RetainedMessage | undefined>;
      /** Whether these records were written before MQTT first used their topic. */
      readonly isBeforeOrigin: boolean;
      /** The ids of the topics that are not deleted. */
      readonly liveTopics: Pick<ReadonlySet<string>, 'has'>;
    },
    readonly string[],
  ];
  /** Returns a page of retained messages for a topic filter and, as space allows, for each filter in `more`. */
  find: [
    PendingRetainedMessagesQuery & { readonly more?: readonly string[] },
    RetainedMessagesPage & { readonly more?: readonly RetainedMessagesPage[] },
  ];
  count: [null, number];
}

/** A page of retained messages, sorted by name. If `after` is set, pass it to get the next page. */
export interface RetainedMessagesPage {
  readonly messages: readonly RetainedMessage[];
  readonly after?: string;
}

/** The topics to scan for retained messages, and the offset at which each partition's scan resumes (default 0). */
export interface RetainedMessageScanPositions {
  readonly topicIds: readonly string[];
  readonly positions: MqttPartitionOffsets;
  /** The end offsets that the partitions had when MQTT first used their topics (default 0). */
  readonly origins: MqttPartitionOffsets;
}

type RetainedDecision = CoordinatorDecision<
  CoordinatorResponseOf<RetainedMessageCalls>,
  RetainedMessageScanPositions
>;

export class RetainedMessageShard
  implements
    CoordinatorStateShard<
      CoordinatorRequestOf<RetainedMessageCalls>,
      CoordinatorResponseOf<RetainedMessageCalls>,
      RetainedMessageScanPositions
    >,
    MirroredStateImporter
{
  readonly #messages = new MqttStateTable<RetainedMessage>('message', (name, message) =>
    this.#updateIndexes(name, message),
  );
  readonly #topics = new MqttStateTable<{ ends: MqttPartitionOffsets }>('topic');
  readonly #stored = new MqttStateTable<{ offset: number }>('position', (partition, row) => {
    if (row === undefined) this.#positions.delete(partition);
    else this.#positions.set(partition, row.offset);
  });
  /** The offset up to which each partition was scanned for retained messages. The persisted offset may be lower. */
  readonly #positions = new Map<string, number>();
  readonly #expiries = new DeadlineQueue<string>();
  readonly #finds = new DeferredMqttCoordinatorCalls<PendingRetainedMessagesQuery>();
  readonly #bytesMax: number;
  readonly #budgets: StateMemoryBudgets;
  /** The sorted names of the retained messages, or undefined while the shard is loading. */
  #names: string[] | undefined;
  #tickMs = 0;

  constructor(bytesMax: number, budgets: StateMemoryBudgets) {
    this.#budgets = budgets;
    this.#bytesMax = bytesMax;
  }

  handle(
    { kind, request }: CoordinatorRequestOf<RetainedMessageCalls>,
    to: CallId,
    now: CoordinatorTime,
  ): RetainedDecision {
    switch (kind) {
      case 'follow':
        return this.#follow(request, to);
      case 'unfollow':
        return {
          ...EMPTY_COORDINATOR_DECISION,
          records: this.#unfollow(request.topicId),
          replies: coordinatorReply(to, null),
        };
      case 'index':
        return this.#index(request, to);
      case 'count':
        return {
          ...EMPTY_COORDINATOR_DECISION,
          replies: coordinatorReply(to, this.#messages.rows.size),
        };
      case 'find':
        if (this.#hasReached(request.before))
          return {
            ...EMPTY_COORDINATOR_DECISION,
            replies: coordinatorReply(to, this.#find(request)),
          };
        this.#finds.add(to, request, now);
        return EMPTY_COORDINATOR_DECISION;
    }
  }

  importState(adoption: MirroredStateImport): AtomicCoordinatorRecordChunks {
    return importRetainedMessages(adoption, {
      messages: this.#messages,
      topics: this.#topics,
      positions: this.#stored,
    });
  }

  tick(now: CoordinatorTime): RetainedDecision {
    const records = [...this.#positions].flatMap(([partition, offset]) =>
      this.#stored.rows.get(partition)?.offset === offset
        ? []
        : this.#stored.write(partition, { offset }),
    );
    for (let count = 0; count < DELETIONS_MAX; count++) {
      const name = this.#expiries.takeExpired(expiryReferenceTimeMs(now));
      if (name === undefined) {
        this.#tickMs = now.monotonicMs + TICK_MS;
        break;
      }
      records.push(...this.#messages.write(name, undefined));
    }
    return {
      records,
      replies: this.#finds.expire(now, 'the retained messages are behind the log'),
      notices: [
        {
          topicIds: [...this.#topics.rows.keys()],
          positions: Object.fromEntries(this.#positions),
          origins: Object.fromEntries(
            [...this.#topics.rows.values()].flatMap(({ ends }) => Object.entries(ends)),
          ),
        },
      ],
    };
  }

  nextDeadlineMs(): number {
    return this.#tickMs;
  }

  sizes(): StateHeapBytesByKind {
    return { mqtt_retained: this.#messages.heapBytes };
  }

  replay({ key, value }: CoordinatorRecord): void {
    const name = utf8Decode(key);
    for (const table of [this.#messages, this.#topics, this.#stored]) table.replay(name, value);
  }

  loaded(): RetainedDecision {
    this.#names = [...this.#messages.rows.keys()].toSorted();
    return EMPTY_COORDINATOR_DECISION;
  }

  topicsChanged(): RetainedDecision {
    return EMPTY_COORDINATOR_DECISION;
  }

  abandonCall(call: CallId): void {
    this.#finds.forget(call);
  }

  #follow({ topicId, ends }: RetainedMessageCalls['follow'][0], to: CallId): RetainedDecision {
    const known = this.#topics.rows.get(topicId);
    if (known !== undefined || ends === undefined)
      return { ...EMPTY_COORDINATOR_DECISION, replies: coordinatorReply(to, known?.ends ?? null) };
    const starts = Object.entries(ends).map(
      ([key, end]) => [key, retainedScanStartOffset(end)] as const,
    );
    const positions = starts.flatMap(([key, offset]) => this.#stored.write(key, { offset }));
    return {
      records: [...this.#topics.write(topicId, { ends }), ...positions],
      replies: coordinatorReply(to, ends),
      notices: [{ topicIds: [topicId], positions: Object.fromEntries(starts), origins: ends }],
    };
  }

  #unfollow(topicId: string): CoordinatorRecord[] {
    const records: CoordinatorRecord[] = [];
    for (const [name, { partition }] of this.#messages.rows) {
      if (partition.startsWith(topicId)) records.push(...this.#messages.write(name, undefined));
      if (records.length === DELETIONS_MAX) return records;
    }
    for (const partition of this.#positions.keys()) {
      if (partition.startsWith(topicId)) records.push(...this.#stored.write(partition, undefined));
    }
    return [...records, ...this.#topics.write(topicId, undefined)];
  }

  #index(
    {
      partition,
      from,
      to: offset,
      changes,
      isBeforeOrigin,
      liveTopics,
    }: RetainedMessageCalls['index'][0],
    to: CallId,
  ): RetainedDecision {
    if (from !== (this.#positions.get(partition) ?? 0)) {
      const refusal = { code: 'NOT_COORDINATOR', message: 'the position has changed' } as const;
      return { ...EMPTY_COORDINATOR_DECISION, replies: [{ to, outcome: { refusal } }] };
    }
    const dropped: string[] = [];
    let addedBytes = 0;
    let room = this.#bytesMax - this.#messages.bytes;
    const records = [...changes].flatMap(([name, message]) => {
      const present = this.#messages.rows.get(name);
      // Partitions are scanned side by side, so an old record may be found after a newer one of
      // another partition or topic. A deleted topic's message must not hide that of its backup.
      const isElsewhere =
        present !== undefined &&
        present.partition !== partition &&
        liveTopics.has(splitMqttPartitionKey(present.partition)[0]);
      if (isBeforeOrigin && isElsewhere && present.timestampMs >= (message?.timestampMs ?? 0))
        return [];
      const size = message?.bytes.length ?? 0;
      const growth = size - (present?.bytes.length ?? 0);
      const isNew = message !== undefined && present === undefined;
      if (isNew) addedBytes += NEW_NAME_BYTES + name.length;
      const isRefused = isNew && this.#budgets.whyNoRoom('mqtt_retained', addedBytes) !== undefined;
      const fits = !isRefused && growth <= Math.max(0, room) && size <= MESSAGE_BYTES_MAX;
      if (fits) room -= growth;
      else dropped.push(name);
      // If the new retained message is over the limits, delete the old one anyway: it is outdated.
      return this.#messages.write(name, fits ? message : undefined);
    });
    if (records.length === 0) this.#positions.set(partition, offset);
    else records.push(...this.#stored.write(partition, { offset }));
    // Wake the queries for retained messages that waited for the scan to reach this offset. The new
    // messages are not stored yet, so answer with an empty page, which makes the caller ask again.
    const woken = this.#finds.answer(({ before, after }) =>
      this.#hasReached(before, { [partition]: offset }) ? { messages: [], after } : undefined,
    );
    return {
      ...EMPTY_COORDINATOR_DECISION,
      records,
      replies: [...coordinatorReply(to, dropped), ...woken],
    };
  }

  #hasReached(wanted: MqttPartitionOffsets, moved: MqttPartitionOffsets = {}): boolean {
    return Object.entries(wanted).every(
      ([partition, offset]) => (moved[partition] ?? this.#positions.get(partition) ?? 0) >= offset,
    );
  }

  #find(query: RetainedMessageCalls['find'][0]): RetainedMessageCalls['find'][1] {
    const room = { bytes: PAGE_BYTES, names: PAGE_NAMES };
    const first = this.#page(query, room);
    const more: RetainedMessagesPage[] = [];
    for (const filter of query.more ?? []) {
      if (room.bytes <= 0 || room.names <= 0) break;
      more.push(this.#page({ filter, before: query.before, after: '' }, room));
    }
    return { ...first, more };
  }

  #page(
    { filter, before, after }: PendingRetainedMessagesQuery,
    room: { bytes: number; names: number },
  ): RetainedMessagesPage {
    const prefix = filter.replace(/\/?[+#].*/s, '');
    const names = prefix === filter ? [filter] : (this.#names ?? []);
    const first = lowerBound(names, prefix > after ? prefix : `${after}\0`);
    const messages: RetainedMessage[] = [];
    for (let at = first; ; at++) {
      const name = names[at];
      if (name?.startsWith(prefix) !== true) return { messages };
      const message = this.#messages.rows.get(name);
      if (
        message &&
        message.offset < (before[message.partition] ?? 0) &&
        mqttFilterCovers(filter, name)
      ) {
        messages.push(message);
        room.bytes -= message.bytes.length;
      }
      if (room.bytes <= 0 || --room.names <= 0) return { messages, after: name };
    }
  }

  #updateIndexes(name: string, message: RetainedMessage | undefined): void {
    if (message?.expiresMs === undefined) this.#expiries.delete(name);
    else this.#expiries.set(name, message.expiresMs);
    if (this.#names === undefined) return;
    const at = lowerBound(this.#names, name);
    const isListed = this.#names[at] === name;
    if (message === undefined && isListed) this.#names.splice(at, 1);
    if (message !== undefined && !isListed) this.#names.splice(at, 0, name);
  }
}

/** The index of the first name that is not less than `name`. */
function lowerBound(sorted: readonly string[], name: string): number {
  let low = 0;
  for (let high = sorted.length; low < high;) {
    const middle = (low + high) >>> 1;
    if ((sorted[middle] ?? '') < name) low = middle + 1;
    else high = middle;
  }
  return low;
}
