/** Throw it in a handler if another attempt cannot help. The record then fails at once, as after its last attempt. */
export class UnrecoverableError extends Error {
  override name: string = 'UnrecoverableError';
  /** The SDK tests this flag and not `instanceof`, because a program can load both its ESM and CommonJS builds. */
  readonly skipsRetries = true as const;
}

export const isSkipRetriesError = (error: unknown): boolean =>
  typeof error === 'object' && error !== null && Reflect.get(error, 'skipsRetries') === true;
