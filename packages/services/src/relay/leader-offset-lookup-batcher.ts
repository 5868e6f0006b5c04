/**
 * Combines offset lookups into a few requests per leader. Lookups made within a moment go into one
 * request, and equal lookups are sent once.
 */
import { defined } from '@relevo/base/assert';
import { errorMessageOf } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { Timers } from '@relevo/base/ports';
import type {
  PartitionLeaderCalls,
  OffsetLookUpResult,
  OffsetLookUp,
} from '@relevo/node/peers/leaders';
import type { ReadIsolation } from '@relevo/replicas/partition-io';

/** Lookups made within this time are sent in one request, ms. */
const GATHER_MS = 1;
/** Limit for the offset requests in flight to one leader from one queue. Further lookups wait. */
const REQUESTS_MAX = 2;
/** Limit for the offset lookups in one request. */
const LOOK_UPS_MAX = 1_000;

interface Question {
  readonly at: OffsetLookUp;
  readonly waiters: ((answer: OffsetLookUpResult) => void)[];
}

/**
 * The offset lookups for one leader and isolation level: either those by timestamp, or those for
 * the start and end of a log.
 */
interface Lane {
  readonly leader: BrokerId;
  readonly upTo: ReadIsolation;
  /**
   * The offset lookups that wait to be sent. Identical lookups share an entry. They never join a
   * request that is already in flight, because its answer could be out of date for them.
   */
  readonly queued: Map<string, Question>;
  inFlight: number;
  isScheduled: boolean;
}

export interface LeaderOffsetLookupBatcherDeps {
  readonly timers: Timers;
  readonly leaders: PartitionLeaderCalls;
}

export class LeaderOffsetLookupBatcher {
  readonly #deps: LeaderOffsetLookupBatcherDeps;
  readonly #lanes = new Map<string, Lane>();

  constructor(deps: LeaderOffsetLookupBatcherDeps) {
    this.#deps = deps;
  }

  /** Asks a leader for an offset. If it does not answer, the result is LEADER_NOT_AVAILABLE. */
  lookUp(leader: BrokerId, at: OffsetLookUp, upTo: ReadIsolation): Promise<OffsetLookUpResult> {
    // Lookups by timestamp or epoch have their own queue. They may wait for the object store, and
    // must not hold up lookups of the earliest or latest offset.
    const name = `${leader} ${upTo} ${typeof (at.endOfEpoch ?? at.spec)}`;
    let lane = this.#lanes.get(name);
    if (lane === undefined) {
      lane = { leader, upTo, queued: new Map(), inFlight: 0, isScheduled: false };
      this.#lanes.set(name, lane);
    }
    const key = `${at.topicId}/${at.partition}/${at.spec}/${at.isHidden}/${at.endOfEpoch}`;
    const question = lane.queued.getOrInsertComputed(key, () => ({ at, waiters: [] }));
    this.#schedule(lane);
    return new Promise((resolve) => question.waiters.push(resolve));
  }

  #schedule(lane: Lane): void {
    if (lane.isScheduled || lane.inFlight >= REQUESTS_MAX || lane.queued.size === 0) return;
    lane.isScheduled = true;
    this.#deps.timers.after(GATHER_MS, () => void this.#send(lane));
  }

  async #send(lane: Lane): Promise<void> {
    const taken = [...lane.queued].slice(0, LOOK_UPS_MAX);
    for (const [key] of taken) lane.queued.delete(key);
    lane.isScheduled = false;
    lane.inFlight += 1;
    this.#schedule(lane);
    const lookUps = taken.map(([, { at }]) => at);
    const answers = await this.#deps.leaders
      .offsets(lane.leader, { lookUps, upTo: lane.upTo })
      .catch((error: unknown) => {
        const message = errorMessageOf(error);
        return lookUps.map(
          () => ({ kind: 'refused', code: 'LEADER_NOT_AVAILABLE', message }) as const,
        );
      });
    lane.inFlight -= 1;
    this.#schedule(lane);
    taken.forEach(([, { waiters }], index) => {
      for (const resolve of waiters) resolve(defined(answers[index], 'an answer for each lookup'));
    });
  }
}
