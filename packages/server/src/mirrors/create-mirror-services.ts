/** Wires up mirrors (replication from other clusters) by adapting this broker's services to `@relevo/mirrors`. */
import { ApiError } from '@relevo/base/errors';
import { NO_GROUP_MEMBERSHIP } from '@relevo/groups/group-service';
import { EARLIEST_TIMESTAMP, LATEST_TIMESTAMP } from '@relevo/groups/log-offset-lookup';
import type { LogOffsetLookup } from '@relevo/groups/log-offset-lookup';
import { createMirroringServices } from '@relevo/mirrors/create-mirrors';
import type { CreateMirroringServicesDeps, MirrorServices } from '@relevo/mirrors/create-mirrors';
import type { GroupCoordinators } from '@relevo/node/coordinators/group-coordinators';
import type { ControllerAdminClient } from '@relevo/node/lifecycle/admin-client';
import { callerFromIdentity } from '@relevo/services/core/caller';
import type { Caller } from '@relevo/services/core/caller';
import { SubmittedSchema } from '@relevo/services/schemas/submitted-schema';
import { loadSchemaParsers } from '@relevo/services/schemas/parsed-schemas';
import { checkSubjectName } from '@relevo/services/schemas/schema-service';
import type { SecurityAdmin } from '@relevo/services/security/security-admin';
import { unmatchableAclWarnings } from '@relevo/node/security/unmatchable-acls';
import { buildAclMetadataRecord } from '@relevo/services/security/security-records';
import { listTransactions } from '@relevo/transactions/coordinator/transaction-coordinators';
import type { TransactionCoordinatorRouter } from '@relevo/transactions/coordinator/transaction-coordinators';
import { createTransactionFencer } from './fence-transactions.ts';
import { removeSubscribedMembers } from './remove-readers.ts';

type Adapted =
  | 'callerFor'
  | 'controller'
  | 'groups'
  | 'offsets'
  | 'acls'
  | 'namesInUse'
  | 'schemaParser'
  | 'abortTransactions'
  | 'fenceTransactions';

interface Deps extends Omit<CreateMirroringServicesDeps, Adapted> {
  readonly controller: ControllerAdminClient;
  readonly groups: GroupCoordinators;
  readonly transactions: TransactionCoordinatorRouter;
  readonly offsets: LogOffsetLookup;
  readonly securityAdmin: SecurityAdmin;
}

export function createMirrorServices(deps: Deps): MirrorServices {
  const { controller, groups, offsets, securityAdmin, transactions, ...common } = deps;
  return createMirroringServices({
    ...common,
    callerFor: callerFromIdentity,
    controller: {
      alterMirror: (change, caller: Caller | undefined) =>
        controller.for(caller ?? {}).alterMirror(change),
      commitCheckpoints: (proposals) => controller.commitCheckpoints(proposals),
      alterSchemas: (change) => controller.alterSchemas(change),
      createTopic: (topic) => controller.createTopic(topic),
    },
    groups: {
      list: () => groups.list(),
      locate: (group) => groups.locate(group),
      committedOffsets: (group) =>
        groups
          .call('fetchOffsets', { group, topics: undefined, ...NO_GROUP_MEMBERSHIP })
          .catch((error: unknown) => {
            if (error instanceof ApiError && error.code === 'GROUP_ID_NOT_FOUND') return [];
            throw error;
          }),
      removeReaders: (topics, selectsGroup) =>
        removeSubscribedMembers(groups, topics, selectsGroup),
      beginOffsetRound: (partition, round) => groups.beginOffsetRound(partition, round),
      copyOffsets: (copy) => groups.callHere('copyOffsets', copy),
    },
    offsets: {
      find: (topic, partition, which) =>
        offsets.find(
          topic,
          partition,
          which === 'earliest' ? EARLIEST_TIMESTAMP : LATEST_TIMESTAMP,
        ),
    },
    abortTransactions: async (producerIds) => {
      const open = await listTransactions(transactions, { producerIds, states: ['Ongoing'] });
      // Ignore errors, as a transaction may have ended meanwhile. The caller checks which ones are
      // still open.
      await Promise.allSettled(
        open.transactions.map(({ transactionalId }) =>
          transactions.call(transactionalId, 'abortTransaction', { transactionalId }),
        ),
      );
    },
    fenceTransactions: createTransactionFencer(transactions),
    namesInUse: (type) => namesInUse(deps, type),
    acls: {
      isEnforced: () => securityAdmin.mode === 'enforce',
      unmatchable: unmatchableAclWarnings,
      recordOf: (acl, mirror) => buildAclMetadataRecord(acl, false, mirror),
      alter: (caller, decide) =>
        securityAdmin.alter(caller, ['acls'], decide, '', { searched: [] }),
    },
    schemaParser: {
      loadFormats: loadSchemaParsers,
      checkSubject: checkSubjectName,
      parse: (image, remote) => {
        const settings = { mode: 'IMPORT', normalize: 'false' };
        const candidate = new SubmittedSchema(image, { ...remote, normalize: false }, settings);
        return candidate.toStored(deps.cryptography);
      },
    },
  });
}

async function namesInUse(
  { groups, transactions }: Deps,
  type: 'group' | 'transactionalId',
): Promise<string[]> {
  if (type === 'group') {
    const listed = await groups.list();
    if (listed.missingBrokers.length === 0) return listed.groups.map(({ group }) => group);
  } else {
    const listed = await listTransactions(transactions, {});
    if (listed.missingBrokers.length === 0)
      return listed.transactions.map(({ transactionalId }) => transactionalId);
  }
  throw new ApiError('COORDINATOR_NOT_AVAILABLE', 'ACLs wait until all coordinators here answer');
}
