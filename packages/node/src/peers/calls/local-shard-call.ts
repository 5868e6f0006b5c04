/** Declares no JSON calls for a topic's coordinators. Use it if other brokers call them through protobuf instead. */
import type { CoordinatorCallTable } from '@relevo/coordination/shard';
import { defineCallByRequestKind } from './shard-call.ts';
import type { CoordinatorShardCall } from './shard-call.ts';

export const defineLocalCoordinatorCall = <Calls extends CoordinatorCallTable<Calls>>(
  topic: string,
): CoordinatorShardCall<Calls> => defineCallByRequestKind(topic, {});
