/**
 * How long an unconfirmed leader (`Partition.isConfirmed`) waits for the replicas that may have more records. Meanwhile it
 * does nothing that could make a short log win: see "When recovery has truncated a log" in the README.
 */
import { isMutated } from '@relevo/base/mutations';
import type { Clock, Logger } from '@relevo/base/ports';
import type { StatedPosition } from '@relevo/broker/divergence';
import type { LeaderReplica } from '@relevo/broker/leader-replica';
import { isAhead } from '@relevo/broker/divergence';

/** Eligible leaders may never come back, so the wait for them is limited. */
const WAIT_MS = 10_000;
/** Partitions named in one log line. */
const NAMES_MAX = 10;

/** `extended`: it has lasted longer than usual, because a follower has more. `over`: it has ended without all peers. */
export type WaitNews = 'extended' | 'over';

export class PeerWait {
  /** Where the log ended when the leadership began. A disk may have lost the end without a trace. */
  readonly end: StatedPosition;
  readonly #clock: Clock;
  readonly #replica: LeaderReplica;
  readonly #usualEndMs: number;
  #endMs: number;
  #reported: WaitNews | undefined;

  constructor(clock: Clock, replica: LeaderReplica, end: StatedPosition) {
    this.end = end;
    this.#clock = clock;
    this.#replica = replica;
    this.#usualEndMs = clock.monotonicMs() + WAIT_MS;
    this.#endMs = this.#usualEndMs;
  }

  get isOn(): boolean {
    return !this.#replica.hasHeardInSync || this.#clock.monotonicMs() < this.#endMs;
  }

  /**
   * A follower that cannot be elected subscribes. True: it may have what this leader has lost, and must not be truncated.
   * The wait then lasts as long as that follower keeps asking, unless the topic allows unclean elections.
   */
  spares(position: StatedPosition, uncleanAllowed: boolean): boolean {
    if (!this.isOn || !isAhead(position, this.end)) return false;
    if (isMutated('unconfirmed-leader-truncates')) return false;
    if (!uncleanAllowed) this.#endMs = this.#clock.monotonicMs() + WAIT_MS;
    return true;
  }

  /** Returns each piece of news once. */
  takeNews(): WaitNews | undefined {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#usualEndMs || !this.#replica.hasHeardInSync) return undefined;
    const news = nowMs < this.#endMs ? 'extended' : 'over';
    if (news === this.#reported) return undefined;
    this.#reported = news;
    return news;
  }
}

const WARNINGS: Readonly<Record<WaitNews, { event: string; do: string }>> = {
  extended: {
    event:
      'refusing writes: a follower has more records than this leader, and an eligible leader is away',
    do:
      'start the missing broker. If it is gone for good, set unclean.leader.election.enable on the topic: the follower ' +
      'then drops those records, which may have been acknowledged',
  },
  over: {
    event: 'leading without a comparison with the replicas that are away',
    do: 'start the other brokers: if the disk of this one has lost records, only they still have them',
  },
};

/** Logs one line for all these partitions, if there are any. */
export function warnOfWait(logger: Logger, news: WaitNews, names: readonly string[]): void {
  if (names.length === 0) return;
  const { event, do: advice } = WARNINGS[news];
  logger.warn(event, { count: names.length, names: names.slice(0, NAMES_MAX), do: advice });
}
