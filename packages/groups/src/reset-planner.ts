/** Plans a reset of the offsets of a consumer group or share group. It asks the leaders of the partitions. */
import { ApiError } from '@relevo/base/errors';
import type { ErrorCode } from '@relevo/base/errors';
import { partitionName } from '@relevo/base/ids';
import type { ClusterImage } from '@relevo/controller/image';
import type { TopicPartitions } from '@relevo/coordination/groups/group-calls';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { EARLIEST_TIMESTAMP, LATEST_TIMESTAMP } from './log-offset-lookup.ts';
import type { LogOffsetLookup } from './log-offset-lookup.ts';
import { planOffsetReset } from './reset-plan.ts';
import type { ExplicitResetOffset, OffsetResetLogBounds, OffsetResetTarget } from './reset-plan.ts';

/** The most partitions whose offsets are looked up concurrently for an offset reset. */
const LOOK_UPS_MAX = 500;

export type NamedTopicPartitions = Pick<TopicPartitions, 'topic' | 'partitions'>;

export interface GroupOffsetResetRequest {
  readonly group: string;
  /**
   * The topics to reset; an empty list means all for which the group has offsets. A topic with an
   * empty partition list stands for all its partitions.
   */
  readonly topics: readonly NamedTopicPartitions[];
  readonly to: OffsetResetTarget;
  /** Whether to apply the reset. If false, it is only planned. */
  readonly execute: boolean;
  /** Whether the new offsets of a consumer group expire. Default: false. */
  readonly temporary?: boolean | undefined;
}

export interface PartitionOffsetResetPlan {
  readonly topic: string;
  readonly partition: number;
  /** The committed offset before the reset, or undefined if there was none. */
  readonly before: number | undefined;
  /** The offset after the reset, or -1 if the partition has an error. */
  readonly after: number;
  /** NONE, or why the offset cannot be moved. */
  readonly error: ErrorCode;
  /** The text of the error, or a remark for the operator. May be empty. */
  readonly message: string;
}

type PresentOffset = Pick<ExplicitResetOffset, 'topic' | 'partition' | 'offset'>;

export interface OffsetResetPlannerDeps {
  readonly image: () => ClusterImage;
  readonly offsets: Pick<LogOffsetLookup, 'find'>;
}

export class OffsetResetPlanner {
  readonly #deps: OffsetResetPlannerDeps;

  constructor(deps: OffsetResetPlannerDeps) {
    this.#deps = deps;
  }

  /** Computes a reset's new offsets from the group's current ones (`present`). Errors are per partition. */
  async plan(
    { topics, to }: Pick<GroupOffsetResetRequest, 'topics' | 'to'>,
    present: readonly PresentOffset[],
  ): Promise<readonly PartitionOffsetResetPlan[]> {
    checkTarget(to);
    const known = byName(present);
    const exact = explicitResetOffsets(to);
    const wanted = this.#partitionsToReset(topics, to, present);
    checkRequestEntryCount('partitions', wanted.length);
    const plans: PartitionOffsetResetPlan[] = [];
    for (let at = 0; at < wanted.length; at += LOOK_UPS_MAX) {
      const some = wanted.slice(at, at + LOOK_UPS_MAX).map(async ({ topic, partition }) => {
        const name = partitionName(topic, partition);
        const before = known.get(name)?.offset;
        try {
          const bounds = await this.#bounds(topic, partition, to);
          const planned = planOffsetReset(to, before, bounds, exact.get(name)?.offset);
          if (!('refused' in planned)) {
            const { after, note: message } = planned;
            return { topic, partition, before, after, error: 'NONE', message } as const;
          }
          const error = 'INVALID_REQUEST';
          return { topic, partition, before, after: -1, error, message: planned.refused } as const;
        } catch (thrown) {
          if (!(thrown instanceof ApiError)) throw thrown;
          const { code: error, message } = thrown;
          return { topic, partition, before, after: -1, error, message };
        }
      });
      plans.push(...(await Promise.all(some)));
    }
    return plans;
  }

  #partitionsToReset(
    topics: readonly NamedTopicPartitions[],
    to: OffsetResetTarget,
    present: readonly PresentOffset[],
  ): readonly { readonly topic: string; readonly partition: number }[] {
    const chosen = topics.flatMap(({ topic, partitions }) =>
      (partitions.length > 0 ? [...new Set(partitions)] : this.allOf(topic)).map((partition) => ({
        topic,
        partition,
      })),
    );
    if (to.kind === 'exact') {
      const names = new Set(chosen.map(({ topic, partition }) => partitionName(topic, partition)));
      return to.offsets.filter(
        ({ topic, partition }) => topics.length === 0 || names.has(partitionName(topic, partition)),
      );
    }
    if (topics.length > 0) return chosen;
    const { topicsByName } = this.#deps.image();
    return present.filter(
      ({ topic, partition }) => topicsByName.get(topic)?.partitions[partition] !== undefined,
    );
  }

  /** The partitions of the topic. Throws UNKNOWN_TOPIC_OR_PARTITION. */
  allOf(topic: string): readonly number[] {
    const known = this.#deps.image().topicsByName.get(topic);
    if (known !== undefined) return known.partitions.map((_, partition) => partition);
    throw new ApiError('UNKNOWN_TOPIC_OR_PARTITION', `topic "${topic}" does not exist`);
  }

  async #bounds(
    topic: string,
    partition: number,
    to: OffsetResetTarget,
  ): Promise<OffsetResetLogBounds> {
    const { offsets } = this.#deps;
    const atTime =
      to.kind === 'time' ? await offsets.find(topic, partition, to.timestampMs) : LATEST_TIMESTAMP;
    const [earliest, latest] = await Promise.all([
      offsets.find(topic, partition, EARLIEST_TIMESTAMP),
      offsets.find(topic, partition, LATEST_TIMESTAMP),
    ]);
    return { earliest, latest, atTime };
  }
}

export function checkOffsetResetPlans(plans: readonly PartitionOffsetResetPlan[]): void {
  const failed = plans.find(({ error }) => error !== 'NONE');
  if (failed === undefined) return;
  const { topic, partition, error, message } = failed;
  throw new ApiError(
    error,
    `${partitionName(topic, partition)}: ${message}. No offset was changed`,
  );
}

/**
 * Returns the offsets that an offset reset lists explicitly, keyed by `partitionName`. The map is
 * empty for other kinds of reset, such as to a time.
 */
export const explicitResetOffsets = (
  to: OffsetResetTarget,
): ReadonlyMap<string, ExplicitResetOffset> => byName(to.kind === 'exact' ? to.offsets : []);

const byName = <Offset extends PresentOffset>(offsets: readonly Offset[]): Map<string, Offset> =>
  new Map(offsets.map((one) => [partitionName(one.topic, one.partition), one]));

function checkTarget(to: OffsetResetTarget): void {
  const wrong =
    (to.kind === 'offset' && to.offset < 0 && `offset ${to.offset} is below 0`) ||
    (to.kind === 'time' && to.timestampMs < 0 && `time ${to.timestampMs} is before 1970`);
  if (wrong) throw new ApiError('INVALID_REQUEST', wrong);
}
