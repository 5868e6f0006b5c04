/** Gives `@relevo/mirrors` the services of this broker, through the interfaces that it declares. */
import { createMirrors } from '@relevo/mirrors/create-mirrors';
import type { CreateMirrorsDeps, MirrorServices } from '@relevo/mirrors/create-mirrors';
import type { Groups } from '../../coordinators/groups.ts';
import type { ControllerAdminClient } from '../../lifecycle/admin-client.ts';
import { callerFor } from '../core/caller.ts';
import type { Caller } from '../core/caller.ts';
import { NO_MEMBER } from '../groups/group-service.ts';
import { EARLIEST, LATEST } from '../groups/log-offsets.ts';
import type { LogOffsets } from '../groups/log-offsets.ts';
import { Candidate } from '../schemas/candidate.ts';
import { loadFormats } from '../schemas/parsed-schemas.ts';
import { checkSubject } from '../schemas/schemas.ts';
import type { SecurityAdmin } from '../security/security-admin.ts';
import { aclRecord } from '../security/security-records.ts';
import { TIMELINES_LEVEL } from '@relevo/controller/features';
import { isObsoleteState } from '@relevo/controller/mirror-moments';
import { ChunkShard } from '@relevo/coordination/mirrors/chunk-shard';
import type { ChunkCalls } from '@relevo/coordination/mirrors/chunk-shard';
import type { NodeConfig } from '../../config/node-config.ts';
import { Coordinators } from '../../coordinators/coordinators.ts';
import type { CoordinatorsDeps } from '../../coordinators/coordinators.ts';
import { CHUNK_SHARDS } from '../../peers/calls/mirrors.ts';
import { listTransactions } from '../../transactions/transaction-coordinators.ts';
import type { TransactionCoordinators } from '../../transactions/transaction-coordinators.ts';
import { brokerId } from '@relevo/base/ids';

export type Mirrors = MirrorServices['mirrors'];
export type SourceMoments = MirrorServices['sourceMoments'];

type Adapted =
  | 'callerFor'
  | 'controller'
  | 'groups'
  | 'offsets'
  | 'acls'
  | 'schemaParser'
  | 'chunks'
  | 'abortTransactions';

interface Deps extends Omit<CreateMirrorsDeps, Adapted> {
  readonly controller: ControllerAdminClient;
  readonly groups: Groups;
  readonly chunks: Coordinators<ChunkCalls>;
  readonly transactions: TransactionCoordinators;
  readonly offsets: LogOffsets;
  readonly securityAdmin: SecurityAdmin;
}

export function createMirrorServices(deps: Deps): MirrorServices {
  const { controller, groups, offsets, securityAdmin, chunks, transactions, ...common } = deps;
  return createMirrors({
    ...common,
    callerFor,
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
        groups.call('fetchOffsets', { group, topics: undefined, ...NO_MEMBER }),
      beginOffsetRound: (partition, round) => groups.beginOffsetRound(partition, round),
      copyOffsets: (copy) => groups.callHere('copyOffsets', copy),
    },
    offsets: {
      find: (topic, partition, which) =>
        offsets.find(topic, partition, which === 'earliest' ? EARLIEST : LATEST),
    },
    chunks: {
      read: (chunk) => chunks.call(chunk.mirror, 'read', chunk),
      write: (chunk) => chunks.call(chunk.mirror, 'write', chunk),
    },
    abortTransactions: async (producerIds) => {
      const open = await listTransactions(transactions, { producerIds, states: ['Ongoing'] });
      // One may end by itself meanwhile. The caller sees in the partitions which are still open.
      await Promise.allSettled(
        open.transactions.map(({ transactionalId }) =>
          transactions.call(transactionalId, 'abortTransaction', { transactionalId }),
        ),
      );
    },
    acls: {
      isEnforced: () => securityAdmin.mode === 'enforce',
      recordOf: (acl, mirror) => aclRecord(acl, false, mirror),
      alter: (caller, decide) => securityAdmin.alter(caller, ['acls'], decide, '', []),
    },
    schemaParser: {
      loadFormats,
      checkSubject,
      parse: (image, remote) => {
        const settings = { mode: 'IMPORT', normalize: 'false' };
        const candidate = new Candidate(image, { ...remote, normalize: false }, settings);
        return candidate.toStored(deps.cryptography);
      },
    },
  });
}

/** Runs the coordinator that stores the state of mirrors' sources. */
export function createChunks(config: NodeConfig, deps: CoordinatorsDeps): Coordinators<ChunkCalls> {
  const replicationSetting = 'offsets.topic.replication.factor';
  return new Coordinators<ChunkCalls>(deps, {
    call: CHUNK_SHARDS,
    brokerId: brokerId(config['node.id']),
    level: TIMELINES_LEVEL,
    partitions: 1,
    replicationFactor: config[replicationSetting],
    segmentBytes: config['offsets.topic.segment.bytes'],
    names: { feature: "mirrors' moments", key: 'mirror', replicationSetting },
    newShard: () =>
      new ChunkShard((mirror, stateId) => isObsoleteState(deps.image(), mirror, stateId)),
  });
}
