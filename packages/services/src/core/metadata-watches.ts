/**
 * Streams cluster metadata to clients: first a snapshot, then each change that the client may see.
 * Changes are not queued for a slow client. It gets a new snapshot once its send buffer has
 * drained.
 *
 * A broker without a controller cannot tell whether another broker knows more. It still answers,
 * because clients must be able to connect while the whole cluster has no controller. But it ends each
 * watch after a while, so that the client tries the others.
 */
import { ApiError } from '@relevo/base/errors';
import type { TimerHandle, Timers } from '@relevo/base/ports';
import { hasNeverHadLeader } from '@relevo/controller/image';
import type { MetadataDelta } from '@relevo/controller/replay';
import type { Caller } from './caller.ts';
import { distinctRequestEntries } from './request-limits.ts';
import type {
  DescribedMetadata,
  LiveTopicMetadata,
  TopicMetadataService,
} from './topic-metadata-service.ts';

/**
 * The interval of the empty updates that idle watchers get. A longer silence tells a client that
 * the broker hangs.
 */
const HEARTBEAT_MS = 250;
/** How long a broker without a controller keeps a watch. */
const DOUBT_MS = 2_000;
/** The same while its followers confirm it. The cluster has then not moved on, so probably no broker knows more. */
const CONFIRMED_DOUBT_MS = 30_000;
/** The most watches that one heartbeat ends. If this broker is the last one, all those clients come back. */
const REDIRECTS_PER_HEARTBEAT = 25;

/**
 * One update for a watcher. `brokers` is empty if no broker has changed, and `topics` has the
 * topics that are new.
 */
export interface MetadataWatchUpdate extends DescribedMetadata {
  /** Whether this update is a snapshot, which replaces all that the watcher knows. */
  readonly full: boolean;
  /** For each topic, the indexes of its partitions whose metadata has changed. */
  readonly changed: ReadonlyMap<LiveTopicMetadata, readonly number[]>;
  readonly deletedTopicIds: readonly string[];
}

export interface MetadataWatchSubscriber {
  /** Sends an update to the client. Returns false if the send buffer is full. */
  send(change: MetadataWatchUpdate): boolean;
  /** Ends the watch. No error is given if the reason is that the node stops. */
  end(error?: ApiError): void;
}

interface Watch {
  readonly caller: Caller;
  /** The names of the watched topics. An empty set means all topics. */
  readonly names: ReadonlySet<string>;
  readonly watcher: MetadataWatchSubscriber;
  isBehind: boolean;
  sentSinceHeartbeat: boolean;
  /** For how long this watch has named no controller. */
  doubtMs: number;
}

export interface MetadataWatchesDeps {
  readonly timers: Timers;
  readonly topics: TopicMetadataService;
  /** Whether the followers of all partitions that this broker leads have recently confirmed it. */
  readonly isConfirmed?: () => boolean;
}

const RESEND_MS = 100;

const WATCH_ANOTHER =
  'this broker is fenced, or is not connected to the controllers: watch another broker';

const NO_CHANGE = { full: false, brokers: [], topics: [], changed: new Map(), deletedTopicIds: [] };

/**
 * Returns the indexes of the topic's partitions that have ever had a leader. Only these are sent to
 * clients, which infer the others from the topic's partition count.
 */
export const partitionsEverLed = (
  { partitions }: LiveTopicMetadata,
  numbers: readonly number[] = [...partitions.keys()],
): readonly number[] =>
  numbers.filter(
    (number) => partitions[number] !== undefined && !hasNeverHadLeader(partitions[number]),
  );

export class MetadataWatches {
  readonly #deps: MetadataWatchesDeps;
  readonly #watches = new Set<Watch>();
  #heartbeat: TimerHandle | undefined;
  #resend: TimerHandle | undefined;
  #closed = false;

  constructor(deps: MetadataWatchesDeps) {
    this.#deps = deps;
  }

  /**
   * Starts a watch of the named topics, or of all topics if `names` is empty. Throws
   * LEADER_NOT_AVAILABLE while the node starts.
   */
  watch(
    caller: Caller,
    names: readonly string[],
    watcher: MetadataWatchSubscriber,
  ): { readonly onDrain: () => void; readonly onEnd: () => void } {
    const state = { isBehind: false, sentSinceHeartbeat: true, doubtMs: 0 };
    const watch: Watch = {
      caller,
      names: new Set(distinctRequestEntries('topics', names)),
      watcher,
      ...state,
    };
    this.#sendAll(watch);
    this.#watches.add(watch);
    if (this.#heartbeat === undefined && !this.#closed) this.#sendHeartbeats();
    return {
      onDrain: () => {
        if (watch.isBehind) this.#sendAll(watch);
      },
      onEnd: () => this.#watches.delete(watch),
    };
  }

  /** Sends a metadata change to the watchers. Must be called for every change, once this node has applied it. */
  imageChanged({ createdTopics, removedTopics, partitions, ...delta }: MetadataDelta): void {
    if (this.#watches.size === 0) return;
    const { topics } = this.#deps;
    const createdIds = new Set(createdTopics.map(({ id }) => id));
    const changed = new Map<LiveTopicMetadata, number[]>();
    for (const { topic, partition } of partitions) {
      if (createdIds.has(topic.id) || topic.deletion !== undefined) continue;
      changed.getOrInsert(topic, []).push(partition);
    }
    // A client must learn that a topic has become compacted, although no partition has changed.
    for (const topic of delta.reconfiguredTopics)
      if (topic.deletion === undefined && !changed.has(topic)) changed.set(topic, []);
    const haveBrokersChanged = delta.brokers.length + delta.removedBrokers.length > 0;
    for (const watch of this.#watches) {
      const { caller, names } = watch;
      const isWatched = ({ name }: LiveTopicMetadata): boolean =>
        (names.size === 0 || names.has(name)) && topics.isVisible(caller, name);
      const change = {
        brokers: haveBrokersChanged ? topics.brokers(caller) : [],
        topics: createdTopics.filter(isWatched),
        changed: new Map([...changed].filter(([topic]) => isWatched(topic))),
        deletedTopicIds: removedTopics.filter(isWatched).map(({ id }) => id),
      };
      // A restored topic can be both deleted and created in one change, with the same id. Clients
      // apply an update's deletions last, so the deletions are sent first, in a separate update.
      if (change.deletedTopicIds.some((id) => createdIds.has(id)))
        this.#send(watch, { deletedTopicIds: change.deletedTopicIds.splice(0) });
      const count = change.brokers.length + change.topics.length + change.deletedTopicIds.length;
      if (count + change.changed.size > 0) this.#send(watch, change);
    }
  }

  /** Sends each watcher a new snapshot, because the topics that it may see may have changed. */
  rightsChanged(): void {
    if (this.#resend !== undefined) return;
    const left: Watch[] = [];
    const next = (): void => {
      const watch = left.pop();
      if (watch === undefined) return;
      if (this.#watches.has(watch) && !watch.isBehind) this.#sendAll(watch);
      this.#deps.timers.soon(next);
    };
    // Metadata snapshots are costly to build. So wait briefly in case more ACL changes follow, and
    // then send a snapshot to only one client per event-loop turn.
    this.#resend = this.#deps.timers.after(RESEND_MS, () => {
      this.#resend = undefined;
      left.push(...this.#watches);
      next();
    });
  }

  controllerChanged(): void {
    for (const watch of this.#watches) this.#send(watch);
  }

  /**
   * Ends all clients' metadata streams, so that they ask other brokers. Call it when this broker
   * has lost contact with the controllers, because its metadata may then be stale.
   */
  redirect(): void {
    this.#endAll(new ApiError('LEADER_NOT_AVAILABLE', WATCH_ANOTHER));
  }

  close(): void {
    this.#closed = true;
    this.#heartbeat?.cancel();
    this.#resend?.cancel();
    this.#endAll();
  }

  #endAll(error?: ApiError): void {
    const watches = [...this.#watches];
    this.#watches.clear();
    for (const { watcher } of watches) watcher.end(error);
  }

  /** Ends the oldest watches if this broker has been without a controller for too long. Call it for each heartbeat. */
  #redirectInDoubt(): void {
    const { topics, isConfirmed } = this.#deps;
    const isInDoubt = topics.stamp.controllerId < 0 && topics.hasOtherBrokers;
    const limitMs = isInDoubt && isConfirmed?.() === true ? CONFIRMED_DOUBT_MS : DOUBT_MS;
    let left = REDIRECTS_PER_HEARTBEAT;
    for (const watch of this.#watches) {
      watch.doubtMs = isInDoubt ? watch.doubtMs + HEARTBEAT_MS : 0;
      if (watch.doubtMs < limitMs || left-- <= 0) continue;
      this.#watches.delete(watch);
      watch.watcher.end(new ApiError('LEADER_NOT_AVAILABLE', WATCH_ANOTHER));
    }
  }

  #sendAll(watch: Watch): void {
    const { caller, names } = watch;
    const all = this.#deps.topics.known(caller, names.size === 0 ? undefined : [...names]);
    watch.isBehind = false;
    this.#send(watch, { ...all, full: true });
  }

  #send(watch: Watch, change?: Partial<MetadataWatchUpdate>): void {
    if (watch.isBehind) return;
    watch.sentSinceHeartbeat = true;
    watch.isBehind = !watch.watcher.send({ ...NO_CHANGE, ...this.#deps.topics.stamp, ...change });
  }

  #sendHeartbeats(): void {
    this.#heartbeat = this.#deps.timers.after(HEARTBEAT_MS, () => {
      this.#heartbeat = undefined;
      this.#redirectInDoubt();
      for (const watch of this.#watches) {
        if (!watch.sentSinceHeartbeat) this.#send(watch);
        watch.sentSinceHeartbeat = false;
      }
      if (this.#watches.size > 0 && !this.#closed) this.#sendHeartbeats();
    });
  }
}
