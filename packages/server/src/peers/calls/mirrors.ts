/** Calls to the coordinator that stores the state of mirrors' sources. */
import { CHUNKS_TOPIC } from '@relevo/coordination/mirrors/chunk-shard';
import type { ChunkCalls } from '@relevo/coordination/mirrors/chunk-shard';
import { bytes, number, object, string } from './schema.ts';
import { shardCall } from './shard-call.ts';
import type { ShardCall } from './shard-call.ts';

const chunkId = { mirror: string, stateId: string, number };

export const CHUNK_SHARDS: ShardCall<ChunkCalls> = shardCall(CHUNKS_TOPIC, {
  write: [object({ ...chunkId, bytes }), bytes],
  read: [object(chunkId), bytes],
});
