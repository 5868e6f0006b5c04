/** Tells readers and transactions about the time limit of `Relevo.close`. Without a limit, neither signal fires. */
export interface CloseDeadline {
  /** Fires shortly before the deadline: give up unfinished work, commit the rest, and leave the group. */
  readonly near: AbortSignal;
  /** Fires at the deadline. After that, closing must not wait for anything. */
  readonly passed: AbortSignal;
  /**
   * How long consumers and workers wait for running handlers, at most until `near` fires. It is
   * unset for `close()` without options, because a handler that awaits that call would wait for
   * itself.
   */
  handlersMs?: number;
}

/** How long a reader that is closed waits for its handlers by default. */
export const CLOSE_TIMEOUT_MS = 30_000;
