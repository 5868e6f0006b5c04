/**
 * Decides how long a server keeps the connection of a caller that answers no pings. A process with a
 * blocked event loop looks like a lost machine, so a call that holds a session or a lock keeps the
 * connection for as long as that lasts. The connection of a killed process is reset, and needs no timeout.
 */
import { RpcError } from './ports.ts';
import type { CallHold } from './ports.ts';

interface Call {
  readonly finished: boolean;
  cancel(error: RpcError): void;
}

export class ConnectionHolds {
  readonly #holdsMs = new Map<Call, number>();
  #isSilent = false;

  /** Creates the `CallHold` of a call. It takes a getter, because the call object does not exist yet. */
  of(find: () => Call | undefined): CallHold {
    return {
      allowSilence: (ms) => {
        const call = find();
        if (call === undefined || call.finished) return;
        this.#holdsMs.set(call, Math.max(ms, this.#holdsMs.get(call) ?? 0));
      },
      isSilent: () => this.#isSilent,
    };
  }

  /** Forgets a call that has ended. */
  release(call: Call): void {
    this.#holdsMs.delete(call);
  }

  /** The caller has answered a ping. */
  heard(): void {
    this.#isSilent = false;
  }

  /**
   * Returns whether to keep a connection whose client has not answered pings for `silentMs`: true
   * if any call allows a longer silence. In that case, calls whose allowed silence is over are
   * cancelled.
   */
  outlast(silentMs: number): boolean {
    this.#isSilent = true;
    const expired = [...this.#holdsMs].filter(([, holdMs]) => holdMs <= silentMs);
    if (expired.length === this.#holdsMs.size) return false;
    for (const [call, holdMs] of expired)
      call.cancel(new RpcError('UNAVAILABLE', `the client has not answered for ${holdMs} ms`));
    return true;
  }
}
