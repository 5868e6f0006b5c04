import { errorMessageOf } from '@relevo/base/errors';
import { DiskError } from '@relevo/base/ports';
import type { DiskErrorCode } from '@relevo/base/ports';

const CODES: Readonly<Record<string, DiskErrorCode>> = {
  ENOENT: 'NOT_FOUND',
  EEXIST: 'EXISTS',
  ENOTEMPTY: 'EXISTS',
  ENOSPC: 'FULL',
  EDQUOT: 'FULL',
  EACCES: 'DENIED',
  EPERM: 'DENIED',
  EROFS: 'DENIED',
};

/** Converts a Node.js error. The message says what was done to which path, and why it failed. */
export function diskErrorFrom(thrown: unknown, action: string, path: string): DiskError {
  // Avoid `instanceof Error`, which is false for Node's own errors when running under jest.
  const hasCode = typeof thrown === 'object' && thrown !== null && 'code' in thrown;
  const why = hasCode ? String(thrown.code) : errorMessageOf(thrown);
  const code = CODES[why] ?? 'IO';
  return new DiskError(code, path, `cannot ${action} ${path}: ${why}`, { cause: thrown });
}
