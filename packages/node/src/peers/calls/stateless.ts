/** Calls between brokers on behalf of HTTP clients, whose next request may reach another broker. */
import { IDEMPOTENCY_KEYS_TOPIC } from '@relevo/coordination/carried/entries';
import type { IdempotencyKeyCalls } from '@relevo/coordination/idempotency/key-shard';
import { array, boolean, nothing, number, object, optional, string } from './schema.ts';
import type { BrokerCallDefinition } from './schema.ts';
import { defineCoordinatorShardCall } from './shard-call.ts';
import type { CoordinatorShardCall } from './shard-call.ts';

export interface GroupTopicRef {
  readonly group: string;
  readonly topic: string;
}

export interface LeasedPartitionRange extends CommittedOffsetWithTime {
  readonly to: number;
}

/**
 * A group's committed offset (`from`) in a partition, and the time of the commit, which tells two
 * commits of the same offset apart. Both are -1 if nothing is committed.
 */
export interface CommittedOffsetWithTime {
  readonly partition: number;
  readonly from: number;
  readonly committedMs: number;
}

/**
 * The offset ranges that an HTTP consumer has received in one request. They are leased to it, so
 * that other consumers of its group do not get them while it processes them.
 */
export interface LeasedOffsetRanges extends GroupTopicRef {
  readonly id: string;
  readonly topicId: string;
  readonly spans: readonly LeasedPartitionRange[];
  /** Whether the group's offsets expire. Default: false. */
  readonly temporary?: boolean | undefined;
}

export type CommittedOffsetsWithLeaseState = readonly (CommittedOffsetWithTime & {
  readonly isLeased: boolean;
})[];

const inGroup = { group: string, topic: string };
const committed = { partition: number, from: number, committedMs: number };
const spans = array(object({ ...committed, to: number }));
const taken = { ...inGroup, id: string, topicId: string, spans, temporary: optional(boolean) };

export const OFFSET_LEASES_PROGRESS_CALL: BrokerCallDefinition<
  GroupTopicRef,
  CommittedOffsetsWithLeaseState
> = {
  name: 'leases.progress',
  request: object(inGroup),
  response: array(object({ ...committed, isLeased: boolean })),
};

export const OFFSET_LEASES_ACQUIRE_CALL: BrokerCallDefinition<
  LeasedOffsetRanges & { readonly leaseMs: number },
  readonly LeasedPartitionRange[]
> = {
  name: 'leases.acquire',
  request: object({ ...taken, leaseMs: number }),
  response: spans,
};

export const OFFSET_LEASES_COMMIT_CALL: BrokerCallDefinition<
  LeasedOffsetRanges & { readonly user?: string | undefined },
  boolean
> = {
  name: 'leases.commit',
  request: object({ ...taken, user: optional(string) }),
  response: boolean,
};

/** Waits until the called broker has applied the metadata log up to the index in the request. */
export const AWAIT_METADATA_CALL: BrokerCallDefinition<number, void> = {
  name: 'untilMetadata',
  request: number,
  response: nothing,
};

export const IDEMPOTENCY_KEY_COORDINATOR_CALL: CoordinatorShardCall<IdempotencyKeyCalls> =
  defineCoordinatorShardCall(IDEMPOTENCY_KEYS_TOPIC, {
    swap: [object({ key: string, expected: optional(string), value: string }), string],
    get: [object({ key: string }), string],
  });
