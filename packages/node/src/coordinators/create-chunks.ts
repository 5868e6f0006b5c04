/** Sets up the storage for mirrors' snapshots of a source cluster's consumer groups, queues and MQTT sessions. */
import { brokerId } from '@relevo/base/ids';
import { createRpcRoute } from '@relevo/base/ports';
import { isMirrorSnapshotObsolete } from '@relevo/controller/mirrors/mirror-moments';
import {
  MIRROR_STATE_CHUNKS_TOPIC,
  MirrorStateChunkShard,
} from '@relevo/coordination/mirrors/chunk-shard';
import type { MirrorStateChunkCalls } from '@relevo/coordination/mirrors/chunk-shard';
import type { CreateMirroringServicesDeps } from '@relevo/mirrors/create-mirrors';
import { MirrorPeersService as methods, storedChunk } from '@relevo/rpc/gen/cluster/mirror-peers';
import type { NodeComponent } from '../component.ts';
import type { NodeConfig } from '../config/node-config.ts';
import { defineLocalCoordinatorCall } from '../peers/calls/local-shard-call.ts';
import { InternalTopicCoordinatorRouter } from './internal-topic-coordinator-router.ts';
import type { CoordinatorRouterDeps } from './internal-topic-coordinator-router.ts';

const DEADLINE_MS = 10_000;
const METHODS = { read: methods.readChunk, write: methods.writeChunk };

export function createMirrorSnapshotChunkStore(
  config: NodeConfig,
  deps: CoordinatorRouterDeps,
): Pick<CreateMirroringServicesDeps, 'chunks'> & { readonly component: NodeComponent } {
  const replicationSetting = 'offsets.topic.replication.factor';
  const coordinators = new InternalTopicCoordinatorRouter<MirrorStateChunkCalls>(deps, {
    call: defineLocalCoordinatorCall<MirrorStateChunkCalls>(MIRROR_STATE_CHUNKS_TOPIC),
    brokerId: brokerId(config['node.id']),
    partitions: 1,
    replicationFactor: config[replicationSetting],
    segmentBytes: config['offsets.topic.segment.bytes'],
    names: { feature: "mirrors' moments", key: 'mirror', replicationSetting },
    newShard: () =>
      new MirrorStateChunkShard((mirror, stateId) =>
        isMirrorSnapshotObsolete(deps.image(), mirror, stateId),
      ),
  });
  const call = async (
    kind: keyof MirrorStateChunkCalls,
    chunk: MirrorStateChunkCalls['read'][0],
  ): Promise<Uint8Array> => {
    const { brokerId: broker } = await coordinators.locate(chunk.mirror);
    return (await deps.brokerCalls.call(broker, METHODS[kind], storedChunk(chunk), DEADLINE_MS))
      .content;
  };
  return {
    chunks: { read: (chunk) => call('read', chunk), write: (chunk) => call('write', chunk) },
    component: {
      name: "the state of mirrors' sources",
      routes: () =>
        (['read', 'write'] as const).map((kind) =>
          createRpcRoute(METHODS[kind], async (chunk) => ({
            ...chunk,
            content: await coordinators.callHere(chunk.mirror, kind, chunk),
          })),
        ),
      stop: () => coordinators.stop(),
    },
  };
}
