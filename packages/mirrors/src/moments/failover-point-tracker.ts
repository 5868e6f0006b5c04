/**
 * Maintains a mirror's failover point, or "moment": the source's end offsets and group state at one
 * time. The mirror's coordinator reads moments from the source regularly, and stores each in the
 * metadata once the local logs have all records up to its offsets.
 *
 * A failover truncates the logs to the last stored moment, so local compaction and deletion must
 * not pass its offsets. A topic that has no moment yet uses the source's current offsets as that
 * limit.
 *
 * Every selected topic must be copied up to a moment, even a stopped one, or a failover could keep
 * half a transaction. Only these are outside the moment: topics that are no longer selected, those
 * in their first copy (`first-copies.ts`), and those that the source has lost (`lost-history.ts`).
 */
import { shellOption } from '@relevo/base/shell-words';
import { errorMessageOf } from '@relevo/base/errors';
import { Semaphore } from '@relevo/base/semaphore';
import type { FailoverPointCommit } from '@relevo/controller/mirrors/mirror-changes';
import { NO_FAILOVER_POINT } from '@relevo/controller/mirrors/mirror-moments';
import {
  awaitsMirrorTruncation,
  isTopicStillMirrored,
  topicsOfMirror,
} from '@relevo/controller/parts/mirrors';
import type {
  MirroredTopic,
  MirrorEntry,
  MirrorFailoverPoint,
  TopicFailoverPoint,
} from '@relevo/controller/parts/mirrors';
import { abridgedList } from '../copy-support.ts';
import { sourceLossReason } from '../mirror-link.ts';
import type { MirrorLink } from '../mirror-link.ts';
import type { MirrorMetadataWriter } from '../mirror-metadata-writer.ts';
import type { SchemaSyncScheduler } from '../schema-sync-scheduler.ts';
import { topicsSelectedByMirror } from '../source-topics.ts';
import { sourceTopicKey } from '../state/inexact-state.ts';
import type { MirroredState, MirroredStateChanges } from '../state/source-state.ts';
import type { MirrorClusterProgress } from '../status.ts';
import { FailoverPointReader } from './failover-point-reader.ts';
import type {
  FailoverPoint,
  FailoverPointReaderDeps,
  TopicAtFailoverPoint,
} from './failover-point-reader.ts';
import { firstCopiesNotAwaited, hasPassedHold } from './first-copies.ts';
import { hasLostHistory } from './lost-history.ts';
import { MirroredStateWriter } from './stored-state.ts';
import type { MirroredStateStorageDeps } from './stored-state.ts';

const READ_EVERY_MS = 2_000;
const RETRY_MS = 500;
const CHECK_EVERY_MS = 250;
/** The most snapshots of the source's offsets to keep while the copy catches up. Above this, half are dropped. */
const PENDING_MAX = 32;
const LATE_AFTER_MS = 30_000;
/**
 * A failover point blocks compaction and deletion of later records, so that the logs can be
 * truncated back to it. It is given up if the mirror reaches no newer point for this long.
 */
const HOLD_MAX_MS = 3600_000;
/** The offsets at which a topic outside the moment is held move on this often, since no failover returns to them. */
const OUTSIDE_HOLD_MS = 10_000;

export interface FailoverPointTrackerDeps
  extends FailoverPointReaderDeps, MirroredStateStorageDeps {
  readonly changes: MirrorMetadataWriter;
  readonly schemas: SchemaSyncScheduler;
  readonly progress: () => Promise<MirrorClusterProgress>;
}

interface Pending extends FailoverPoint {
  /** The names of the topics requested from the source. Any that is missing in `topics` was deleted there. */
  readonly asked: ReadonlySet<string>;
  /** The changes to groups, queues and MQTT sessions since the previous pending failover point. */
  readonly changes: MirroredStateChanges;
  /** False if a failover cannot use these offsets, because compaction or deletion here may have passed them. */
  readonly isUsable: boolean;
  readonly readMs: number;
}

export class FailoverPointTracker {
  readonly #link: MirrorLink;
  readonly #deps: FailoverPointTrackerDeps;
  readonly #reader: FailoverPointReader;
  readonly #writer: MirroredStateWriter;
  readonly #reads = new Semaphore(1);
  /** When `#read` and `#commitNewestReachedPoint` run next; Infinity while running. A hanging `#read` does not delay `#commitNewestReachedPoint`. */
  readonly #dueMs = { read: 0, check: 0 };
  #pending: Pending[] = [];
  #names: readonly string[] | undefined;
  #readMs = 0;
  #reachedMs: number;
  /** When the mirror began to wait for its logs to reach newer offsets of the source; Infinity if it is not waiting. */
  #waitingMs = Infinity;
  #outsideHeldMs = 0;
  #blocker = '';

  constructor(link: MirrorLink, deps: FailoverPointTrackerDeps) {
    this.#link = link;
    this.#deps = deps;
    this.#reader = new FailoverPointReader(link, deps);
    this.#writer = new MirroredStateWriter(link.name, deps);
    this.#reachedMs = deps.clock.monotonicMs();
  }

  /** Messages for the mirror's status, for example that a failover would have to roll back too far. */
  get findings(): { readonly problems: readonly string[]; readonly warnings: readonly string[] } {
    const { clock, image } = this.#deps;
    const { warnings } = this.#reader;
    if (clock.monotonicMs() <= this.#reachedMs + LATE_AFTER_MS || this.#blocker === '')
      return { problems: [], warnings };
    const late = `there is no recent moment to fail over to: ${this.#blocker}`;
    const { timeMs } = image().mirrorMoments.get(this.#link.name) ?? NO_FAILOVER_POINT;
    return timeMs >= 0 && this.#stillMirroredTopics().some(({ moment }) => moment)
      ? { problems: [late], warnings }
      : { problems: [], warnings: [...warnings, late] };
  }

  /** The source's topic ids and partition counts as last read, joined into a string to detect changes. */
  get layout(): string | undefined {
    const topics = this.#pending.at(-1)?.topics.values();
    return (
      topics &&
      [...topics]
        .map(({ id, ends }) => `${id}:${ends.length}`)
        .sort()
        .join()
    );
  }

  /** Starts the work that is due. Call it regularly. */
  run(mirror: MirrorEntry): void {
    const { clock } = this.#deps;
    if (mirror.isPaused || this.#entries().some(awaitsMirrorTruncation)) {
      this.#reachedMs = clock.monotonicMs();
      return;
    }
    const start = async (loop: 'read' | 'check', work: () => Promise<number>): Promise<void> => {
      const nowMs = clock.monotonicMs();
      if (nowMs < this.#dueMs[loop]) return;
      this.#dueMs[loop] = Infinity;
      const pauseMs = await work().catch((error: unknown) => {
        this.#blocker = errorMessageOf(error);
        return RETRY_MS;
      });
      this.#dueMs[loop] = nowMs + pauseMs;
    };
    void start('read', () => this.#reads.run(() => this.#read(mirror)));
    if (this.#pending.length > 0)
      void start('check', () => this.#commitNewestReachedPoint(mirror).then(() => CHECK_EVERY_MS));
  }

  /** Reads the source's share group, consumer group and MQTT state a last time before the mirroring ends. */
  finalState(topics: readonly MirroredTopic[]): Promise<MirroredState> {
    return this.#reads.run(async () => {
      await this.#reader.read(
        topics.map(({ name }) => name),
        true,
      );
      return new Map(this.#reader.state);
    });
  }

  /** Reads a new candidate failover point from the source. Returns the delay until the next read, in ms. */
  async #read(mirror: MirrorEntry): Promise<number> {
    const asked = new Set(this.#names ?? (await this.#listNames(mirror)));
    const entries = this.#stillMirroredTopics();
    this.#names = undefined;
    const moment = await this.#reader.read([...asked], false);
    if (moment.hasSchemas) await this.#deps.schemas.beforeMoment();
    // List the source's topics again, and start over if there is a new one. The offsets just read
    // do not cover that topic, so a failover to them could keep only part of a transaction.
    this.#names = await this.#listNames(mirror);
    const appeared = this.#names.find((name) => !asked.has(name));
    if (appeared !== undefined) {
      this.#blocker = `topics keep appearing at the source, such as "${appeared}"`;
      return 0;
    }
    const isUsable = !moment.isExact || entries.every((one) => one.moment || !partOf(moment, one));
    this.#readMs = this.#deps.clock.monotonicMs();
    this.#pending.push({
      ...moment,
      asked,
      isUsable,
      readMs: this.#readMs,
      changes: this.#reader.takeChanges(),
    });
    this.#waitingMs = Math.min(this.#waitingMs, this.#readMs);
    return moment.isExact ? READ_EVERY_MS : Math.max(READ_EVERY_MS, this.#link.options.refreshMs);
  }

  /**
   * Lists the topics whose offsets are requested from the source: the mirrored ones, and those that
   * will be mirrored. Topics that were later excluded from the mirror stay on the list, to keep
   * their group offsets current, unless a partition has no leader: that would fail the whole
   * request.
   */
  async #listNames({ name: mirror, isClosed }: MirrorEntry): Promise<string[]> {
    const metadata = await this.#link.source.metadata();
    const selected = isClosed ? [] : topicsSelectedByMirror(this.#link, metadata);
    const isWanted = ({ name }: MirroredTopic): boolean =>
      this.#link.selectsTopic(name) ||
      metadata.topics.get(name)?.partitions.every(({ leader }) => leader >= 0) === true;
    const image = this.#deps.image();
    const known = new Set(topicsOfMirror(image, mirror).map(({ name }) => name));
    const added = selected.filter(({ name }) => !known.has(name) && !image.topicsByName.has(name));
    return [...this.#entries().filter(isTopicStillMirrored).filter(isWanted), ...added].map(
      ({ name }) => name,
    );
  }

  /** Finds the newest snapshot of the source's offsets that the copy has reached, and stores it for a failover. */
  async #commitNewestReachedPoint(mirror: MirrorEntry): Promise<void> {
    const { selectsTopic } = this.#link;
    const { clock } = this.#deps;
    const { lagMs } = this.#deps.schemas;
    if (this.#pending.length > PENDING_MAX) this.#pending = thinned(this.#pending);
    if (await this.#holdTopics(mirror)) return;
    const progress = await this.#deps.progress();
    const entries = new Map(this.#entries().map((one) => [one.name, one]));
    const followed = this.#stillMirroredTopics();
    const rejoined = followed.filter(({ cut }) => cut);
    const image = this.#deps.image();
    const hadMoment = (image.mirrorMoments.get(mirror.name) ?? NO_FAILOVER_POINT).timeMs >= 0;
    const lags = (entry: MirroredTopic, moment: Pending): boolean => {
      const topic = partOf(moment, entry);
      if (topic === undefined) return false;
      return (
        sourceLossReason(image, entry) !== undefined || !hasReached(entry, topic, moment, progress)
      );
    };
    const isReached = (moment: Pending): boolean => {
      // Skip this snapshot of the source if a local topic became a mirror after it was taken,
      // because it has no group offsets for that topic.
      if (rejoined.some(({ name }) => !moment.asked.has(name))) return false;
      if (hasLostHistory(followed, (one) => isLostAt(moment, one))) return false;
      const ageMs = clock.monotonicMs() - moment.readMs - lagMs;
      const mayLeaveOut =
        moment.isExact && followed.some((one) => partOf(moment, one) && !lags(one, moment));
      const outside = new Set(
        mayLeaveOut ? firstCopiesNotAwaited(followed, { hadMoment, ageMs }, progress) : [],
      );
      const behind = [...moment.topics.values()].filter((topic) => {
        if (!selectsTopic(topic.name)) return false;
        const entry = entries.get(topic.name);
        if (entry === undefined) return this.#names?.includes(topic.name) !== false;
        return isTopicStillMirrored(entry) && !outside.has(entry) && lags(entry, moment);
      });
      if (behind.length > 0) this.#blocker = heldBy(this.#link, behind);
      return behind.length === 0;
    };
    const passed = this.#pending.splice(
      0,
      this.#pending.findLastIndex((one) => one.isUsable && isReached(one)) + 1,
    );
    const moment = passed.at(-1);
    if (moment === undefined) return;
    const { timeMs, committed, isExact, asked } = moment;
    const lost = [...entries.values()]
      .filter((one) => isTopicStillMirrored(one) && !partOf(moment, one))
      .map(({ name, sourceTopicId }) => sourceTopicKey(name, sourceTopicId));
    const state = await this.#writer.write(joined(passed), lost);
    const movesHolds = clock.monotonicMs() >= this.#outsideHeldMs + OUTSIDE_HOLD_MS + lagMs;
    if (movesHolds) this.#outsideHeldMs = clock.monotonicMs();
    const offsetsFor = (one: MirroredTopic): TopicFailoverPoint | undefined => {
      if (!isExact || !lags(one, moment)) return offsetsOf(moment, one, true);
      return movesHolds || hasPassedHold(one, progress)
        ? offsetsOf(moment, one, false)
        : one.moment;
    };
    const topics = [...entries.values()]
      .filter(({ name }) => asked.has(name) || !isExact || !selectsTopic(name))
      .map((one) => ({
        topicId: one.topicId,
        moment: selectsTopic(one.name) ? offsetsFor(one) : undefined,
      }));
    await this.#commit(mirror, { ...state, timeMs, committed, hasAllTopics: isExact }, topics);
    [this.#reachedMs, this.#waitingMs] = [clock.monotonicMs(), Infinity];
  }

  /**
   * Stops local compaction and deletion at the source's last known offsets, so that a failover can
   * still roll back to any later offsets. Sets this limit for topics that have none, and moves it
   * for all topics if the mirror has been behind for too long. Returns whether it changed any
   * limit.
   */
  async #holdTopics(mirror: MirrorEntry): Promise<boolean> {
    const nowMs = this.#deps.clock.monotonicMs();
    const latest = this.#pending.at(-1);
    if (latest === undefined) return false;
    // Measure the wait only up to the last answer from the source (`#readMs`). While the source is
    // down, the local logs do not grow, so delaying their compaction and deletion does no harm.
    const followed = this.#stillMirroredTopics();
    const isKept = hasLostHistory(followed, (one) => isLostAt(latest, one));
    const isOverdue = this.#readMs > this.#waitingMs + (isKept ? OUTSIDE_HOLD_MS : HOLD_MAX_MS);
    // A topic whose records the source has lost does not grow here, so it need not give its moment up.
    const grows = (one: MirroredTopic): boolean =>
      !isLostAt(latest, one) && sourceLossReason(this.#deps.image(), one) === undefined;
    const topics = followed
      .filter((one) => (isOverdue && grows(one)) || one.moment === undefined)
      .map((one) => ({ topicId: one.topicId, moment: offsetsOf(latest, one, false) }))
      .filter(
        ({ topicId, moment }) => moment ?? this.#deps.image().mirroredTopics.get(topicId)?.moment,
      );
    if (topics.length === 0) return false;
    this.#pending = this.#pending.map((one) => ({ ...one, isUsable: !one.isExact }));
    await this.#commit(mirror, { hasAllTopics: false }, topics);
    this.#waitingMs = nowMs;
    if (this.#dueMs.read < Infinity) this.#dueMs.read = 0;
    return true;
  }

  #commit(
    { name, changeId }: MirrorEntry,
    change: Partial<MirrorFailoverPoint>,
    topics: FailoverPointCommit['topics'],
  ): Promise<void> {
    const before = this.#deps.image().mirrorMoments.get(name) ?? NO_FAILOVER_POINT;
    const value = { moment: { ...before, ...change, version: before.version + 1 }, topics };
    return this.#deps.changes.alter({
      name,
      basis: changeId,
      id: changeId,
      change: { case: 'moment', value },
    });
  }

  #stillMirroredTopics(): MirroredTopic[] {
    return this.#entries().filter(
      (one) => isTopicStillMirrored(one) && this.#link.selectsTopic(one.name),
    );
  }

  #entries(): MirroredTopic[] {
    const image = this.#deps.image();
    return topicsOfMirror(image, this.#link.name).filter(({ topicId }) =>
      image.topicsById.has(topicId),
    );
  }
}

function heldBy(link: MirrorLink, topics: readonly TopicAtFailoverPoint[]): string {
  const names = topics.map(({ name }) => name);
  // The option replaces the stored list, so the advice repeats that.
  const excluded = [...link.options.excludedTopics, ...names].join();
  return (
    `the copy of ${abridgedList(names.map((name) => `"${name}"`)).join(', ')} is missing, stopped or behind; ` +
    `let it catch up, or leave it out with "relevo mirror alter ${link.name} ${shellOption('exclude', excluded)}"`
  );
}

function partOf(
  { topics }: FailoverPoint,
  { name, sourceTopicId }: MirroredTopic,
): TopicAtFailoverPoint | undefined {
  const topic = topics.get(name);
  return topic?.id === sourceTopicId ? topic : undefined;
}

const isLostAt = (moment: Pending, entry: MirroredTopic): boolean =>
  moment.asked.has(entry.name) && !partOf(moment, entry);

function offsetsOf(
  moment: FailoverPoint,
  entry: MirroredTopic,
  isReached: boolean,
): TopicFailoverPoint | undefined {
  const topic = moment.isExact ? partOf(moment, entry) : undefined;
  return topic && { starts: topic.starts, stables: topic.stables, ends: topic.ends, isReached };
}

/** Whether the local logs have all records up to a failover point, and can still be truncated back to it. */
function hasReached(
  { topicId, moment: held }: MirroredTopic,
  { starts, ends }: TopicAtFailoverPoint,
  { isExact }: FailoverPoint,
  { partitionAt }: MirrorClusterProgress,
): boolean {
  return ends.every((end, partition) => {
    const heldEnd = held ? (held.ends[partition] ?? 0) : Infinity;
    if (end === 0 && !(isExact && heldEnd > 0)) return true;
    const copy = partitionAt(topicId, partition);
    // Require the copy's last stable offset to reach `end`. Otherwise a failover, with the source
    // down, could not tell whether the transactions below `end` were committed.
    if (!isExact) return copy !== undefined && copy.stableOffset >= end;
    if (held?.isReached === true && heldEnd === end) return true;
    if (copy?.isChecked !== true || end < heldEnd || end > copy.endOffset) return false;
    return end >= copy.compactedTo && (starts[partition] ?? 0) >= copy.skippedTo;
  });
}

const joined = (moments: readonly Pending[]): MirroredStateChanges =>
  new Map(moments.flatMap(({ changes }) => [...changes]));

/** Halves a list of failover points. The state changes of each dropped point are merged into the next one. */
const thinned = (pending: readonly Pending[]): Pending[] =>
  pending.flatMap((one, at) => {
    if (at % 2 === 0)
      return { ...one, changes: joined(pending.slice(Math.max(at - 1, 0), at + 1)) };
    return at === pending.length - 1 ? one : [];
  });
