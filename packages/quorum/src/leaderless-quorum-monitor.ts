/** Logs changes of the leader and, if there is none for a while, which voters are missing. */
import type { BrokerId } from '@relevo/base/ids';
import type { Logger } from '@relevo/base/ports';
import type { RaftConfiguration } from '@relevo/raft/configuration';
import { TERM_MAX } from '@relevo/raft/limits';
import type { SoftState } from '@relevo/raft/ready';
import { unreachableLogLevel } from '@relevo/base/unreachable-log-level';
import { isTermNearMax } from './term-growth-limiter.ts';

/** How long the quorum may be without a leader before that is first logged as a problem. */
const WARN_AFTER_MS = 2000;
const REPEAT_MS = 10_000;
const START_OVER =
  'set cluster.secret.file on every node (deploy/README.md, "The cluster secret"); then stop all brokers, start ONE ' +
  'of the controllers once with --force-new-cluster, move the directory "quorum" out of the data directories of the others and ' +
  'start them';

export class LeaderlessQuorumMonitor {
  readonly #logger: Logger;
  readonly #onLeaderless: () => void;
  #leaderId: BrokerId | undefined;
  #hadLeader = false;
  #term = 0;
  #leaderlessSinceMs = 0;
  #warnAtMs: number | undefined;
  #warnedOfTerms = false;

  /** `onLeaderless` is called each time this class logs that the quorum has no leader. */
  constructor(logger: Logger, onLeaderless: () => void) {
    this.#logger = logger;
    this.#onLeaderless = onLeaderless;
  }

  observe({ leaderId, term }: SoftState, nowMs: number): void {
    if (leaderId !== undefined && (leaderId !== this.#leaderId || term !== this.#term)) {
      this.#logger.info('leader of the quorum elected', { leader: leaderId, term });
    } else if (leaderId === undefined && this.#leaderId !== undefined) {
      this.#logger.info('the quorum has no leader', { before: this.#leaderId, term });
    }
    this.#leaderId = leaderId;
    this.#hadLeader ||= leaderId !== undefined;
    this.#term = term;
    if (isTermNearMax(term) && !this.#warnedOfTerms) {
      this.#warnedOfTerms = true;
      this.#logger.error(
        'the quorum has used up most of its terms. Its own elections cannot have used so many: somebody ' +
          'has sent forged messages in the name of its voters',
        { term, last: TERM_MAX, do: START_OVER },
      );
    }
    if (leaderId !== undefined) this.#warnAtMs = undefined;
    else if (this.#warnAtMs === undefined) {
      this.#leaderlessSinceMs = nowMs;
      this.#warnAtMs = nowMs + WARN_AFTER_MS;
    }
  }

  /** Logs which voters are unreachable if the quorum has had no leader for a while. Call it regularly. */
  tick(
    nowMs: number,
    self: BrokerId,
    configuration: () => RaftConfiguration,
    reachable: (id: BrokerId) => boolean,
  ): void {
    if (this.#warnAtMs === undefined || nowMs < this.#warnAtMs) return;
    this.#warnAtMs = nowMs + REPEAT_MS;
    if (this.#term >= TERM_MAX) {
      this.#logger.error(
        'the quorum has reached its last term: no leader can be elected any more',
        {
          term: this.#term,
          do: START_OVER,
        },
      );
      return;
    }
    this.#onLeaderless();
    const others = configuration().voters.filter(({ id }) => id !== self);
    const missing = others.filter(({ id }) => !reachable(id));
    const facts = { reachable: others.filter(({ id }) => reachable(id)).map(({ id }) => id) };
    const address = this.#hadLeader ? undefined : others[0]?.address;
    const level = unreachableLogLevel(nowMs - this.#leaderlessSinceMs, address);
    if (missing.length === 0) {
      this.#logger[level](
        'waiting until the controllers elect a leader, or until their leader adds this voter',
        facts,
      );
    } else {
      this.#logger[level]('waiting for a majority of the controllers', {
        ...facts,
        missing: missing.map(({ id, address }) => `${id} at ${address}`),
      });
    }
  }
}
