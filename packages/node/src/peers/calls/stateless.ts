/** Calls between brokers on behalf of HTTP clients, whose next request may reach another broker. */
import { KEYS_TOPIC } from '@relevo/coordination/carried/entries';
import type { KeyCalls } from '@relevo/coordination/idempotency/key-shard';
import { array, boolean, nothing, number, object, optional, string } from './schema.ts';
import type { CallDefinition } from './schema.ts';
import { shardCall } from './shard-call.ts';
import type { ShardCall } from './shard-call.ts';

export interface GroupTopicRef {
  readonly group: string;
  readonly topic: string;
}

export interface PartitionSpan extends CommittedPosition {
  readonly to: number;
}

/**
 * A group's committed offset (`from`) in a partition, and the time of the commit, which tells two
 * commits of the same offset apart. Both are -1 if nothing is committed.
 */
export interface CommittedPosition {
  readonly partition: number;
  readonly from: number;
  readonly committedMs: number;
}

/**
 * The offset ranges that an HTTP consumer has received in one request. They are leased to it, so
 * that other consumers of its group do not get them while it processes them.
 */
export interface TakenRanges extends GroupTopicRef {
  readonly id: string;
  readonly topicId: string;
  readonly spans: readonly PartitionSpan[];
}

export type GroupProgress = readonly (CommittedPosition & { readonly isLeased: boolean })[];

const inGroup = { group: string, topic: string };
const committed = { partition: number, from: number, committedMs: number };
const spans = array(object({ ...committed, to: number }));
const taken = { ...inGroup, id: string, topicId: string, spans };

export const LEASES_PROGRESS: CallDefinition<GroupTopicRef, GroupProgress> = {
  name: 'leases.progress',
  request: object(inGroup),
  response: array(object({ ...committed, isLeased: boolean })),
};

export const LEASES_ACQUIRE: CallDefinition<
  TakenRanges & { readonly leaseMs: number },
  readonly PartitionSpan[]
> = {
  name: 'leases.acquire',
  request: object({ ...taken, leaseMs: number }),
  response: spans,
};

export const LEASES_COMMIT: CallDefinition<TakenRanges, boolean> = {
  name: 'leases.commit',
  request: object(taken),
  response: boolean,
};

/** Waits until the called broker has applied the metadata log up to the index in the request. */
export const AWAIT_METADATA_CALL: CallDefinition<number, void> = {
  name: 'untilMetadata',
  request: number,
  response: nothing,
};

export const IDEMPOTENCY_SHARD_CALL: ShardCall<KeyCalls> = shardCall(KEYS_TOPIC, {
  swap: [object({ key: string, expected: optional(string), value: string }), string],
  get: [object({ key: string }), string],
});
