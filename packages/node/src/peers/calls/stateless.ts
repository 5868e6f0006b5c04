/** Calls between brokers on behalf of HTTP clients, whose next request may reach another broker. */
import { KEYS_TOPIC } from '@relevo/coordination/carried/entries';
import type { KeyCalls } from '@relevo/coordination/idempotency/key-shard';
import { array, boolean, nothing, number, object, optional, string } from './schema.ts';
import type { Call } from './schema.ts';
import { shardCall } from './shard-call.ts';
import type { ShardCall } from './shard-call.ts';

export interface InGroup {
  readonly group: string;
  readonly topic: string;
}

export interface Span extends Committed {
  readonly to: number;
}

/**
 * A group's committed offset (`from`) in a partition, and the time of the commit, which tells two
 * commits of the same offset apart. Both are -1 if nothing is committed.
 */
export interface Committed {
  readonly partition: number;
  readonly from: number;
  readonly committedMs: number;
}

/**
 * The offset ranges that an HTTP consumer has received in one request. They are leased to it, so
 * that other consumers of its group do not get them while it processes them.
 */
export interface Taken extends InGroup {
  readonly id: string;
  readonly topicId: string;
  readonly spans: readonly Span[];
}

export type GroupProgress = readonly (Committed & { readonly isLeased: boolean })[];

const inGroup = { group: string, topic: string };
const committed = { partition: number, from: number, committedMs: number };
const spans = array(object({ ...committed, to: number }));
const taken = { ...inGroup, id: string, topicId: string, spans };

export const LEASES_PROGRESS: Call<InGroup, GroupProgress> = {
  name: 'leases.progress',
  request: object(inGroup),
  response: array(object({ ...committed, isLeased: boolean })),
};

export const LEASES_ACQUIRE: Call<Taken & { readonly leaseMs: number }, readonly Span[]> = {
  name: 'leases.acquire',
  request: object({ ...taken, leaseMs: number }),
  response: spans,
};

export const LEASES_COMMIT: Call<Taken, boolean> = {
  name: 'leases.commit',
  request: object(taken),
  response: boolean,
};

/** Waits until the called broker has applied the metadata log up to the index in the request. */
export const UNTIL_METADATA: Call<number, void> = {
  name: 'untilMetadata',
  request: number,
  response: nothing,
};

export const KEY_SHARDS: ShardCall<KeyCalls> = shardCall(KEYS_TOPIC, {
  swap: [object({ key: string, expected: optional(string), value: string }), string],
  get: [object({ key: string }), string],
});
