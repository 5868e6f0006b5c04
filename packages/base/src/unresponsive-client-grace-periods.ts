/**
 * Decides how long a server keeps the connection of a client that answers no pings. The client may
 * be gone, or its event loop may just be blocked. So a call that holds a session or a lock keeps
 * the connection open until that session or lock would time out.
 */
import { RpcError } from './ports.ts';
import type { RpcKeepaliveHold } from './ports.ts';

interface Call {
  readonly finished: boolean;
  cancel(error: RpcError): void;
}

export class UnresponsiveClientGracePeriods {
  readonly #holdsMs = new Map<Call, number>();
  #isSilent = false;

  /**
   * Creates the `RpcKeepaliveHold` with which an RPC handler keeps its connection open while the client
   * answers no pings. `find` looks up the handler's call.
   */
  of(find: () => Call | undefined): RpcKeepaliveHold {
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

  /** Records that the client has answered a ping. */
  onPingAnswered(): void {
    this.#isSilent = false;
  }

  /**
   * Returns whether to keep a connection whose client has not answered pings for `silentMs`. Each
   * call can set its own limit for that time. While at least one call is within its limit, the
   * connection stays, and only the calls that are over their limit are cancelled.
   */
  shouldKeepAlive(silentMs: number): boolean {
    this.#isSilent = true;
    const expired = [...this.#holdsMs].filter(([, holdMs]) => holdMs <= silentMs);
    if (expired.length === this.#holdsMs.size) return false;
    for (const [call, holdMs] of expired)
      call.cancel(new RpcError('UNAVAILABLE', `the client has not answered for ${holdMs} ms`));
    return true;
  }
}
