/**
 * Pauses all high watermarks of a broker, so that a backup or a mirror can read the offsets of all
 * partitions as of one instant. Appends and replication go on; acknowledgements wait.
 */
import { timeoutPlusConnectLatency } from '@relevo/base/connect-latency';
import type { RoundTripTimeDeps } from '@relevo/base/connect-latency';
import type { TimerHandle, Timers } from '@relevo/base/ports';
import type { LocalReplicaRegistry } from './local-replica-registry.ts';

/** The longest pause of the high watermarks, so that producers go on if the node that requested it fails. */
export const HIGH_WATERMARK_PAUSE_MAX_MS = 500;

type Deps = RoundTripTimeDeps & { readonly timers: Timers; readonly table: LocalReplicaRegistry };

export class HighWatermarkPauses {
  readonly #deps: Deps;
  readonly #timeouts = new Set<TimerHandle>();

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  get isHeld(): boolean {
    return this.#timeouts.size > 0;
  }

  /** Pauses all high watermarks, and returns a release function. They advance once all callers have released. */
  hold(onTimeout: () => void): () => void {
    const release = (): void => {
      if (!this.#timeouts.delete(timeout)) return;
      timeout.cancel();
      for (const partition of this.#deps.table.active())
        if (partition.leader?.replica.onWatermarkUnfrozen() === true) partition.watermarkMoved();
    };
    const timeout = this.#deps.timers.after(
      timeoutPlusConnectLatency(this.#deps, HIGH_WATERMARK_PAUSE_MAX_MS),
      () => {
        onTimeout();
        release();
      },
    );
    this.#timeouts.add(timeout);
    return release;
  }
}
