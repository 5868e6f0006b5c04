/** A placeholder for coordinators that other brokers call through protobuf methods, and not through JSON calls. */
import type { CallTable } from '@relevo/coordination/shard';
import { callByKind } from './shard-call.ts';
import type { ShardCall } from './shard-call.ts';

export const localShardCall = <Calls extends CallTable<Calls>>(topic: string): ShardCall<Calls> =>
  callByKind(topic, {});
