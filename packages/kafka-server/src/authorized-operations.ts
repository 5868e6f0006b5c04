/** Builds the `authorizedOperations` field of responses. Bit N is set if Kafka's AclOperation N is allowed. */
import type { AclAction } from '@relevo/base/rights';
import { kafkaAclOperationCode } from '@relevo/kafka-protocol/acl-bindings';
import type { Caller } from '@relevo/services/core/caller';
import type { TopicMetadataService } from '@relevo/services/core/topic-metadata-service';

const OF_ALL = ['describe', 'describeConfigs', 'alterConfigs'] as const;
const ACTIONS: Readonly<Record<'topic' | 'cluster' | 'group', readonly AclAction[]>> = {
  topic: [...OF_ALL, 'read', 'write', 'create', 'delete', 'alter'],
  cluster: [...OF_ALL, 'create', 'alter', 'clusterAction', 'idempotentWrite'],
  group: [...OF_ALL, 'read', 'delete'],
};

/** The value of an `authorizedOperations` field if the client did not ask for it. */
export const OPERATIONS_NOT_REQUESTED = -2_147_483_648;

const bits = (actions: readonly AclAction[]): number =>
  actions.reduce((set, action) => set | (1 << kafkaAclOperationCode(action)), 0);

/**
 * The bit set of operations that the caller may perform on a resource. For the cluster, it is empty
 * unless the caller may describe the cluster.
 */
export const authorizedOperations = (
  topics: Pick<TopicMetadataService, 'hasRight'>,
  caller: Caller,
  type: keyof typeof ACTIONS,
  name = '',
): number =>
  type === 'cluster' && !topics.hasRight(caller, 'describe', type, name)
    ? 0
    : bits(ACTIONS[type].filter((action) => topics.hasRight(caller, action, type, name)));
