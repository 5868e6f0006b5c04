/** Which records of transactions a reader gets (KIP-98). */
import { Isolation as WireIsolation } from '@relevo/rpc/gen/client/fetch';
import { checkedChoice } from '@relevo/client-connection/options';

/**
 * `read_committed`: records of aborted transactions are skipped, and a partition ends where its oldest open transaction
 * begins. `read_uncommitted`: all records, as soon as they are replicated.
 */
export type Isolation = 'read_committed' | 'read_uncommitted';

/** Validates the `isolation` option. Throws INVALID_ARGUMENT. */
export const checkedIsolation = (isolation: Isolation): Isolation =>
  checkedChoice('isolation', isolation, ['read_committed', 'read_uncommitted']);

export const wireIsolation = (isolation: Isolation): number =>
  isolation === 'read_committed' ? WireIsolation.READ_COMMITTED : WireIsolation.READ_UNCOMMITTED;
