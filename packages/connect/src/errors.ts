/** The errors with which a connector tells the worker not to retry. */

/** An error that stops the pipeline. The message says what to do. */
export class FatalError extends Error {
  override readonly name = 'FatalError';
}

/** Thrown if the target rejects a record because of its content. The pipeline's `onError` setting then applies. */
export class RefusedError extends Error {
  override readonly name = 'RefusedError';
}

// `instanceof FatalError` would fail if a user's connector imports its own copy of this package.
export const isFatalConnectorError = (error: unknown): boolean =>
  error instanceof Error && error.name === 'FatalError';

export const isRecordRefusedError = (error: unknown): boolean =>
  error instanceof Error && error.name === 'RefusedError';

/** The HTTP statuses with which a service asks for patience. They say nothing about the record. */
export const HTTP_BUSY_STATUSES: ReadonlySet<unknown> = new Set([429, 503]);
