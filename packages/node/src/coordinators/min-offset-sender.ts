/**
 * Reports the minimum committed offsets of this broker's groups to the partition leaders, so that
 * retention keeps unread records. Consumer groups are reported only for topics with
 * `group.protects.retention=true`. Share groups are reported for all topics, because even one with
 * `false` keeps delayed jobs. Each leader is first asked which partitions it needs reports on.
 *
 * Only fully replicated offset commits are reported. One that a failover could undo would let
 * retention delete too much.
 */
import { ApiError, errorMessageOf } from '@relevo/base/errors';
import type { BrokerEpoch, BrokerId, LeaderEpoch, Uuid } from '@relevo/base/ids';
import type { Clock, Logger, TimerHandle, Timers } from '@relevo/base/ports';
import {
  KEPT_WORK_LEVEL,
  METADATA_VERSION,
  finalizedFeatureLevel,
} from '@relevo/controller/cluster/features';
import type { ClusterImage, LiveTopic } from '@relevo/controller/image';
import { topicSettings } from '@relevo/controller/settings/topic-config';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import type { LowestCommittedOffset } from '@relevo/coordination/groups/group-calls';
import { MIN_COMMITTED_REPORT_PARTITIONS_MAX } from '@relevo/replicas/partition-io';
import {
  GroupFloorsService as methods,
  coordinatorEpoch,
  partitionFloor,
  reportFloorsRequest,
  type ReportFloorsRequest,
  type ReportFloorsResponse,
  type TopicFloors,
  type WantedFloors,
} from '@relevo/rpc/gen/cluster/group-floors';
import type { PartitionIo } from '@relevo/replicas/partition-io';
import type { InterBrokerCalls } from '../peers/inter-broker-calls.ts';

/** How often leaders are sent the groups' minimum committed offsets. Reports expire, but only much later. */
export const MIN_COMMITTED_OFFSET_REPORT_EVERY_MS = 5_000;
/**
 * The shorter delay of the next report after a group commits an offset below the reported minimum.
 */
const HURRY_MS = 50;
const ANSWER_MS = 2_000;

/** The minimum committed offsets among the groups of one coordinator on this broker. */
export interface CoordinatorMinOffsets {
  /** The partition of the internal topic, such as `__consumer_offsets`, that this coordinator owns. */
  readonly partition: number;
  readonly leaderEpoch: LeaderEpoch;
  readonly lowest: readonly LowestCommittedOffset[];
}

type Topics = ClusterImage['topicsById'];

type GroupOffset = Omit<LowestCommittedOffset, 'group'>;

/**
 * Asks this broker's coordinators of the internal topic `topic` for their minimum committed
 * offsets. Coordinators that refuse are left out.
 */
export async function minOffsetsOfCoordinators(
  topic: LiveTopic | undefined,
  io: Pick<PartitionIo, 'led'>,
  ask: (partition: number) => Promise<readonly LowestCommittedOffset[]>,
): Promise<readonly CoordinatorMinOffsets[]> {
  const { id: topicId = '', partitions = [] } = topic ?? {};
  const answers = [...partitions.keys()].map(async (partition) => {
    const led = io.led({ topicId, partition });
    if (led === undefined) return [];
    try {
      return [{ partition, leaderEpoch: led.leaderEpoch, lowest: await ask(partition) }];
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      return [];
    }
  });
  return (await Promise.all(answers)).flat();
}

export interface MinOffsetSenderDeps {
  /**
   * Whether the sender reports for the share coordinators. By default it reports for the
   * coordinators of consumer groups.
   */
  readonly isOfShareGroups?: boolean;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly logger: Logger;
  readonly brokerCalls: Pick<InterBrokerCalls, 'call'>;
  readonly partitions: Pick<PartitionIo, 'reportMinCommittedOffsets'>;
  readonly image: () => ClusterImage;
  readonly localId: BrokerId;
  readonly brokerEpoch: () => BrokerEpoch | undefined;
  readonly topicDefaults: TopicSettings;
  /**
   * Returns the minimum committed offsets in `topics` from each coordinator on this broker, except
   * those that are still loading or do not answer.
   */
  readonly lowestOffsets: (
    topics: ReadonlySet<string>,
  ) => Promise<readonly CoordinatorMinOffsets[]>;
}

export class MinCommittedOffsetSender {
  readonly #deps: MinOffsetSenderDeps;
  /** Whether topics wait for this sender's groups by default, and not only with `group.protects.retention=true`. */
  #isProtectedByDefault = false;
  #protects = new WeakMap<LiveTopic, boolean>();
  /** Caches the names of the topics that wait for this sender's groups, until the topics' metadata changes. */
  #protectedNames = new WeakMap<Topics, ReadonlySet<string>>();
  #sequence = 0;
  /** The minimum committed offsets that were last reported to the leaders. */
  #lastReported: Lowest = new Map();
  #timer: TimerHandle | undefined;
  /** Whether the next report is sent after `HURRY_MS` instead of the usual interval. */
  #isReportDueEarly = false;
  #closed = false;

  constructor(deps: MinOffsetSenderDeps) {
    this.#deps = deps;
  }

  start(): void {
    const waitMs = this.#isReportDueEarly ? HURRY_MS : MIN_COMMITTED_OFFSET_REPORT_EVERY_MS;
    this.#timer = this.#deps.timers.after(waitMs, () => {
      this.#timer = undefined;
      this.#isReportDueEarly = false;
      void this.#reportAndReschedule();
    });
  }

  /**
   * Sends the next report of minimum committed offsets early if a group commits an offset below the
   * minimum last reported. So the unread records of a new or reset group are protected from
   * retention at once, not only after the next interval.
   */
  committed(offsets: readonly GroupOffset[]): void {
    if (this.#isReportDueEarly || !this.#isBelowReported(offsets)) return;
    this.#isReportDueEarly = true;
    // No timer means that a report is being sent to the leaders right now. There is nothing to
    // reschedule: the next report is scheduled afterwards, and will use the short delay.
    if (this.#timer === undefined) return;
    this.#timer.cancel();
    this.start();
  }

  /**
   * Whether a group has committed an offset below the minimum that was last reported to the
   * partition's leader. Only topics that wait for the group count.
   */
  #isBelowReported(offsets: readonly GroupOffset[]): boolean {
    let name: string | undefined;
    let isProtected = false;
    for (const { topic, partition, offset } of offsets) {
      if (topic !== name) {
        name = topic;
        const found = this.#deps.image().topicsByName.get(topic);
        isProtected = found !== undefined && this.#isProtected(found);
      }
      if (!isProtected) continue;
      if (offset < (this.#lastReported.get(topic)?.get(partition)?.offset ?? Infinity)) return true;
    }
    return false;
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
  }

  async #reportAndReschedule(): Promise<void> {
    try {
      await this.#report();
    } catch (error) {
      this.#deps.logger.warn('could not report to the leaders how far groups have read', {
        why: errorMessageOf(error),
      });
    }
    if (!this.#closed) this.start();
  }

  async #report(): Promise<void> {
    const { image, brokerEpoch, localId, lowestOffsets, isOfShareGroups = false } = this.#deps;
    const { topicsById: before, brokers } = image();
    this.#reviewLevel();
    const names = this.#protectedIn(before);
    const epoch = brokerEpoch();
    if ((names.size === 0 && !isOfShareGroups) || epoch === undefined) return;
    const offsets = await lowestOffsets(names);
    if (offsets.length === 0 || this.#closed) return;
    const common = {
      brokerId: localId,
      brokerEpoch: epoch,
      isOfShareGroups,
      coordinators: offsets.map(({ partition, leaderEpoch }) =>
        coordinatorEpoch({ partition, leaderEpoch }),
      ),
    };
    this.#lastReported = lowestOf(offsets);
    const { topicsById: after } = image();
    const floorsOf = ({ topicId, partitions }: WantedFloors): TopicFloors[] => {
      // The id needs no validation before the cast: a malformed id just finds no topic.
      const topic = before.get(topicId as Uuid);
      // Skip a topic that was deleted while the committed offsets were being collected. Its offsets
      // may be missing, which would wrongly tell the leader that no group reads it.
      if (topic === undefined || after.get(topic.id)?.name !== topic.name) return [];
      if (isOfShareGroups ? topic.internal : !names.has(topic.name)) return [];
      const lowest = this.#lastReported.get(topic.name);
      // The offset -1 tells the leader that no group reads the partition, so retention may proceed.
      const floors = partitions.map((partition) => {
        const { offset = -1, group = '', delayedOffset = -1 } = lowest?.get(partition) ?? {};
        return partitionFloor({ partition, offset, group, delayedOffset });
      });
      return [{ topicId, partitions: floors }];
    };
    const reportTo = async (leader: BrokerId): Promise<void> => {
      const send = (topics: readonly TopicFloors[]): Promise<ReportFloorsResponse | undefined> =>
        this.#send(leader, reportFloorsRequest({ ...common, sequence: ++this.#sequence, topics }));
      const answer = await send([]);
      if (answer === undefined) return;
      for (const part of inParts(answer.wanted.flatMap(floorsOf))) await send(part);
    };
    await Promise.all(
      [...brokers.values()].filter(({ fenced }) => !fenced).map(({ id }) => reportTo(id)),
    );
  }

  async #send(
    leader: BrokerId,
    request: ReportFloorsRequest,
  ): Promise<ReportFloorsResponse | undefined> {
    if (leader === this.#deps.localId)
      return this.#deps.partitions.reportMinCommittedOffsets(request);
    try {
      return await this.#deps.brokerCalls.call(leader, methods.reportFloors, request, ANSWER_MS);
    } catch (error) {
      // Only log the failure. A leader that lacks a report of the groups' committed offsets keeps
      // all records, and the next report may reach it.
      this.#deps.logger.debug('a report to a leader failed', {
        leader,
        why: errorMessageOf(error),
      });
      return undefined;
    }
  }

  /** An older leader would keep the jobs of every queue like delayed ones, without a limit for their size. */
  #reviewLevel(): void {
    const { image, isOfShareGroups = false } = this.#deps;
    if (!isOfShareGroups || this.#isProtectedByDefault) return;
    if (finalizedFeatureLevel(image().features, METADATA_VERSION) < KEPT_WORK_LEVEL) return;
    this.#isProtectedByDefault = true;
    this.#protects = new WeakMap();
    this.#protectedNames = new WeakMap();
  }

  #protectedIn(topics: Topics): ReadonlySet<string> {
    return this.#protectedNames.getOrInsertComputed(
      topics,
      () =>
        new Set(
          [...topics.values()].filter((one) => this.#isProtected(one)).map(({ name }) => name),
        ),
    );
  }

  #isProtected(topic: LiveTopic): boolean {
    return this.#protects.getOrInsertComputed(topic, () => {
      const settings = topicSettings(topic.config, this.#deps.topicDefaults);
      const scope = settings.groupProtectsRetention;
      return !topic.internal && (scope === 'queues' ? this.#isProtectedByDefault : scope);
    });
  }
}

interface Floor {
  offset: number;
  group: string;
  /** The lowest offset of the queues that have delayed jobs. */
  delayedOffset?: number;
}

/** Minimum committed offsets, by topic name and partition. */
type Lowest = ReadonlyMap<string, ReadonlyMap<number, Floor>>;

function lowestOf(offsets: readonly CoordinatorMinOffsets[]): Lowest {
  const all = new Map<string, Map<number, Floor>>();
  for (const each of offsets.flatMap(({ lowest }) => lowest)) {
    const { topic, partition, offset, group, isDelayed } = each;
    const ofTopic = all.get(topic) ?? new Map<number, Floor>();
    const floor = ofTopic.get(partition) ?? { offset, group };
    all.set(topic, ofTopic.set(partition, floor));
    if (offset < floor.offset) Object.assign(floor, { offset, group });
    if (isDelayed) floor.delayedOffset = Math.min(offset, floor.delayedOffset ?? Infinity);
  }
  return all;
}

/** Splits a report into requests of at most `MIN_COMMITTED_REPORT_PARTITIONS_MAX` partitions. */
function* inParts(topics: readonly TopicFloors[]): Generator<readonly TopicFloors[]> {
  let part: TopicFloors[] = [];
  let room = MIN_COMMITTED_REPORT_PARTITIONS_MAX;
  for (const { topicId, partitions } of topics) {
    for (let from = 0; from < partitions.length;) {
      const some = partitions.slice(from, from + room);
      part.push({ topicId, partitions: some });
      from += some.length;
      room -= some.length;
      if (room > 0) continue;
      yield part;
      part = [];
      room = MIN_COMMITTED_REPORT_PARTITIONS_MAX;
    }
  }
  if (part.length > 0) yield part;
}
