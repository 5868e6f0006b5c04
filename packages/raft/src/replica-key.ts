/** How members of the quorum are identified. */
import type { BrokerId, Uuid } from '@relevo/base/ids';

/**
 * The directory id of a replica whose directory is not known yet: the first members of a cluster
 * may be configured by address only. The first leader fills in the real id.
 */
export const UNKNOWN_DIRECTORY_ID = '';
export type DirectoryId = Uuid | typeof UNKNOWN_DIRECTORY_ID;

/** A replica is a node and its disk: after a wipe, the same node is a different replica. */
export interface ReplicaKey {
  readonly id: BrokerId;
  readonly directoryId: DirectoryId;
}
