/** Runs a group shard as the broker does, on a log in memory and a clock that tests move. */
import type { ErrorCode } from '@relevo/base/errors';
import type {
  GroupCoordinatorCallTypes,
  GroupDescription,
  HeartbeatNowNotice,
} from '#compiled/groups/group-calls';
import type { GroupCoordinatorSettings } from '#compiled/groups/group-settings';
import type { GroupCallKind, GroupRequest } from '#compiled/groups/group-coordinator-shard';
import { GroupCoordinatorShard } from '#compiled/groups/group-coordinator-shard';
import type { CatalogTopic, TopicCatalog } from '#compiled/groups/topic-catalog';
import type {
  CallId,
  CoordinatorRecord,
  CoordinatorDecision,
  CoordinatorTime,
  CoordinatorReply,
} from '#compiled/shard';

export const SETTINGS: GroupCoordinatorSettings = {
  consumerSessionTimeoutMs: 45_000,
  consumerHeartbeatIntervalMs: 1000,
  consumerDisconnectGraceMs: 3000,
  consumerMaxSize: 1000,
  classicMinSessionTimeoutMs: 6000,
  classicMaxSessionTimeoutMs: 1_800_000,
  classicInitialRebalanceDelayMs: 3000,
  classicMaxSize: 1000,
  shareMaxSize: 1000,
  offsetMetadataMaxBytes: 4096,
  offsetsRetentionMs: 7 * 24 * 3_600_000,
  offsetsRetentionCheckIntervalMs: 600_000,
};

/** Wall-clock time at the start of a test. */
export const START_MS = 1_800_000_000_000;
/** Ticks at one moment: more would mean that the shard is never done. */
const TICKS_MAX = 10_000;

export class Topics implements TopicCatalog {
  readonly #topics = new Map<string, CatalogTopic>();
  #created = 0;

  set(name: string, partitionCount: number, racks: readonly (readonly string[])[] = []): void {
    const known = this.#topics.get(name)?.topicId;
    const topicId = known ?? String(++this.#created).padStart(21, 'T') + 'A';
    this.#topics.set(name, {
      topicId,
      name,
      partitionCount,
      racks: (partition) => racks[partition] ?? [],
    });
  }

  delete(name: string): void {
    this.#topics.delete(name);
  }

  find(name: string): CatalogTopic | undefined {
    return this.#topics.get(name);
  }

  findByStorageName(name: string): CatalogTopic | undefined {
    return this.find(name);
  }

  isHidden(): boolean {
    return false;
  }

  byId(topicId: string): CatalogTopic | undefined {
    return [...this.#topics.values()].find((topic) => topic.topicId === topicId);
  }

  names(): Iterable<string> {
    return this.#topics.keys();
  }
}

export class Refused extends Error {
  readonly code: ErrorCode;

  constructor(code: ErrorCode, message: string) {
    super(message);
    this.code = code;
  }
}

/** A call that may wait. */
export interface Asked {
  readonly outcome: CoordinatorReply<unknown>['outcome'] | undefined;
  readonly atMs: number | undefined;
}

export class Coordinator {
  readonly topics: Topics = new Topics();
  readonly settings: GroupCoordinatorSettings;
  /** All records that were ever written. */
  readonly log: CoordinatorRecord[] = [];
  /** Members that were told to send a heartbeat, since the last look. */
  notices: HeartbeatNowNotice[] = [];
  /** The number of markers written. `failOver` does not know transactions. */
  markers = 0;
  nowMs = 0;
  shareTimes = { sessionTimeoutMs: 45_000, heartbeatIntervalMs: 1000 };
  mayDescribe = (_user: string, _topic: string): boolean => true;
  shard: GroupCoordinatorShard;
  readonly #newMemberId: () => string;
  readonly #waiting = new Map<CallId, Asked>();
  readonly #unanswered = new Set<CallId>();
  #calls = 0;

  constructor(settings: Partial<GroupCoordinatorSettings> = {}, newMemberId?: () => string) {
    this.settings = { ...SETTINGS, ...settings };
    let members = 0;
    this.#newMemberId = newMemberId ?? (() => `member ${++members}`);
    this.shard = this.#newShard();
    this.#apply(this.shard.loaded(this.now));
  }

  get now(): CoordinatorTime {
    return { monotonicMs: this.nowMs, wallMs: START_MS + this.nowMs };
  }

  #newShard(): GroupCoordinatorShard {
    return new GroupCoordinatorShard(this.settings, {
      topics: this.topics,
      newMemberId: this.#newMemberId,
      shareTimes: () => this.shareTimes,
      mayDescribe: ({ user }, topic) => this.mayDescribe(user, topic),
    });
  }

  /** Calls that wait. */
  get unanswered(): number {
    return this.#unanswered.size;
  }

  /** Starts a call that may be answered later. */
  ask<Kind extends GroupCallKind>(kind: Kind, request: GroupCoordinatorCallTypes[Kind][0]): Asked {
    const id = ++this.#calls as CallId;
    const asked: Asked = { outcome: undefined, atMs: undefined };
    this.#waiting.set(id, asked);
    this.#unanswered.add(id);
    this.#apply(this.shard.handle({ kind, request } as GroupRequest, id, this.now));
    return asked;
  }

  /** Throws a `Refused` if the shard refuses. */
  call<Kind extends GroupCallKind>(
    kind: Kind,
    request: GroupCoordinatorCallTypes[Kind][0],
  ): GroupCoordinatorCallTypes[Kind][1] {
    const id = ++this.#calls as CallId;
    const decision = this.shard.handle({ kind, request } as GroupRequest, id, this.now);
    this.#apply(decision);
    const reply = decision.replies.find(({ to }) => to === id);
    if (reply === undefined) throw new Error(`${kind} got no reply`);
    if ('refusal' in reply.outcome) {
      throw new Refused(reply.outcome.refusal.code, reply.outcome.refusal.message);
    }
    return reply.outcome.response as GroupCoordinatorCallTypes[Kind][1];
  }

  /** The code and message of the refusal. */
  refusal<Kind extends GroupCallKind>(
    kind: Kind,
    request: GroupCoordinatorCallTypes[Kind][0],
  ): string {
    const written = this.log.length;
    try {
      this.call(kind, request);
    } catch (error) {
      if (!(error instanceof Refused)) throw error;
      if (this.log.length > written) throw new Error('a refused call has changed something');
      return `${error.code}: ${error.message}`;
    }
    return 'accepted';
  }

  describe(group: string): GroupDescription {
    return this.call('describeGroup', { group });
  }

  changeTopics(change: (topics: Topics) => void, ...names: string[]): void {
    change(this.topics);
    this.#apply(this.shard.topicsChanged(new Set(names), this.now));
    this.advance(0);
  }

  /** Lets time pass, with a tick at each deadline. */
  advance(ms: number): void {
    const endMs = this.nowMs + ms;
    for (let ticks = 0; ticks < TICKS_MAX; ticks++) {
      const next = this.shard.nextDeadlineMs() ?? Infinity;
      if (next > endMs) {
        this.nowMs = endMs;
        return;
      }
      this.nowMs = Math.max(this.nowMs, next);
      this.#apply(this.shard.tick(this.now));
    }
    throw new Error('the shard is never done');
  }

  tick(): void {
    this.#apply(this.shard.tick(this.now));
  }

  /** Another broker takes over, and reads the log after compaction. */
  failOver(): void {
    const refusal = { code: 'NOT_COORDINATOR', message: 'the coordinator has moved' } as const;
    for (const id of this.#unanswered) {
      Object.assign(this.#waiting.get(id) ?? {}, { outcome: { refusal }, atMs: this.nowMs });
    }
    this.#unanswered.clear();
    this.shard = this.#newShard();
    replayAll(this.shard, compacted(this.log));
    this.#apply(this.shard.loaded(this.now));
    this.advance(0);
  }

  #apply(decision: CoordinatorDecision<unknown, HeartbeatNowNotice>): void {
    const at = { timestampMs: this.now.wallMs, producerId: -1, producerEpoch: -1 };
    for (const record of decision.records) {
      this.shard.replay(record, { ...at, ...decision.producer, offset: this.log.length });
      this.log.push(record);
    }
    if (decision.marker !== undefined) {
      this.shard.replayMarker(decision.marker);
      this.markers += 1;
    }
    this.notices.push(...decision.notices);
    for (const { to, outcome } of decision.replies) {
      const asked = this.#waiting.get(to);
      if (asked?.outcome !== undefined) throw new Error(`call ${to} was answered twice`);
      if (asked !== undefined) this.#unanswered.delete(to);
      if (asked !== undefined) Object.assign(asked, { outcome, atMs: this.nowMs });
    }
  }
}

export function replayAll(
  shard: GroupCoordinatorShard,
  records: readonly CoordinatorRecord[],
): void {
  records.forEach((record, offset) => {
    shard.replay(record, { offset, timestampMs: 0, producerId: -1, producerEpoch: -1 });
  });
}

/** The last record of each key, without tombstones. */
export function compacted(records: readonly CoordinatorRecord[]): CoordinatorRecord[] {
  const last = new Map<string, CoordinatorRecord>();
  for (const record of records) {
    const key = record.key.join();
    last.delete(key);
    last.set(key, record);
  }
  return [...last.values()].filter(({ value }) => value !== null);
}
