/**
 * Receives the lowest committed offsets of the partitions led here from the group coordinators, so
 * that retention can keep unread records. The minimum is unknown until all coordinators have
 * reported: after an election, and after a partition was idle, since idle partitions get no
 * reports.
 */
import { ApiError } from '@relevo/base/errors';
import { brokerEpoch, brokerId } from '@relevo/base/ids';
import type { LeaderEpoch, Offset } from '@relevo/base/ids';
import { checkCallerMatchesClaimedNode } from '@relevo/base/node-caller';
import { createRpcRoute } from '@relevo/base/ports';
import type { Clock, RpcRoute } from '@relevo/base/ports';
import type { ClusterImage } from '@relevo/controller/image';
import { GROUPS_TOPIC, SHARE_STATE_TOPIC } from '@relevo/domain/groups-topic';
import { MinCommittedOffsets, lowerMinOffset } from '@relevo/replication/min-committed-offsets';
import type {
  MinOffsetReport,
  GroupMinOffset,
  MinCommittedOffset,
} from '@relevo/replication/min-committed-offsets';
import {
  GroupFloorsService as methods,
  reportFloorsResponse,
  type PartitionFloor,
  type ReportFloorsRequest,
  type ReportFloorsResponse,
} from '@relevo/rpc/gen/cluster/group-floors';
import type { LeaderRole } from '../leader-role.ts';
import { MIN_COMMITTED_REPORT_PARTITIONS_MAX } from '../partition-io.ts';
import type { LocalReplicaRegistry } from '../local-replica-registry.ts';
import type { Partition } from '../partition.ts';

type CoordinatorTopic = typeof GROUPS_TOPIC | typeof SHARE_STATE_TOPIC;

export interface MinOffsetReportsDeps {
  readonly clock: Clock;
  readonly table: LocalReplicaRegistry;
  readonly image: () => ClusterImage;
}

export class MinCommittedOffsetReports {
  readonly #deps: MinOffsetReportsDeps;
  /**
   * The minimum committed offsets that group coordinators have reported for each partition that
   * this broker leads. They are forgotten when the broker stops leading the partition.
   */
  readonly #minOffsets = new WeakMap<LeaderRole, Record<CoordinatorTopic, MinCommittedOffsets>>();

  constructor(deps: MinOffsetReportsDeps) {
    this.#deps = deps;
  }

  routes(): RpcRoute[] {
    return [
      createRpcRoute(methods.reportFloors, async (request, caller) => {
        await Promise.resolve();
        checkCallerMatchesClaimedNode(caller, request.brokerId);
        return this.report(request);
      }),
    ];
  }

  /** The lowest offset in the partition that any consumer group or share group has yet to consume. */
  lowest(role: LeaderRole): MinCommittedOffset {
    return lowerMinOffset(
      this.#lowestOf(role, GROUPS_TOPIC),
      this.#lowestOf(role, SHARE_STATE_TOPIC),
    );
  }

  /** The lowest offset in the partition that a share group has yet to consume. */
  lowestOfShareGroups(role: LeaderRole): MinCommittedOffset {
    return this.#lowestOf(role, SHARE_STATE_TOPIC);
  }

  #lowestOf(role: LeaderRole, name: CoordinatorTopic): MinCommittedOffset {
    const { clock, image } = this.#deps;
    const topic = image().topicsByName.get(name);
    const coordinators =
      topic?.internal === true ? topic.partitions.map(({ leaderEpoch }) => leaderEpoch) : [];
    return this.#minOffsetsOf(role, name).lowest(coordinators, clock.monotonicMs());
  }

  #minOffsetsOf(role: LeaderRole, name: CoordinatorTopic): MinCommittedOffsets {
    const minOffsets = this.#minOffsets.getOrInsertComputed(role, () => ({
      [GROUPS_TOPIC]: new MinCommittedOffsets(),
      [SHARE_STATE_TOPIC]: new MinCommittedOffsets(),
    }));
    return minOffsets[name];
  }

  /** Forgets the group offsets of a partition that goes idle: coordinators stop reporting, so they go stale. */
  activityChanged({ isAwake, leader }: Partition): void {
    if (!isAwake && leader !== undefined) this.#minOffsets.delete(leader);
  }

  #listWantedPartitions(): ReportFloorsResponse {
    const byTopic = new Map<string, { topicId: string; partitions: number[] }>();
    for (const { leader, topicId, number } of this.#deps.table.awake()) {
      if (leader === undefined) continue;
      const topic = byTopic.get(topicId) ?? { topicId, partitions: [] };
      topic.partitions.push(number);
      byTopic.set(topicId, topic);
    }
    return { listsWanted: true, wanted: [...byTopic.values()] };
  }

  /**
   * Stores the lowest committed offsets that a group coordinator reports. If the request has no
   * topics, returns the partitions for which this broker wants such reports.
   */
  report(request: ReportFloorsRequest): ReportFloorsResponse {
    check(request);
    if (request.topics.length === 0) return this.#listWantedPartitions();
    const { clock, table } = this.#deps;
    const nowMs = clock.monotonicMs();
    const from = brokerId(request.brokerId);
    const name = request.isOfShareGroups ? SHARE_STATE_TOPIC : GROUPS_TOPIC;
    const report: Omit<MinOffsetReport, 'minOffset'> = {
      brokerEpoch: brokerEpoch(request.brokerEpoch),
      sequence: request.sequence,
      coordinators: new Map(
        request.coordinators.map(({ partition, leaderEpoch }) => [
          partition,
          leaderEpoch as LeaderEpoch,
        ]),
      ),
    };
    for (const { topicId, partitions } of request.topics) {
      for (const stated of partitions) {
        // Ignore partitions that are idle or not led here. No error is needed, because the
        // coordinator learns of a new leader from the cluster metadata.
        const partition = table.find(topicId, stated.partition);
        const role = partition?.isAwake === true ? partition.leader : undefined;
        if (role === undefined) continue;
        this.#minOffsetsOf(role, name).onReport(
          from,
          { ...report, minOffset: minOffsetOf(stated) },
          nowMs,
        );
      }
    }
    return reportFloorsResponse();
  }
}

function minOffsetOf({ offset, group, delayedOffset }: PartitionFloor): GroupMinOffset | undefined {
  if (offset < 0) return undefined;
  const delayed = delayedOffset < 0 ? undefined : (Math.max(offset, delayedOffset) as Offset);
  return { offset: offset as Offset, group, delayedOffset: delayed };
}

function check({ coordinators, topics }: ReportFloorsRequest): void {
  const count = topics.reduce((sum, { partitions }) => sum + partitions.length, 0);
  const isSound =
    count <= MIN_COMMITTED_REPORT_PARTITIONS_MAX &&
    coordinators.every(({ partition, leaderEpoch }) => partition >= 0 && leaderEpoch >= 0);
  if (isSound) return;
  const message = `a report of groups has ${count} partitions, or coordinators that cannot exist`;
  throw new ApiError('INVALID_REQUEST', message);
}
