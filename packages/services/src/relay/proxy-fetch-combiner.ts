/**
 * Combines the fetches that this broker makes on behalf of its clients into a few requests per leader:
 *
 *     wanted ─> queued ─> in a request ─┬─> records or an error: passed to the consumers
 *                 ↑                     └─> nothing new: queued again
 *                 └──────────────────────────┘
 *
 * Consumers that want the same offset of a partition share one fetch. New fetches are sent at once.
 * Only one request per leader is a long poll. Requests sent meanwhile use a short wait, and their
 * fetches that find no records are merged into the next request. So thousands of idle
 * consumers cost a broker little more than one.
 *
 * Responses are delivered over several event-loop turns. So thousands of consumers of one partition
 * do not delay heartbeats and replication, and each gets more records at a time.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { Timers } from '@relevo/base/ports';
import type {
  FetchPosition,
  ProxyFetchResult,
  PartitionLeaderCalls,
} from '@relevo/node/peers/leaders';
import type { ReadIsolation } from '@relevo/replicas/partition-io';

/** Long-poll time of a fetch while no other fetch to its leader is in flight. */
const LONG_WAIT_MS = 2000;
/** Long-poll time of a fetch that is sent while another fetch to the same leader is in flight. */
export const OVERLAPPING_FETCH_WAIT_MS = 50;
/** Limit for concurrent fetches to one leader, by isolation level. */
const REQUESTS_MAX: Readonly<Record<ReadIsolation, number>> = { stable: 12, committed: 4 };
/** Limit for the partitions in one fetch request. */
const WANTS_PER_REQUEST_MAX = 1_000;
/** Limit for the bytes in one fetch response. */
const FETCH_BYTES = 1024 * 1024;
/** Fetches that consumers ask for within this time are sent in one request. */
const GATHER_MS = 1;
/** After passing this many fetched bytes to consumers, the broker yields to the event loop. */
const TURN_BYTES = 512 * 1024;
/** When deciding whether to yield to the event loop, each delivery to a consumer counts as this many extra bytes. */
const DELIVERY_BYTES = 16 * 1024;
/**
 * Fetching from leaders pauses once this many fetched bytes have piled up for consumers. This limit
 * is needed because `FetchMemoryBudget` counts a response only after it is passed to a consumer.
 */
const UNDELIVERED_BYTES_MAX = 32 * 1024 * 1024;

/** A consumer that waits for one partition. */
export interface ProxyFetchWaiter {
  readonly upTo: ReadIsolation;
  /** Whether the consumer has stopped, and no longer needs the fetch response. */
  readonly isGone: () => boolean;
  /** Whether to call `fetched` also for an empty response. */
  readonly wantsEmpty: () => boolean;
  /**
   * Passes a response to the consumer. Returns false if the consumer has no room, and has dropped
   * it.
   */
  readonly fetched: (answer: ProxyFetchResult) => boolean;
  /** Called if the fetch request to the partition's leader has failed. */
  readonly failed: (error: ApiError) => void;
}

interface Want {
  readonly at: FetchPosition;
  waiters: ProxyFetchWaiter[];
  /** False if this fetch is only being repeated because it found no records, and no new consumer has joined it. */
  isNew: boolean;
}

interface Delivery {
  readonly waiter: ProxyFetchWaiter;
  readonly answer: ProxyFetchResult;
}

/** The queued and in-flight fetches to one leader at one isolation level. */
interface Lane {
  readonly key: string;
  readonly upTo: ReadIsolation;
  readonly leader: BrokerId;
  /** The fetches that wait to be sent, keyed by all fields of their `FetchPosition`. */
  readonly queued: Map<string, Want>;
  inFlight: number;
  /**
   * How many of the fetch requests in flight use a short long-poll time, because they were sent
   * while another request was in flight.
   */
  short: number;
  scheduled: boolean;
}

export interface ProxyFetchCombinerDeps {
  readonly timers: Timers;
  readonly leaders: PartitionLeaderCalls;
}

export class ProxyFetchCombiner {
  readonly #deps: ProxyFetchCombinerDeps;
  readonly #lanes = new Map<string, Lane>();
  #deliveries: (Delivery | undefined)[] = [];
  #delivered = 0;
  #delivering = false;
  /** The bytes fetched from leaders. It is reset whenever all responses have been passed to their consumers. */
  #arrivedBytes = 0;

  constructor(deps: ProxyFetchCombinerDeps) {
    this.#deps = deps;
  }

  /** Queues a fetch for one partition. `waiter` is called back once, unless its consumer has stopped by then. */
  fetch(leader: BrokerId, at: FetchPosition, waiter: ProxyFetchWaiter): void {
    const { upTo } = waiter;
    const key = `${leader} ${upTo}`;
    let lane = this.#lanes.get(key);
    if (lane === undefined) {
      lane = { key, upTo, leader, queued: new Map(), inFlight: 0, short: 0, scheduled: false };
      this.#lanes.set(key, lane);
    }
    this.#queue(lane, at, [waiter], true);
  }

  #queue(
    lane: Lane,
    at: FetchPosition,
    waiters: readonly ProxyFetchWaiter[],
    isNew: boolean,
  ): void {
    const key = keyOf(at);
    const known = lane.queued.get(key);
    if (known === undefined) lane.queued.set(key, { at, waiters: [...waiters], isNew });
    else {
      known.waiters.push(...waiters);
      known.isNew ||= isNew;
    }
    this.#schedule(lane);
  }

  #schedule(lane: Lane): void {
    if (lane.scheduled || lane.inFlight >= REQUESTS_MAX[lane.upTo]) return;
    lane.scheduled = true;
    this.#deps.timers.after(GATHER_MS, () => {
      lane.scheduled = false;
      this.#send(lane);
    });
  }

  #send(lane: Lane): void {
    if (this.#arrivedBytes > UNDELIVERED_BYTES_MAX) return this.#schedule(lane);
    // If the queued fetches are all repeats of empty polls, they are not urgent. Wait for the short
    // poll in flight to this leader, so that its partitions and these can share the next request.
    if (lane.short > 0 && ![...lane.queued.values()].some(({ isNew }) => isNew)) return;
    const wants = takeWants(lane);
    if (wants.size === 0) {
      if (lane.queued.size === 0 && lane.inFlight === 0) this.#lanes.delete(lane.key);
      return;
    }
    const isShort = lane.inFlight > 0;
    lane.inFlight += 1;
    if (isShort) lane.short += 1;
    const settled = (): void => {
      lane.inFlight -= 1;
      if (isShort) lane.short -= 1;
      this.#schedule(lane);
    };
    this.#deps.leaders
      .fetch(lane.leader, {
        partitions: [...wants.values()].map(({ at }) => at),
        upTo: lane.upTo,
        maxWaitMs: isShort ? OVERLAPPING_FETCH_WAIT_MS : LONG_WAIT_MS,
        maxBytes: FETCH_BYTES,
      })
      .then(
        (response) => {
          this.#answered(lane, wants, response);
          settled();
        },
        (error: unknown) => {
          const failure = new ApiError('LEADER_NOT_AVAILABLE', errorMessageOf(error));
          for (const { waiters } of wants.values()) {
            for (const waiter of waiters) if (!waiter.isGone()) waiter.failed(failure);
          }
          settled();
        },
      );
    // Schedule another request for the fetches that are still queued, such as those for a second
    // offset of the same partition.
    if (lane.queued.size > 0) this.#schedule(lane);
  }

  #answered(
    lane: Lane,
    wants: ReadonlyMap<string, Want>,
    response: readonly ProxyFetchResult[],
  ): void {
    const told = new Set<Want>();
    for (const fetched of response) {
      const want = wants.get(nameOf(fetched.topicId, fetched.partition));
      if (want === undefined || told.has(want)) continue;
      told.add(want);
      this.#settle(lane, want, fetched);
    }
    for (const want of wants.values())
      if (!told.has(want)) this.#requeue(lane, want.at, want.waiters);
  }

  #settle(lane: Lane, { at, waiters }: Want, fetched: ProxyFetchResult): void {
    const isEmpty = fetched.kind === 'records' && fetched.batches.length === 0;
    this.#arrivedBytes += bytesOf(fetched);
    const waiting: ProxyFetchWaiter[] = [];
    for (const waiter of waiters) {
      if (isEmpty && !waiter.wantsEmpty()) waiting.push(waiter);
      else this.#deliveries.push({ waiter, answer: fetched });
    }
    this.#requeue(lane, at, waiting);
    if (this.#delivering) return;
    this.#delivering = true;
    this.#deliver();
  }

  #deliver(): void {
    let room = TURN_BYTES;
    while (room > 0) {
      const next = this.#deliveries[this.#delivered];
      if (next === undefined) {
        this.#deliveries = [];
        this.#delivered = 0;
        this.#delivering = false;
        this.#arrivedBytes = 0;
        return;
      }
      this.#deliveries[this.#delivered++] = undefined;
      if (next.waiter.isGone()) continue;
      const isTaken = next.waiter.fetched(next.answer);
      room -= DELIVERY_BYTES + (isTaken ? bytesOf(next.answer) : 0);
    }
    if (this.#delivered > this.#deliveries.length / 2) {
      this.#deliveries = this.#deliveries.slice(this.#delivered);
      this.#delivered = 0;
    }
    this.#deps.timers.soon(() => this.#deliver());
  }

  #requeue(lane: Lane, at: FetchPosition, waiters: readonly ProxyFetchWaiter[]): void {
    const live = waiters.filter((waiter) => !waiter.isGone());
    if (live.length > 0) this.#queue(lane, at, live, false);
  }
}

/**
 * Takes queued fetches for one request, at most one per partition. Results are matched to fetches
 * by partition, so two fetches at different offsets of one partition could not be told apart.
 */
function takeWants(lane: Lane): Map<string, Want> {
  const wants = new Map<string, Want>();
  for (const [key, want] of lane.queued) {
    if (wants.size >= WANTS_PER_REQUEST_MAX) break;
    const name = nameOf(want.at.topicId, want.at.partition);
    want.waiters = want.waiters.filter((waiter) => !waiter.isGone());
    if (want.waiters.length > 0 && wants.has(name)) continue;
    lane.queued.delete(key);
    if (want.waiters.length > 0) wants.set(name, want);
  }
  return wants;
}

const bytesOf = (answer: ProxyFetchResult): number =>
  answer.kind === 'records' ? answer.batches.length : 0;

const nameOf = (topicId: string, partition: number): string => `${topicId}/${partition}`;

/** The key under which identical fetches of several consumers share one queue entry. */
const keyOf = (at: FetchPosition): string => Object.values(at).join('/');
