/** Tells readers and transactions about the time limit of `Relevo.close`. Without a limit, neither signal fires. */
export interface CloseDeadline {
  /** Fires shortly before the close deadline. Consumers then stop waiting for handlers, commit, and leave. */
  readonly near: AbortSignal;
  /** Fires at the deadline. After that, closing must not wait for anything. */
  readonly passed: AbortSignal;
  /**
   * How long closing waits for running handlers. It is undefined if `Relevo.close()` was called
   * without options: the caller may then be a handler, and waiting for it would deadlock.
   */
  handlersMs?: number;
}

/** The default time that closing a consumer or worker waits for its running handlers. */
export const HANDLER_DRAIN_TIMEOUT_MS = 30_000;
