/** How a connector tells the worker that beginning again is not the answer. */

/** The pipeline stops. The message says what to do. */
export class FatalError extends Error {
  override readonly name = 'FatalError';
}

/** The target refuses a record because of its content. The record follows `onError`. */
export class RefusedError extends Error {
  override readonly name = 'RefusedError';
}

// By name, because a user's connector may import another copy of this package than the command does.
export const isFatal = (error: unknown): boolean =>
  error instanceof Error && error.name === 'FatalError';

export const isRefusal = (error: unknown): boolean =>
  error instanceof Error && error.name === 'RefusedError';
