/**
 * Maintains a mirror's failover point, or "moment": the source's end offsets and group state at one
 * time. It runs with the mirror's coordinator:
 *
 *     read from the source ──> pending ──(the copy has all its records)──> in the metadata
 *
 * A failover truncates the logs to a moment, so compaction and deletion here stop at the last stored
 * one. For a topic without one, they stop at the source's current offsets, and only later moments count.
 *
 * Every selected topic must be copied up to a moment, even a stopped or new one, or a failover could
 * keep half a transaction. Topics that are no longer selected are not waited for.
 */
import { messageOf } from '@relevo/base/errors';
import { Semaphore } from '@relevo/base/semaphore';
import { hasTimelines } from '@relevo/controller/features';
import type { MomentCommit } from '@relevo/controller/mirror-changes';
import { NO_MOMENT } from '@relevo/controller/mirror-moments';
import { awaitsRewind, followsSource, topicsOfMirror } from '@relevo/controller/parts/mirrors';
import type {
  MirroredTopic,
  MirrorEntry,
  MirrorMoment,
  TopicMoment,
} from '@relevo/controller/parts/mirrors';
import { abridged } from '../copy-support.ts';
import type { Link } from '../link.ts';
import type { MetadataChanges } from '../metadata-changes.ts';
import { selectedTopics } from '../source-topics.ts';
import type { CarriedState, StateChanges } from '../state/source-state.ts';
import type { ClusterProgress } from '../status.ts';
import { MomentReader } from './moment-reader.ts';
import type { Moment, MomentReaderDeps, TopicAtMoment } from './moment-reader.ts';
import { StateWriter } from './stored-state.ts';
import type { StoredStateDeps } from './stored-state.ts';

const READ_EVERY_MS = 2_000;
const RETRY_MS = 500;
const CHECK_EVERY_MS = 250;
/** Limit for the failover points that wait for their records to be copied. Above it, every second is dropped. */
const PENDING_MAX = 32;
const LATE_AFTER_MS = 30_000;
/** A failover point is dropped if no newer one is reached for this long, since it blocks log cleanup. */
const HOLD_MAX_MS = 3600_000;

export interface MomentKeeperDeps extends MomentReaderDeps, StoredStateDeps {
  readonly changes: MetadataChanges;
  readonly progress: () => Promise<ClusterProgress>;
}

interface Pending extends Moment {
  /** The names of the topics requested from the source. Any that is missing in `topics` was deleted there. */
  readonly asked: ReadonlySet<string>;
  /** The changes to groups, queues and MQTT sessions since the previous pending failover point. */
  readonly changes: StateChanges;
  /** False if this failover point was read before compaction and deletion were held back for all its topics. */
  readonly isUsable: boolean;
}

export class MomentKeeper {
  readonly #link: Link;
  readonly #deps: MomentKeeperDeps;
  readonly #reader: MomentReader;
  readonly #writer: StateWriter;
  readonly #reads = new Semaphore(1);
  /** When `#read` and `#check` run next; Infinity while running. A hanging `#read` does not delay `#check`. */
  readonly #dueMs = { read: 0, check: 0 };
  #pending: Pending[] = [];
  #names: readonly string[] | undefined;
  #readMs = 0;
  #reachedMs: number;
  /** Since when the mirror has been trying to catch up with a new failover point; Infinity if it is not. */
  #waitingMs = Infinity;
  #obstacle = '';

  constructor(link: Link, deps: MomentKeeperDeps) {
    this.#link = link;
    this.#deps = deps;
    this.#reader = new MomentReader(link, deps);
    this.#writer = new StateWriter(link.name, deps);
    this.#reachedMs = deps.clock.monotonicMs();
  }

  /** Reports a stale failover point: as a problem if a failover would truncate to it, else as a warning. */
  get findings(): { readonly problems: readonly string[]; readonly warnings: readonly string[] } {
    const { clock, image } = this.#deps;
    const { warnings } = this.#reader;
    if (clock.monotonicMs() <= this.#reachedMs + LATE_AFTER_MS || this.#obstacle === '')
      return { problems: [], warnings };
    const late = `there is no recent moment to fail over to: ${this.#obstacle}`;
    const { timeMs } = image().mirrorMoments.get(this.#link.name) ?? NO_MOMENT;
    return timeMs >= 0 && this.#copied().some(({ moment }) => moment)
      ? { problems: [late], warnings }
      : { problems: [], warnings: [...warnings, late] };
  }

  /** The topics and partitions that the source had at the last look, as a text to compare. */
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
    const { image, clock } = this.#deps;
    if (!hasTimelines(image()) || mirror.isPaused || this.#entries().some(awaitsRewind)) {
      this.#reachedMs = clock.monotonicMs();
      return;
    }
    const start = async (loop: 'read' | 'check', work: () => Promise<number>): Promise<void> => {
      const nowMs = clock.monotonicMs();
      if (nowMs < this.#dueMs[loop]) return;
      this.#dueMs[loop] = Infinity;
      const pauseMs = await work().catch((error: unknown) => {
        this.#obstacle = messageOf(error);
        return RETRY_MS;
      });
      this.#dueMs[loop] = nowMs + pauseMs;
    };
    void start('read', () => this.#reads.run(() => this.#read(mirror)));
    if (this.#pending.length > 0)
      void start('check', () => this.#check(mirror).then(() => CHECK_EVERY_MS));
  }

  /** Reads the present state of the groups, queues and sessions in these topics, for a promotion. */
  finalState(topics: readonly MirroredTopic[]): Promise<CarriedState> {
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
    const entries = this.#copied();
    this.#names = undefined;
    const moment = await this.#reader.read([...asked], false);
    // Discard the offsets if a topic has appeared meanwhile: a transaction may span that topic too.
    this.#names = await this.#listNames(mirror);
    const appeared = this.#names.find((name) => !asked.has(name));
    if (appeared !== undefined) {
      this.#obstacle = `topics keep appearing at the source, such as "${appeared}"`;
      return 0;
    }
    const isUsable = !moment.isExact || entries.every((one) => one.moment || !partOf(moment, one));
    this.#pending.push({ ...moment, asked, isUsable, changes: this.#reader.takeChanges() });
    this.#readMs = this.#deps.clock.monotonicMs();
    this.#waitingMs = Math.min(this.#waitingMs, this.#readMs);
    return moment.isExact ? READ_EVERY_MS : Math.max(READ_EVERY_MS, this.#link.options.refreshMs);
  }

  /**
   * Lists the topics that a failover point must cover: those being mirrored, and those still to be
   * created here. Topics that were deselected later are included, so that their groups repeat no
   * work, unless a partition has no leader at the source, which would fail the whole read.
   */
  async #listNames({ name: mirror, isClosed }: MirrorEntry): Promise<string[]> {
    const metadata = await this.#link.source.metadata();
    const selected = isClosed ? [] : selectedTopics(this.#link, metadata);
    const isWanted = ({ name }: MirroredTopic): boolean =>
      this.#link.selectsTopic(name) ||
      metadata.topics.get(name)?.partitions.every(({ leader }) => leader >= 0) === true;
    const image = this.#deps.image();
    const known = new Set(topicsOfMirror(image, mirror).map(({ name }) => name));
    const added = selected.filter(({ name }) => !known.has(name) && !image.topicsByName.has(name));
    return [...this.#entries().filter(followsSource).filter(isWanted), ...added].map(
      ({ name }) => name,
    );
  }

  /** Stores in the metadata the newest failover point whose records have all been copied. */
  async #check(mirror: MirrorEntry): Promise<void> {
    const { selectsTopic } = this.#link;
    const { clock } = this.#deps;
    if (this.#pending.length > PENDING_MAX) this.#pending = thinned(this.#pending);
    if (await this.#holdTopics(mirror)) return;
    const progress = await this.#deps.progress();
    const entries = new Map(this.#entries().map((one) => [one.name, one]));
    const rejoined = this.#copied().filter(({ cut }) => cut);
    const isReached = (moment: Pending): boolean => {
      // Skip a failover point read before one of the topics became a mirror: it lacks their groups.
      if (rejoined.some(({ name }) => !moment.asked.has(name))) return false;
      const behind = [...moment.topics.values()].filter((topic) => {
        if (!selectsTopic(topic.name)) return false;
        const entry = entries.get(topic.name);
        if (entry === undefined) return this.#names?.includes(topic.name) !== false;
        return (
          followsSource(entry) &&
          partOf(moment, entry) &&
          !hasReached(entry, topic, moment, progress)
        );
      });
      if (behind.length > 0) this.#obstacle = heldBy(behind);
      return behind.length === 0;
    };
    const passed = this.#pending.splice(
      0,
      this.#pending.findLastIndex((one) => one.isUsable && isReached(one)) + 1,
    );
    const moment = passed.at(-1);
    if (moment === undefined) return;
    const { timeMs, committed, isExact, asked } = moment;
    const state = await this.#writer.write(joined(passed));
    const topics = [...entries.values()]
      .filter(({ name }) => asked.has(name) || !isExact || !selectsTopic(name))
      .map((one) => ({
        topicId: one.topicId,
        moment: selectsTopic(one.name) ? offsetsOf(moment, one, true) : undefined,
      }));
    await this.#commit(mirror, { ...state, timeMs, committed, hasAllTopics: isExact }, topics);
    [this.#reachedMs, this.#waitingMs] = [clock.monotonicMs(), Infinity];
  }

  /**
   * Limits compaction and deletion to the source's latest known offsets, so that later failover
   * points stay usable. Applies to topics with no such limit, or a very old one. Returns true if
   * there were any.
   */
  async #holdTopics(mirror: MirrorEntry): Promise<boolean> {
    const nowMs = this.#deps.clock.monotonicMs();
    const latest = this.#pending.at(-1);
    if (latest === undefined) return false;
    // Measure up to the last successful read, not to now. While the source is down, the logs here
    // do not grow, so the last failover point can be kept indefinitely.
    const isOverdue = this.#readMs > this.#waitingMs + HOLD_MAX_MS;
    const topics = this.#copied()
      .filter((one) => isOverdue || one.moment === undefined)
      .map((one) => ({ topicId: one.topicId, moment: offsetsOf(latest, one, false) }))
      .filter(({ moment }) => isOverdue || moment !== undefined);
    if (topics.length === 0) return false;
    this.#pending = this.#pending.map((one) => ({ ...one, isUsable: !one.isExact }));
    await this.#commit(mirror, { hasAllTopics: false }, topics);
    this.#waitingMs = nowMs;
    if (this.#dueMs.read < Infinity) this.#dueMs.read = 0;
    return true;
  }

  #commit(
    { name, changeId }: MirrorEntry,
    change: Partial<MirrorMoment>,
    topics: MomentCommit['topics'],
  ): Promise<void> {
    const before = this.#deps.image().mirrorMoments.get(name) ?? NO_MOMENT;
    const value = { moment: { ...before, ...change, version: before.version + 1 }, topics };
    return this.#deps.changes.alter({
      name,
      basis: changeId,
      id: changeId,
      change: { case: 'moment', value },
    });
  }

  #copied(): MirroredTopic[] {
    return this.#entries().filter((one) => followsSource(one) && this.#link.selectsTopic(one.name));
  }

  #entries(): MirroredTopic[] {
    const image = this.#deps.image();
    return topicsOfMirror(image, this.#link.name).filter(({ topicId }) =>
      image.topicsById.has(topicId),
    );
  }
}

const heldBy = (topics: readonly TopicAtMoment[]): string =>
  `the copy of ${abridged(topics.map(({ name }) => `"${name}"`)).join(', ')} is missing, stopped or behind; ` +
  'let it catch up, or leave it out with "relevo mirror alter --exclude"';

function partOf(
  { topics }: Moment,
  { name, sourceTopicId }: MirroredTopic,
): TopicAtMoment | undefined {
  const topic = topics.get(name);
  return topic?.id === sourceTopicId ? topic : undefined;
}

function offsetsOf(
  moment: Moment,
  entry: MirroredTopic,
  isReached: boolean,
): TopicMoment | undefined {
  const topic = moment.isExact ? partOf(moment, entry) : undefined;
  return topic && { starts: topic.starts, stables: topic.stables, ends: topic.ends, isReached };
}

/** Whether the local logs have all records up to a failover point, and can still be truncated back to it. */
function hasReached(
  { topicId, moment: held }: MirroredTopic,
  { starts, ends }: TopicAtMoment,
  { isExact }: Moment,
  { partitionAt }: ClusterProgress,
): boolean {
  return ends.every((end, partition) => {
    const heldEnd = held ? (held.ends[partition] ?? 0) : Infinity;
    if (end === 0 && !(isExact && heldEnd > 0)) return true;
    const copy = partitionAt(topicId, partition);
    // The transaction markers must be copied too: in a failover, the source cannot be asked for
    // them.
    if (!isExact) return copy !== undefined && copy.stableOffset >= end;
    if (held?.isReached === true && heldEnd === end) return true;
    if (copy?.isChecked !== true || end < heldEnd || end > copy.endOffset) return false;
    return end >= copy.compactedTo && (starts[partition] ?? 0) >= copy.skippedTo;
  });
}

const joined = (moments: readonly Pending[]): StateChanges =>
  new Map(moments.flatMap(({ changes }) => [...changes]));

/** Merges every second failover point into the next. Keeps the oldest, which the mirror will reach first. */
const thinned = (pending: readonly Pending[]): Pending[] =>
  pending.flatMap((one, at) => {
    if (at % 2 === 0)
      return { ...one, changes: joined(pending.slice(Math.max(at - 1, 0), at + 1)) };
    return at === pending.length - 1 ? one : [];
  });
