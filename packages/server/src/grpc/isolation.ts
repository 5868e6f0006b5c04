import { ApiError } from '@relevo/base/errors';
import { Isolation } from '@relevo/rpc/gen/client/fetch';
import type { ReadIsolation } from '@relevo/services/core/fetch-request-handler';

/**
 * Maps an isolation level to how far a request may read: the last stable offset (`stable`) or the
 * high watermark (`committed`). Throws INVALID_REQUEST for an unknown level.
 */
export function readIsolationOf(isolation: number, byDefault: ReadIsolation): ReadIsolation {
  if (isolation === Isolation.ISOLATION_UNSPECIFIED) return byDefault;
  if (isolation === Isolation.READ_COMMITTED) return 'stable';
  if (isolation === Isolation.READ_UNCOMMITTED) return 'committed';
  const message = `isolation is ${isolation}: use READ_COMMITTED or READ_UNCOMMITTED`;
  throw new ApiError('INVALID_REQUEST', message);
}
