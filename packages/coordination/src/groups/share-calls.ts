/** The group coordinator's requests for share groups (KIP-932). Other brokers forward them to the coordinator. */
import type { ReaderReport } from '@relevo/domain/reader-report';
import type { GroupClientIdentity } from './callers.ts';
import type { TopicPartitions } from './topic-catalog.ts';

/**
 * A share group heartbeat (KIP-932). It can fail with:
 *
 * - UNKNOWN_MEMBER_ID, FENCED_MEMBER_EPOCH: join again with epoch 0. The member keeps its records.
 * - GROUP_ID_NOT_FOUND: the id belongs to a consumer group.
 * - GROUP_MAX_SIZE_REACHED, and the retriable codes of coordinators.
 */
export interface ShareHeartbeat {
  readonly group: string;
  readonly memberId: string;
  /** 0 to join, -1 to leave (both are idempotent), otherwise the member epoch from the last response. */
  readonly memberEpoch: number;
  /** The member's rack, or undefined if it has not changed. */
  readonly rack: string | undefined;
  /** The subscribed topics, or undefined if unchanged. A join must have the list, but it may be empty. */
  readonly topics: readonly string[] | undefined;
  readonly caller: GroupClientIdentity;
  /** What the worker knows about its own progress; undefined if it has nothing to report. */
  readonly report?: ReaderReport | undefined;
}

export interface ShareHeartbeatAnswer {
  readonly memberId: string;
  readonly memberEpoch: number;
  readonly heartbeatIntervalMs: number;
  readonly sessionTimeoutMs: number;
  /** All partitions of the member's topics. Undefined: unchanged. */
  readonly assignment: readonly TopicPartitions[] | undefined;
}

export interface ShareMemberDescription {
  readonly memberId: string;
  readonly memberEpoch: number;
  readonly caller: GroupClientIdentity;
  readonly rack: string | undefined;
  readonly topics: readonly string[];
  readonly assignment: readonly TopicPartitions[];
  readonly silentMs: number;
  readonly report?: ReaderReport | undefined;
}

export interface ShareGroupDescription {
  readonly group: string;
  readonly state: 'Empty' | 'Stable';
  readonly epoch: number;
  readonly members: readonly ShareMemberDescription[];
  /** When the last member left, or the group was created without any, in ms since 1970. Undefined while it has members. */
  readonly idleSinceMs?: number | undefined;
}

export interface BlockShareGroupJoinsRequest {
  readonly group: string;
  /** The topics whose start offsets will be set. Unless this is empty, the share group is created if needed. */
  readonly topicIds: readonly string[];
}

export interface ShareGroupCalls {
  readonly shareHeartbeat: [ShareHeartbeat, ShareHeartbeatAnswer];
  readonly describeShareGroup: [{ readonly group: string }, ShareGroupDescription];
  /**
   * Keeps members from joining a share group while an operator changes its offsets. Fails with
   * NON_EMPTY_GROUP if it has members. The lock expires after 30 s, or when the coordinator
   * changes.
   */
  readonly lockShareGroup: [BlockShareGroupJoinsRequest, { readonly exists: boolean }];
  /** Releases a lock from `lockShareGroup`. If `deletes` is true, it also deletes the group. */
  readonly unlockShareGroup: [{ readonly group: string; readonly deletes: boolean }, undefined];
}

const SHARE_CALLS: Readonly<Record<keyof ShareGroupCalls, true>> = {
  shareHeartbeat: true,
  describeShareGroup: true,
  lockShareGroup: true,
  unlockShareGroup: true,
};

export const isShareCall = (kind: string): kind is keyof ShareGroupCalls =>
  Object.hasOwn(SHARE_CALLS, kind);
