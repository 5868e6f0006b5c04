/** The time limit of `Relevo.close`, as its readers and transactions see it. Without a limit, neither signal is aborted. */
export interface CloseDeadline {
  /** Unfinished work must be given up now. A moment is left to commit the finished work, and to leave. */
  readonly near: AbortSignal;
  /** Nothing may be waited for any more. */
  readonly passed: AbortSignal;
  /** How long readers wait for handlers, unless `near` comes first. Unset: `close` has no options, so a handler may be waiting for it. */
  handlersMs?: number;
}

/** How long a reader that is closed waits for its handlers by default. */
export const CLOSE_TIMEOUT_MS = 30_000;
