/** Declares no JSON calls for a topic's coordinators. Use it if other brokers call them through protobuf instead. */
import type { CallTable } from '@relevo/coordination/shard';
import { callByKind } from './shard-call.ts';
import type { ShardCall } from './shard-call.ts';

export const localShardCall = <Calls extends CallTable<Calls>>(topic: string): ShardCall<Calls> =>
  callByKind(topic, {});
