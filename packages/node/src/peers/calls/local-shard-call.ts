/** Names the topic of coordinators that other brokers reach only through methods in `proto/`. */
import type { CallTable } from '@relevo/coordination/shard';
import { callByKind } from './shard-call.ts';
import type { ShardCall } from './shard-call.ts';

export const localShardCall = <Calls extends CallTable<Calls>>(topic: string): ShardCall<Calls> =>
  callByKind(topic, {});
