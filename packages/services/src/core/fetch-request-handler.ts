/**
 * Serves fetches for clients of any protocol, including long polling.
 *
 *     request ─> read all its partitions ─> enough bytes, an error or a timeout: respond
 *                    ↑                  └─> wait in the purgatory
 *                    └── woken by newly committed records, a leader change, or the deadline
 *
 * Each read attempt is authorized anew, so a client that loses read access while it waits gets no
 * records.
 *
 * `TieredFetchWaitPolicy` changes the deadline of a request whose records are in the object store.
 *
 * With read_committed, records only wake a request when the last stable offset passes them.
 *
 * Back-pressure: nothing is read for a client that does not accept its responses. A request that
 * cannot reserve memory in the `FetchMemoryBudget` waits for memory, even beyond its deadline, and gets
 * no records if that takes too long.
 */
import { assert } from '@relevo/base/assert';
import type {
  Clock,
  Counter,
  ByteArrayPool,
  Metrics,
  TimerHandle,
  Timers,
} from '@relevo/base/ports';
import { nextTurn } from '@relevo/base/sleep';
import type { EventLoopTimeBudget } from '@relevo/base/event-loop-time-budget';
import type { RequestedTopicPartition } from '@relevo/node/peers/calls/records';
import { endOffsetOf } from '@relevo/record/validate';
import type {
  DivergingRead,
  HostedPartition,
  LeaderPartitionState,
  PartitionIo,
  PartitionWatcher,
  ReadIsolation,
  PartitionReadOptions,
  PartitionReadOutcome,
  PartitionReadSuccess,
  PartitionReadRefusal,
} from '@relevo/replicas/partition-io';
import { FetchPurgatory } from '@relevo/replication/purgatory';
import type { WaitingFetch } from '@relevo/replication/purgatory';
import type { Caller } from './caller.ts';
import type { FetchMemoryBudget } from './fetch-budget.ts';
import type { MemoryReservation } from './memory-pool.ts';
import { REQUEST_ENTRIES_PER_TURN, checkRequestEntryCount } from './request-limits.ts';
import { TieredFetchWaitPolicy } from './tiered-fetch-wait-policy.ts';
import type { TopicMetadataService } from './topic-metadata-service.ts';

export type { ReadIsolation };
export type FetchEmptyBatchPolicy = NonNullable<PartitionReadOptions['skipsEmpty']>;

/**
 * Upper limit of a response, whatever the request says. A single larger batch is still returned.
 */
export const FETCH_BYTES_MAX: number = 8 * 1024 * 1024 - 64 * 1024;
/** Limit for the bytes of one partition in a response, if the request sets none. */
export const FETCH_PARTITION_BYTES_DEFAULT: number = 1024 * 1024;
export const FETCH_WAIT_MAX_MS = 30_000;
/**
 * How long a follower delays the error for a consumer's fetch during a leader election. Without a
 * delay, the client would retry in a busy loop. It is short because the fetch is not woken when the
 * election ends.
 */
const FAILOVER_POLL_MS = 250;
/**
 * Limit for the record bytes in a read_committed fetch response. It is half of the usual limit, to
 * leave room for the list of aborted transactions, whose size is known only after the read.
 */
const STABLE_BYTES_MAX = FETCH_BYTES_MAX / 2;
/** The maximum encoded size of one entry in a fetch response's list of aborted transactions. */
const ABORTED_BYTES = 32;
/**
 * The read cache may use this fraction of the memory for responses, while most of that is free. It
 * reserves nothing, so no fetch ever waits for memory because of the cache.
 */
const CACHE_SHARE = 1 / 8;

export interface FetchTarget extends RequestedTopicPartition {
  readonly offset: number;
  /** The leader epoch that the client knows; -1: do not check. */
  readonly leaderEpoch: number;
  /**
   * The leader epoch of the last record that the client read before `offset`; undefined or -1: do
   * not check.
   */
  readonly lastEpoch?: number | undefined;
  /** Limit for the bytes returned from this partition; 0 means the default. */
  readonly maxBytes: number;
  /** The client reports that the data it last got from this offset arrived damaged. */
  readonly damaged?: boolean;
  /** Only the leader may serve this partition, even if the request names a rack. */
  readonly leaderOnly?: boolean;
}

export interface FetchRequest {
  readonly partitions: readonly FetchTarget[];
  /** How long to wait for `minBytes`, in ms; 0: respond at once. */
  readonly maxWaitMs: number;
  readonly minBytes: number;
  /**
   * Size limit for the whole response; 0 means the default. The first batch is returned even if it
   * is larger.
   */
  readonly maxBytes: number;
  /**
   * How far to read: `committed` (the default) ends at the high watermark, and `stable` at the last
   * stable offset.
   */
  readonly upTo?: ReadIsolation;
  readonly skipsEmpty?: PartitionReadOptions['skipsEmpty'];
  /**
   * Set this if the caller will fetch again after an empty response. The fetch then returns on time
   * and without an error, even if its records are still being downloaded from the object store.
   */
  readonly isPoll?: boolean;
  /**
   * The client's rack, for fetching from followers (KIP-392). A client that sets it must follow
   * redirects to a preferred read replica. If it is missing or empty, only leaders serve the fetch.
   */
  readonly rack?: string;
}

/**
 * The error for one partition of a fetch. The offsets are -1 unless this broker leads the partition
 * and the caller may read it.
 */
export interface FetchRefusal extends PartitionReadRefusal {
  readonly highWatermark: number;
  readonly lastStableOffset: number;
  readonly logStartOffset: number;
}

export type FetchOutcome = PartitionReadSuccess | DivergingRead | FetchRefusal;

export interface PartitionFetchOutcome {
  readonly target: FetchTarget;
  readonly outcome: FetchOutcome;
}

/**
 * Receives the result of a fetch. The batches are valid until `release` is called, after which
 * their memory is reused. Other fetches may share them, so they must not be modified.
 */
export type FetchResultCallback = (
  parts: readonly PartitionFetchOutcome[],
  release: () => void,
) => void;

/** Back-pressure for one client's connection: its fetches are held back while its send buffer is full. */
export class FetchBackpressure {
  #isBlocked = false;
  #held: (() => void)[] = [];

  get isBlocked(): boolean {
    return this.#isBlocked;
  }

  /** Pauses this client's fetches, because its send buffer is full. `drained()` resumes them. */
  block(): void {
    this.#isBlocked = true;
  }

  drained(): void {
    this.#isBlocked = false;
    const held = this.#held;
    this.#held = [];
    for (const serve of held) serve();
  }

  hold(serve: () => void): void {
    assert(this.#isBlocked, 'only fetches of a blocked client are held');
    this.#held.push(serve);
  }
}

interface Fetch extends WaitingFetch<HostedPartition> {
  readonly caller: Caller;
  readonly request: FetchRequest;
  /**
   * The index of the requested partition to read first. It varies between fetches, so that the same
   * partitions do not always fill the response and starve the others.
   */
  readonly first: number;
  deadlineMs: number;
  /** When the request arrived, on the monotonic clock. */
  readonly sinceMs: number;
  readonly reply: FetchResultCallback;
  readonly outlet: FetchBackpressure | undefined;
  /** The memory reserved for this fetch's records. It is released once they are passed to `reply`. */
  readonly reservation: MemoryReservation;
  /** The wait for memory has timed out, so the request is answered without records. */
  isStarved: boolean;
  keys: readonly HostedPartition[];
  cancelled: boolean;
}

/** What one attempt to read all partitions of a fetch request has found. */
interface Gathered {
  readonly parts: PartitionFetchOutcome[];
  bytes: number;
  /** The bytes that the partitions' lists of aborted transactions will add to the fetch response. */
  abortedBytes: number;
  /** Whether to respond at once, because a partition has an error, a diverging epoch or a preferred read replica. */
  mustRespond: boolean;
  /** The pooled buffers that hold the fetched batches. */
  readonly memory: Uint8Array[];
  memoryBytes: number;
  /** The bytes of memory that a read needed and could not reserve, or 0 if all reads fitted. */
  lackedBytes: number;
  readonly bytesMax: number;
  /** The reads that prepare the consumer's next response. They start once this one is sent. */
  readonly readAheads: (() => void)[];
}

const nothingYet = (bytesMax: number): Gathered => ({
  parts: [],
  bytes: 0,
  abortedBytes: 0,
  mustRespond: false,
  memory: [],
  memoryBytes: 0,
  lackedBytes: 0,
  bytesMax,
  readAheads: [],
});

export interface FetchRequestHandlerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly metrics: Metrics;
  readonly memory: ByteArrayPool;
  readonly threadBudget: EventLoopTimeBudget;
  readonly fetchBudget: FetchMemoryBudget;
  readonly topics: Pick<TopicMetadataService, 'refusal'>;
  readonly partitions: PartitionIo;
}

export class FetchRequestHandler {
  readonly #deps: FetchRequestHandlerDeps;
  readonly #purgatories = {
    committed: new FetchPurgatory<HostedPartition, Fetch>(),
    stable: new FetchPurgatory<HostedPartition, Fetch>(),
  };
  /**
   * The last stable offset (LSO) of each partition in which an open transaction holds the LSO below
   * the high watermark. It is -1, for unknown, after a leader change.
   */
  readonly #blockedAtLso = new WeakMap<HostedPartition, number>();
  readonly #cache: ReturnType<PartitionIo['createReadCache']>;
  readonly #requests: Counter;
  readonly #bytes: Counter;
  readonly #followerBytes: Counter;
  readonly #unwatch: () => void;
  #count = 0;
  #timer: TimerHandle | undefined;
  #timerMs = Infinity;
  #closed = false;

  constructor(deps: FetchRequestHandlerDeps) {
    this.#deps = deps;
    const { metrics } = deps;
    const pool = deps.fetchBudget.responses;
    const cacheBytesMax = (): number => (pool.isTight ? 0 : CACHE_SHARE * pool.bytesMax);
    this.#cache = deps.partitions.createReadCache(cacheBytesMax);
    this.#requests = metrics.counter(
      'relevo_fetch_requests_total',
      'Fetch requests from consumers.',
    );
    this.#bytes = metrics.counter(
      'relevo_fetch_bytes_total',
      'Bytes of batches sent to consumers.',
    );
    this.#followerBytes = metrics.counter(
      'relevo_follower_fetch_bytes_total',
      'Bytes of batches sent to consumers as a follower.',
    );
    const { committed, stable } = this.#purgatories;
    const wake = (partition: HostedPartition): void => {
      this.#blockedAtLso.set(partition, -1);
      committed.wake(partition, this.#serve);
      stable.wake(partition, this.#serve);
    };
    const advanced: PartitionWatcher['committed'] = (
      partition,
      highWatermark,
      bytes,
      lastStableOffset,
    ) => {
      const before = this.#blockedAtLso.get(partition);
      if (lastStableOffset < highWatermark) this.#blockedAtLso.set(partition, lastStableOffset);
      else if (before !== undefined) this.#blockedAtLso.delete(partition);
      committed.onBytesReadable(partition, bytes, this.#serve);
      if (before === undefined) stable.onBytesReadable(partition, bytes, this.#serve);
      // The last stable offset has advanced, but it is not known how many bytes became readable. So
      // wake all waiting read_committed fetches of the partition, whatever their `minBytes`.
      else if (before !== lastStableOffset) stable.wake(partition, this.#serve);
    };
    this.#unwatch = deps.partitions.watch({
      led: wake,
      lost: wake,
      committed: advanced,
      followerCommitted: advanced,
      followerChanged: wake,
    });
  }

  /** Number of requests that wait for records. */
  get waiting(): number {
    return this.#purgatories.committed.size + this.#purgatories.stable.size;
  }

  /**
   * Serves one request. The returned function cancels it. Throws INVALID_REQUEST if it names too
   * many partitions.
   */
  fetch(
    caller: Caller,
    request: FetchRequest,
    reply: FetchResultCallback,
    outlet?: FetchBackpressure,
  ): () => void {
    checkRequestEntryCount('partitions', request.partitions.length);
    this.#requests.add(1);
    const waitMs = Math.min(request.maxWaitMs, FETCH_WAIT_MAX_MS);
    const sinceMs = this.#deps.clock.monotonicMs();
    const fetch: Fetch = {
      caller,
      request,
      first: this.#count++,
      sinceMs,
      deadlineMs: sinceMs + waitMs,
      reply,
      outlet,
      reservation: this.#deps.fetchBudget.responses.reservation(),
      isStarved: false,
      keys: [],
      missingBytes: 0,
      cancelled: false,
    };
    for (const target of request.partitions) {
      if (target.damaged !== true || this.#deps.topics.refusal(caller, 'fetch', target)) continue;
      this.#deps.partitions.damageReported(target, target.offset);
    }
    this.#serve(fetch);
    return () => {
      fetch.cancelled = true;
      fetch.reservation.release();
      this.#purgatoryOf(request).remove(fetch);
    };
  }

  close(): void {
    this.#closed = true;
    this.#unwatch();
    this.#cache.close();
    this.#timer?.cancel();
  }

  readonly #serve = (fetch: Fetch): void => {
    if (fetch.cancelled || this.#closed) return;
    if (fetch.outlet?.isBlocked === true) {
      fetch.reservation.release();
      fetch.outlet.hold(() => this.#serve(fetch));
      return;
    }
    const gathered = this.#gather(fetch, 0, nothingYet(this.#deps.fetchBudget.responses.readBytes));
    if (gathered instanceof Promise) void gathered.then((found) => this.#finish(fetch, found));
    else this.#finish(fetch, gathered);
  };

  #finish(fetch: Fetch, found: Gathered): void {
    const release = (): void => {
      for (const bytes of found.memory.splice(0)) this.#cache.release(bytes);
    };
    if (found.lackedBytes > 0 && found.bytes === 0 && !found.mustRespond && !fetch.cancelled) {
      release();
      void fetch.reservation.wait(found.lackedBytes).then((hasRoom) => {
        fetch.isStarved = !hasRoom;
        this.#serve(fetch);
      });
    } else if (fetch.outlet?.isBlocked === true && this.#deps.fetchBudget.responses.isTight) {
      // The client's send buffer has filled up while these records were being read, and the broker
      // is short of memory. Drop the records, and read them again once the client has caught up.
      release();
      this.#serve(fetch);
    } else if (!this.#replyOrWait(fetch, found, release)) release();
  }

  /**
   * Answers the fetch, or lets it wait for more records. Returns true if it was answered. The
   * protocol handler is then responsible for releasing the memory reserved for the records.
   */
  #replyOrWait(fetch: Fetch, found: Gathered, release: () => void): boolean {
    if (fetch.cancelled || this.#closed) return false;
    const { request } = fetch;
    const isEnough =
      found.bytes >= Math.max(1, request.minBytes) ||
      (found.bytes > 0 && found.parts.some((part) => hasMoreRecords(request, part)));
    const store = new TieredFetchWaitPolicy(found, request.isPoll === true);
    fetch.deadlineMs = store.deadlineOf(fetch);
    if (request.rack && found.parts.some(({ outcome }) => awaitsFailover(outcome)))
      fetch.deadlineMs = Math.min(fetch.deadlineMs, fetch.sinceMs + FAILOVER_POLL_MS);
    const isLate = fetch.isStarved || this.#deps.clock.monotonicMs() >= fetch.deadlineMs;
    if (isEnough || found.mustRespond || isLate || found.parts.length === 0) {
      this.#bytes.add(found.bytes);
      for (const { target, outcome } of found.parts) {
        if (outcome.kind !== 'records') continue;
        outcome.held.traffic.fetched(outcome.batches);
        if (request.rack && this.#deps.partitions.followed(target))
          this.#followerBytes.add(outcome.batches.length);
      }
      const parts = found.parts.map((part) => {
        const refusal = store.refusalFor(part.outcome);
        return refusal ? { ...part, outcome: this.#withEnds(part.target, refusal) } : part;
      });
      try {
        fetch.reply(parts, () => {
          release();
          this.#readAhead(fetch.caller, found);
        });
      } finally {
        fetch.reservation.release();
      }
      return true;
    }
    fetch.reservation.release();
    // Read again instead of waiting, if new records became readable during an asynchronous read.
    if (found.parts.some((part) => this.#hasMoved(request, part))) {
      this.#serve(fetch);
      return false;
    }
    fetch.keys = found.parts.flatMap(({ outcome }) =>
      outcome.kind === 'records' ? [outcome.held] : [],
    );
    fetch.missingBytes = Math.max(1, request.minBytes) - found.bytes;
    this.#purgatoryOf(request).add(fetch);
    this.#watchDeadlines();
    store.whenLoaded(() => {
      if (this.#purgatoryOf(request).remove(fetch)) this.#serve(fetch);
    });
    return false;
  }

  /** Starts a response's read-aheads after this turn's writes to sockets, in the consumer's share of thread time. */
  #readAhead(caller: Caller, { readAheads }: Gathered): void {
    if (readAheads.length === 0) return;
    const { timers, threadBudget } = this.#deps;
    const start = (): void =>
      readAheads.splice(0, REQUEST_ENTRIES_PER_TURN).forEach((read) => read());
    timers.soon(() => threadBudget.start(caller, 'read-ahead', start));
  }

  #purgatoryOf({ upTo = 'committed' }: FetchRequest): FetchPurgatory<HostedPartition, Fetch> {
    return this.#purgatories[upTo];
  }

  #hasMoved(request: FetchRequest, { target, outcome }: PartitionFetchOutcome): boolean {
    if (outcome.kind !== 'records') return false;
    const { partitions } = this.#deps;
    const now = partitions.led(target) ?? (request.rack ? partitions.followed(target) : undefined);
    return now?.held !== outcome.held || endFor(request, now) !== endFor(request, outcome);
  }

  /**
   * Reads the fetch's partitions, and adds their records to `found`. This is synchronous, unless a
   * log read is asynchronous or there are so many partitions that it must yield to the event loop.
   */
  #gather(fetch: Fetch, from: number, found: Gathered): Gathered | Promise<Gathered> {
    const { partitions } = fetch.request;
    for (let at = from; at < partitions.length; at++) {
      const target = partitions[(fetch.first + at) % partitions.length];
      if (target === undefined) continue;
      const refusal = this.#deps.topics.refusal(fetch.caller, 'fetch', target);
      const outcome = refusal ?? this.#read(fetch, target, found);
      if (outcome instanceof Promise) {
        return outcome.then((read) => {
          add(found, target, this.#withEnds(target, read));
          return this.#gather(fetch, at + 1, found);
        });
      }
      add(found, target, refusal ? refusalWith(refusal) : this.#withEnds(target, outcome));
      if ((at + 1) % REQUEST_ENTRIES_PER_TURN !== 0 || at + 1 === partitions.length) continue;
      return nextTurn(this.#deps.timers).then(() => this.#gather(fetch, at + 1, found));
    }
    return found;
  }

  /**
   * Reads one partition of a fetch. If the response is already full, the result has no records, but
   * still has the partition's offsets, such as the high watermark.
   */
  #read(
    fetch: Fetch,
    target: FetchTarget,
    found: Gathered,
  ): PartitionReadOutcome | Promise<PartitionReadOutcome> {
    const first = found.memory.length;
    const freeUnused = (outcome: PartitionReadOutcome): PartitionReadOutcome => {
      if (outcome.kind === 'records' && outcome.batches.length > 0) return outcome;
      for (const bytes of found.memory.splice(first)) {
        found.memoryBytes -= bytes.length;
        this.#cache.release(bytes);
      }
      return outcome;
    };
    const outcome = this.#readLog(fetch, target, found);
    return outcome instanceof Promise ? outcome.then(freeUnused) : freeUnused(outcome);
  }

  #readLog(
    fetch: Fetch,
    target: FetchTarget,
    found: Gathered,
  ): PartitionReadOutcome | Promise<PartitionReadOutcome> {
    const { request, reservation, caller } = fetch;
    const { bytes, abortedBytes, memory } = found;
    const mayRead = found.lackedBytes === 0 && !fetch.isStarved;
    const { upTo = 'committed', skipsEmpty, rack } = request;
    const limit = upTo === 'stable' ? STABLE_BYTES_MAX - abortedBytes : FETCH_BYTES_MAX;
    // A `maxBytes` of 0 means that the client sets no limit of its own.
    const responseMax = Math.min(request.maxBytes || limit, limit, found.bytesMax);
    const partitionMax = Math.min(responseMax, target.maxBytes || FETCH_PARTITION_BYTES_DEFAULT);
    const maxBytes = mayRead ? Math.max(0, Math.min(responseMax - bytes, partitionMax)) : 0;
    const { offset, leaderEpoch, lastEpoch } = target;
    const allocate = (length: number, cached?: Uint8Array): Uint8Array | undefined => {
      // Reserve memory for the response's earlier buffers plus this new one. If no records were
      // read yet, any earlier buffer was too small for the first batch and is unused, so do not
      // count it.
      const needed = bytes === 0 ? length : found.memoryBytes + length;
      if (fetch.cancelled || (needed > reservation.bytes && !reservation.trySet(needed))) {
        found.lackedBytes = needed;
        return undefined;
      }
      found.memoryBytes += length;
      const taken = cached ?? this.#deps.memory.acquire(length);
      memory.push(taken);
      return taken;
    };
    const atLeastOne = mayRead && bytes === 0;
    const options: PartitionReadOptions = {
      offset,
      leaderEpoch,
      lastEpoch,
      maxBytes,
      atLeastOne,
      upTo,
      skipsEmpty,
      allocate,
      through: {
        cache: this.#cache,
        allocate,
        afterResponse: (readAhead) => found.readAheads.push(readAhead),
        nextBytes: partitionMax,
        minBytes: request.minBytes,
        reportsDamage: target.damaged === true,
      },
      zone: rack && !target.leaderOnly ? { rack, listener: caller.listener } : undefined,
      waitsForStore: false,
    };
    return this.#deps.partitions.read(target, options);
  }

  #withEnds(target: FetchTarget, outcome: PartitionReadOutcome): FetchOutcome {
    if (outcome.kind !== 'refused') return outcome;
    return refusalWith(outcome, this.#deps.partitions.led(target));
  }

  #watchDeadlines(): void {
    const { committed, stable } = this.#purgatories;
    const next = Math.min(committed.earliestDeadlineMs, stable.earliestDeadlineMs);
    if (next >= this.#timerMs || this.#closed) return;
    this.#timer?.cancel();
    this.#timerMs = next;
    const delayMs = Math.max(0, next - this.#deps.clock.monotonicMs());
    this.#timer = this.#deps.timers.after(delayMs, this.#expire);
  }

  readonly #expire = (): void => {
    this.#timerMs = Infinity;
    const nowMs = this.#deps.clock.monotonicMs();
    for (const purgatory of Object.values(this.#purgatories)) purgatory.expire(nowMs, this.#serve);
    if (this.waiting > 0) this.#watchDeadlines();
  };
}

const endFor = (
  { upTo }: Pick<FetchRequest, 'upTo'>,
  ends: { readonly highWatermark: number; readonly lastStableOffset: number },
): number => (upTo === 'stable' ? ends.lastStableOffset : ends.highWatermark);

/**
 * Whether the partition has more records than the response had room for. Such a response need not
 * wait for new records.
 */
export function hasMoreRecords(
  request: Pick<FetchRequest, 'upTo'>,
  { target, outcome }: PartitionFetchOutcome,
): boolean {
  if (outcome.kind !== 'records') return false;
  return (endOffsetOf(outcome.batches) ?? target.offset) < endFor(request, outcome);
}

const awaitsFailover = (outcome: FetchOutcome): boolean =>
  outcome.kind === 'refused' && outcome.awaitsFailover === true;

const refusalWith = (refusal: PartitionReadRefusal, led?: LeaderPartitionState): FetchRefusal => ({
  ...refusal,
  highWatermark: led?.highWatermark ?? -1,
  lastStableOffset: led?.lastStableOffset ?? -1,
  logStartOffset: led?.logStartOffset ?? -1,
});

function add(found: Gathered, target: FetchTarget, outcome: FetchOutcome): void {
  found.parts.push({ target, outcome });
  if (outcome.kind === 'records') {
    found.bytes += outcome.batches.length;
    found.abortedBytes += outcome.aborted.length * ABORTED_BYTES;
    found.mustRespond ||= outcome.readReplica !== undefined;
  } else if (outcome.kind !== 'refused' || !(outcome.isOfStore || awaitsFailover(outcome)))
    found.mustRespond = true;
}
