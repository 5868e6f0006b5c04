import type { ReadIsolation } from '@relevo/services/core/fetch-request-handler';

const READ_UNCOMMITTED = 0;

/**
 * Maps an isolation level to how far a request may read: the high watermark (`committed`) or the
 * last stable offset (`stable`). An unknown level counts as read_committed, which shows less.
 */
export const readIsolationOf = (isolationLevel: number): ReadIsolation =>
  isolationLevel === READ_UNCOMMITTED ? 'committed' : 'stable';
