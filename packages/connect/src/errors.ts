/** The errors with which a connector tells the worker not to retry. */

/** An error that stops the pipeline. The message says what to do. */
export class FatalError extends Error {
  override readonly name = 'FatalError';
}

/** The target refuses a record because of its content. The record follows `onError`. */
export class RefusedError extends Error {
  override readonly name = 'RefusedError';
}

// Errors are matched by name, because a user's connector may import another copy of this package.
export const isFatal = (error: unknown): boolean =>
  error instanceof Error && error.name === 'FatalError';

export const isRefusal = (error: unknown): boolean =>
  error instanceof Error && error.name === 'RefusedError';
