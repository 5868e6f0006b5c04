import { errorMessageOf } from '@relevo/base/errors';
import { DiskError } from '@relevo/base/ports';
import { LogError } from '@relevo/log/files/log-error';

/**
 * Why a node exits. `configuration`: its settings are wrong, so restarting will not help. `failed`:
 * any other error. `decommissioned`: the node was told to leave the cluster.
 */
type Kind = 'configuration' | 'failed' | 'decommissioned';

/** Why a node cannot start or go on. */
export class StartError extends Error {
  override readonly name = 'StartError';
  readonly kind: Kind;

  constructor(kind: Kind, message: string, options?: ErrorOptions) {
    super(message, options);
    this.kind = kind;
  }
}

/** Turns any error into a StartError, with advice if an operator can help. */
export function toStartError(error: unknown): StartError {
  if (error instanceof StartError) return error;
  const foreign = error instanceof LogError && error.kind === 'foreign';
  const cause = error instanceof LogError ? error.cause : error;
  const denied = cause instanceof DiskError && cause.code === 'DENIED';
  const kind = foreign || denied ? 'configuration' : 'failed';
  const message = errorMessageOf(error);
  const full = fullPath(error);
  const advice = full === undefined ? '' : `: free space on the disk of ${full}, then start again`;
  return new StartError(kind, message + advice, { cause: error });
}

/**
 * If the error was caused by a full disk, returns the path that could not be written. Otherwise
 * returns undefined.
 */
function fullPath(error: unknown): string | undefined {
  if (error instanceof DiskError) return error.code === 'FULL' ? error.path : undefined;
  return error instanceof Error && error.cause !== undefined ? fullPath(error.cause) : undefined;
}
