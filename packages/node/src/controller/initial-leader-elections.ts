/**
 * Elects the first leaders of the partitions of large topics, on the active controller: one log
 * entry at a time, with a pause after each that is as long as the entry took. This leaves at least
 * half of the time for heartbeats, and for the brokers to set up their new partitions.
 */
import { errorMessageOf } from '@relevo/base/errors';
import type { Clock, Logger, TimerHandle, Timers } from '@relevo/base/ports';
import { hasNeverHadLeader } from '@relevo/controller/image';
import type { ClusterImage } from '@relevo/controller/image';
import type { MetadataDelta } from '@relevo/controller/replay';
import type { MetadataProposals } from './metadata-proposals.ts';

export interface InitialLeaderElectionsDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly proposals: MetadataProposals;
}

export class InitialLeaderElections {
  readonly #deps: InitialLeaderElectionsDeps;
  #timer: TimerHandle | undefined;
  #electing = false;
  /** Whether the metadata changed while leaders were being elected, so that the elections must run again. */
  #again = false;
  /**
   * Rises when this controller steps down, so that late results from an earlier term are ignored.
   */
  #generation = 0;

  constructor(deps: InitialLeaderElectionsDeps) {
    this.#deps = deps;
  }

  /**
   * Call it when this node becomes the active controller. Schedules elections for the new
   * partitions that the previous controller left without a first leader.
   */
  takeOver(image: ClusterImage): void {
    for (const { partitions } of image.storedTopics.values()) {
      if (partitions.some(hasNeverHadLeader)) return this.#schedule(0);
    }
  }

  /** Schedules leader elections for new partitions. The active controller calls this after each metadata change. */
  observe(delta: MetadataDelta): void {
    // A changed broker may have come back up, and be able to lead new partitions that lack a
    // leader.
    const servesAgain = delta.brokers.length > 0;
    if (!servesAgain && !delta.partitions.some(({ after }) => hasNeverHadLeader(after))) return;
    this.#again = true;
    this.#schedule(0);
  }

  stop(): void {
    this.#generation++;
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#electing = false;
    this.#again = false;
  }

  #schedule(waitMs: number): void {
    if (this.#electing || this.#timer !== undefined) return;
    this.#timer = this.#deps.timers.after(waitMs, () => {
      this.#timer = undefined;
      this.#elect();
    });
  }

  #elect(): void {
    const { clock, proposals, logger } = this.#deps;
    const generation = this.#generation;
    const fromMs = clock.monotonicMs();
    this.#electing = true;
    this.#again = false;
    proposals.execute({ kind: 'electFirst' }).then(
      ({ isMore }) => {
        if (generation !== this.#generation) return;
        this.#electing = false;
        if (isMore || this.#again) this.#schedule(clock.monotonicMs() - fromMs);
      },
      // The election fails only if this controller is no longer active. Its successor will retry.
      (error: unknown) =>
        logger.debug('electing the first leaders of new partitions was interrupted', {
          error: errorMessageOf(error),
        }),
    );
  }
}
