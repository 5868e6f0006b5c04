/** Commits and reads the offsets of a group, as one of its members. */
import { ERROR_CODE_TABLE, errorCodeFromWireNumber } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { FAILOVER_RETRY, backoffMs } from '@relevo/base/retry';
import { GroupsService, committedOffset } from '@relevo/rpc/gen/client/groups';
import type { CommittedOffset, MemberResponse } from '@relevo/rpc/gen/client/groups';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import {
  RelevoError,
  brokerError,
  toRelevoError,
  isRetriable,
} from '@relevo/client-connection/errors';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import { withTimeoutAndSignal, sleepUnlessAborted } from '@relevo/client-connection/waiting';
import { assignmentFromPartitions } from '@relevo/client-core/group/group-member-state-machine';
import type { AssignedTopicPartition } from '@relevo/client-core/group/group-member-state-machine';
import type { ConsumerGroupMembership } from './consumer-group-membership.ts';

/** A group's committed offset for one partition. */
export interface GroupOffset extends TopicPartition {
  /** The next offset to read: the offset of the last processed record + 1. */
  readonly offset: number;
  /** `leaderEpoch` of the last processed record, to detect a truncated log. Default: unknown. */
  readonly leaderEpoch?: number;
  /** Any text, up to `offset.metadata.max.bytes` of the brokers (4,096). Default: empty. */
  readonly metadata?: string;
}

export interface GroupOffsetWithTopicId extends GroupOffset {
  /** The id of the topic that was read. By now, its name may belong to a re-created topic. */
  readonly topicId: string;
}

const TIMEOUT_MS = 30_000;
/** Offsets per request, so that a request with long metadata is still small. */
export const OFFSETS_PER_REQUEST_MAX = 200;

/** Partition errors that are normally retriable, but for which retrying an offset commit cannot help. */
const FINAL: ReadonlySet<ErrorCode> = new Set(['UNKNOWN_TOPIC_OR_PARTITION', 'STALE_MEMBER_EPOCH']);

export class MemberOffsetsClient {
  /** Whether the last fetch of offsets was refused because of an open transaction. */
  isUnstable = false;
  readonly #group: string;
  readonly #ports: ClientPorts;
  readonly #membership: ConsumerGroupMembership;
  /** The latest commit. Commits run one at a time, so that a retry cannot overwrite a newer offset. */
  #lastCommit: Promise<void> = Promise.resolve();

  constructor(group: string, ports: ClientPorts, membership: ConsumerGroupMembership) {
    this.#group = group;
    this.#ports = ports;
    this.#membership = membership;
  }

  /**
   * Rejects with FENCED_MEMBER_EPOCH or UNKNOWN_MEMBER_ID if the partitions may belong to others by now, and with
   * UNKNOWN_TOPIC_OR_PARTITION if a topic was deleted. The offsets of other topics are committed then.
   */
  commit(offsets: readonly GroupOffsetWithTopicId[]): Promise<void> {
    // Read the member epoch before queueing behind earlier commits. If a partition is revoked in
    // the meantime, the old epoch makes the coordinator reject this commit.
    const { round, epoch } = this.#membership;
    const done = this.#lastCommit.then(async () => {
      let gone: RelevoError | undefined;
      for (let at = 0; at < offsets.length; at += OFFSETS_PER_REQUEST_MAX) {
        try {
          await this.#commit(offsets.slice(at, at + OFFSETS_PER_REQUEST_MAX), round, epoch);
        } catch (error) {
          if (!(error instanceof RelevoError && isTopicDeletedError(error))) throw error;
          gone ??= error;
        }
      }
      if (gone !== undefined) throw gone;
    });
    this.#lastCommit = done.catch(() => undefined);
    return done;
  }

  /** Resolves when all commits started so far have succeeded or failed. */
  settled(): Promise<void> {
    return this.#lastCommit;
  }

  /** Partitions without a committed offset are missing. Waits while a transaction may still change an offset (KIP-447). */
  async fetch(partitions: readonly AssignedTopicPartition[]): Promise<readonly CommittedOffset[]> {
    const { round } = this.#membership;
    const { topics } = assignmentFromPartitions(partitions);
    const what = `reading the offsets of group "${this.#group}"`;
    return this.#retrying(what, round, async () => {
      const { memberId, epoch: memberEpoch, link } = this.#membership;
      const request = { group: this.#group, memberId, memberEpoch, topics, requireStable: true };
      try {
        const { offsets } = await link.call(GroupsService.fetchOffsets, request);
        this.isUnstable = false;
        return offsets;
      } catch (error) {
        this.isUnstable = toRelevoError(what, error).code === 'UNSTABLE_OFFSET_COMMIT';
        throw error;
      }
    });
  }

  async #commit(
    offsets: readonly GroupOffsetWithTopicId[],
    round: number,
    epoch: number,
  ): Promise<void> {
    const what = `committing offsets of group "${this.#group}"`;
    await this.#retrying(what, round, async (leftMs) => {
      const { error, message, commit } = await this.#ask(offsets, epoch, leftMs);
      if (error !== 0) throw brokerError(what, error, message);
      const refusals = commit?.errors ?? [];
      // If several partitions failed, prefer to throw a retriable error, so the commit is retried.
      const isHopeful = ({ error: each }: { readonly error: number }): boolean =>
        ERROR_CODE_TABLE[errorCodeFromWireNumber(each)].retriable &&
        !FINAL.has(errorCodeFromWireNumber(each));
      const refused = refusals.find(isHopeful) ?? refusals[0];
      if (refused === undefined) return;
      const { topic, partition } = refused;
      const where = `${what}: ${topic}-${partition}`;
      // A retry would send the same member epoch and fail again, so report the member as fenced.
      if (errorCodeFromWireNumber(refused.error) === 'STALE_MEMBER_EPOCH') {
        throw new RelevoError('FENCED_MEMBER_EPOCH', `${where} may have another owner by now`);
      }
      throw brokerError(where, refused.error, refused.message);
    });
  }

  #ask(
    offsets: readonly GroupOffsetWithTopicId[],
    memberEpoch: number,
    timeoutMs: number,
  ): Promise<MemberResponse> {
    const { memberId, link, temporary } = this.#membership;
    const value = {
      group: this.#group,
      memberId,
      memberEpoch,
      temporary,
      offsets: offsets.map((offset) => committedOffset(offset)),
    };
    const answered = Promise.withResolvers<MemberResponse>();
    link.send({ case: 'commit', value }, (answer) => {
      if (answer !== undefined) answered.resolve(answer);
      else answered.reject(unreachable(this.#group));
    });
    const onTimeout = (): RelevoError => unreachable(this.#group);
    return withTimeoutAndSignal(answered, { timers: this.#ports.timers, timeoutMs, onTimeout });
  }

  async #retrying<Result>(
    what: string,
    round: number,
    call: (leftMs: number) => Promise<Result>,
  ): Promise<Result> {
    const { clock, random, timers } = this.#ports;
    const endMs = clock.monotonicMs() + TIMEOUT_MS;
    let refusals = 0;
    for (;;) {
      // Fail if the consumer dropped out of the group during this call, even if it has rejoined.
      if (round !== this.#membership.round || this.#membership.epoch === 0) {
        const message = `${what}: the consumer is not a member any more, and its partitions may have other owners`;
        throw new RelevoError('FENCED_MEMBER_EPOCH', message);
      }
      try {
        return await call(Math.max(1, endMs - clock.monotonicMs()));
      } catch (error) {
        const failure = toRelevoError(what, error);
        const isHopeful =
          !isTopicDeletedError(failure) && (failure.retriable || isRetriable(error));
        const waitMs = backoffMs(FAILOVER_RETRY, refusals++, random);
        if (!isHopeful || clock.monotonicMs() + waitMs >= endMs) throw failure;
        const { link } = this.#membership;
        if (link.isClosed) throw failure;
        if (link.isOpen) await sleepUnlessAborted(timers, waitMs);
        else {
          // Retry as soon as the stream reopens, and reset the backoff: the coordinator is likely
          // new.
          await Promise.race([sleepUnlessAborted(timers, waitMs), link.opened()]);
          if (link.isOpen) refusals = 0;
        }
      }
    }
  }
}

const unreachable = (group: string): RelevoError =>
  new RelevoError('TIMED_OUT', `the coordinator of group "${group}" did not answer`, {
    outcomeUnknown: true,
  });

/** Whether an error means that the partition's topic was deleted. */
export const isTopicDeletedError = (error: unknown): boolean =>
  error instanceof RelevoError && error.code === 'UNKNOWN_TOPIC_OR_PARTITION';

/** The coordinator does not accept this member any more. */
export const isMemberFencedError = ({ code }: RelevoError): boolean =>
  code === 'FENCED_MEMBER_EPOCH' || code === 'UNKNOWN_MEMBER_ID' || code === 'GROUP_ID_NOT_FOUND';
