/** Collects what a follower has to tell one leader, and sends it when the event-loop turn ends. */
import type { Clock, RpcStreamSender } from '@relevo/base/ports';
import type { DiskFullness } from '@relevo/log/files/disk-space-reserve-guard';
import type { ReportedLogPosition } from '@relevo/replication/divergence';
import { followerMessage, followerPosition } from '@relevo/rpc/gen/cluster/replication';
import type {
  DamagedPart,
  FollowerMessage,
  FollowerPosition,
  LeaderMessage,
  PartitionKey,
} from '@relevo/rpc/gen/cluster/replication';
import type { FollowerReads } from '../follower-reads.ts';
import type { FollowerRole, Partition } from '../partition.ts';
import type { ExcessClientLatencyMonitor } from '@relevo/replication/excess-client-latency-monitor';
import type { FollowerLogStartAdvancer } from './follower-log-start-advancer.ts';
import type { EndOfTurnQueue } from '../end-of-turn-queue.ts';

/** The flow-control window: how many bytes the leader may have sent that this follower has not appended yet. */
export const REPLICATION_WINDOW_BYTES: number = 16 * 1024 * 1024;
/**
 * Flow-control credit is returned to the leader in portions of this size, or with the next
 * acknowledgement.
 */
const CREDIT_PORTION_BYTES = REPLICATION_WINDOW_BYTES / 8;
/**
 * The most partition positions (subscriptions and acknowledgements) in one message to the leader.
 */
const POSITIONS_MAX = 1_000;

export interface FollowerToLeaderOutboxDeps {
  readonly clock: Clock;
  readonly turn: EndOfTurnQueue;
  readonly starts: FollowerLogStartAdvancer;
  readonly latency: ExcessClientLatencyMonitor;
  readonly space: DiskFullness;
  readonly followerReads: FollowerReads | undefined;
}

interface Subscribed {
  readonly handle: number;
  readonly partition: Partition;
  readonly role: FollowerRole;
}

export class FollowerToLeaderOutbox {
  readonly #deps: FollowerToLeaderOutboxDeps;
  readonly #stream: () => RpcStreamSender<FollowerMessage> | undefined;
  /**
   * Whether the leader has sent throttled data for a new replica here. If so, messages to it report
   * the strain: how much this broker's clients are slowed down.
   */
  #isThrottled = false;
  /** How full this broker's disk is, as last reported to the leader. */
  #reportedDiskFullness: DiskFullness = { isDiskFull: false, isReserveUsed: false };
  // Contents of the next message.
  #positions: FollowerPosition[] = [];
  readonly #toAcknowledge = new Set<Subscribed>();
  #unsubscribe: PartitionKey[] = [];
  #damaged: DamagedPart[] = [];
  #credit = 0;
  #answersKeepAlive = false;

  constructor(
    deps: FollowerToLeaderOutboxDeps,
    stream: () => RpcStreamSender<FollowerMessage> | undefined,
  ) {
    this.#deps = deps;
    this.#stream = stream;
  }

  /** Schedules a reply if the leader's message is a keep-alive that needs one, or the disk-full state changed. */
  received(message: LeaderMessage): void {
    this.#isThrottled ||= message.pace > 0;
    this.#answersKeepAlive ||= message.parts.length === 0 && this.#deps.followerReads !== undefined;
    if (this.#hasDiskStateChanged || this.#answersKeepAlive) this.#deps.turn.defer(this.#flush);
  }

  subscribe({ handle, partition, role }: Subscribed, position: ReportedLogPosition): void {
    this.#positions.push({
      handle,
      subscribe: { topicId: partition.topicId, partition: partition.number },
      leaderEpoch: role.replica.leaderEpoch,
      syncedEndOffset: position.endOffset,
      lastEpoch: position.lastEpoch,
      hadCleanEnd: partition.state.hadCleanEnd,
      ...this.#startsOf(partition, role),
    });
    this.#deps.turn.defer(this.#flush);
  }

  unsubscribe({ topicId, number }: Partition): void {
    this.#unsubscribe.push({ topicId, partition: number });
    this.#deps.turn.defer(this.#flush);
  }

  /** Schedules a report of the log's durable end offset to the leader, for the end of this event-loop turn. */
  acknowledge(followed: Subscribed): void {
    this.#toAcknowledge.add(followed);
    this.#deps.turn.defer(this.#flush);
  }

  dropAcknowledgement(followed: Subscribed): void {
    this.#toAcknowledge.delete(followed);
  }

  /** Reports damaged batches to the leader, which then checks its log. */
  reportDamage({ partition, role }: Subscribed): void {
    const { topicId, number, logEndOffset: offset } = partition;
    const { leaderEpoch } = role.replica;
    this.#damaged.push({ partition: { topicId, partition: number }, leaderEpoch, offset });
    this.#deps.turn.defer(this.#flush);
  }

  giveCredit(bytes: number): void {
    this.#credit += bytes;
    if (this.#credit >= CREDIT_PORTION_BYTES) this.#deps.turn.defer(this.#flush);
  }

  /** Drops unsent messages after the stream has broken. Reports of damage are kept for the next stream. */
  clear(): void {
    this.#positions = [];
    this.#toAcknowledge.clear();
    this.#unsubscribe = [];
    this.#credit = 0;
  }

  get #hasDiskStateChanged(): boolean {
    const { isDiskFull, isReserveUsed } = this.#deps.space;
    return (
      isDiskFull !== this.#reportedDiskFullness.isDiskFull ||
      isReserveUsed !== this.#reportedDiskFullness.isReserveUsed
    );
  }

  #startsOf(partition: Partition, role: FollowerRole): ReturnType<FollowerReads['report']> {
    const localLogStartOffset = this.#deps.starts.saved(partition);
    const reported = this.#deps.followerReads?.report(partition, role, localLogStartOffset);
    return reported ?? { logStartOffset: localLogStartOffset, readableFrom: undefined };
  }

  readonly #flush = (): void => {
    const stream = this.#stream();
    if (stream === undefined) return;
    for (const { handle, role, partition } of this.#toAcknowledge) {
      this.#positions.push(
        followerPosition({
          handle,
          leaderEpoch: role.replica.leaderEpoch,
          syncedEndOffset: role.replica.syncedEndOffset,
          ...this.#startsOf(partition, role),
        }),
      );
    }
    this.#toAcknowledge.clear();
    const positions = this.#positions;
    const unsubscribe = this.#unsubscribe;
    const damaged = this.#damaged;
    const creditBytes = this.#credit;
    const isIdle = positions.length === 0 && unsubscribe.length === 0 && damaged.length === 0;
    if (isIdle && creditBytes === 0 && !this.#hasDiskStateChanged && !this.#answersKeepAlive)
      return;
    this.#answersKeepAlive = false;
    const { isDiskFull, isReserveUsed } = this.#deps.space;
    this.#reportedDiskFullness = { isDiskFull, isReserveUsed };
    this.#positions = [];
    this.#unsubscribe = [];
    this.#damaged = [];
    this.#credit = 0;
    const { clock, latency } = this.#deps;
    const strainPercent = this.#isThrottled
      ? Math.ceil(100 * latency.latencyRatio(clock.monotonicMs()))
      : 0;
    // One message may both unsubscribe from a partition and subscribe to it again. That works
    // because the leader handles `unsubscribe` first.
    stream.send(
      followerMessage({
        positions: positions.splice(0, POSITIONS_MAX),
        unsubscribe,
        creditBytes,
        damaged,
        strainPercent,
        isDiskFull,
        isReserveUsed,
      }),
    );
    while (positions.length > 0) {
      stream.send(
        followerMessage({
          positions: positions.splice(0, POSITIONS_MAX),
          strainPercent,
          ...this.#reportedDiskFullness,
        }),
      );
    }
  };
}
