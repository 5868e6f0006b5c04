/** Declares an empty set of inter-broker JSON calls, for coordinators that have their own protobuf methods. */
import type { CallTable } from '@relevo/coordination/shard';
import { callByKind } from './shard-call.ts';
import type { ShardCall } from './shard-call.ts';

export const localShardCall = <Calls extends CallTable<Calls>>(topic: string): ShardCall<Calls> =>
  callByKind(topic, {});
