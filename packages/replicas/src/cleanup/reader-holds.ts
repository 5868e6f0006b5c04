/**
 * Says for whom a leader keeps records that are past their retention (invariant G3):
 *
 *     group.protects.retention   waits for
 *     queues (the default)       queues and dead letters
 *     true                       also groups; and retention.bytes waits for groups and queues too
 *     false                      only queues with delayed jobs
 *
 * Each hold ends at the limits `group.protects.retention.ms` and `.bytes`, and early enough for
 * `erasure.deadline.ms`. While it is unknown how far the readers are, a hold covers the whole log.
 */
import type { ClusterImage } from '@relevo/controller/image';
import { TOPIC_DEFAULTS } from '@relevo/controller/settings/topic-config';
import type { TopicSettings } from '@relevo/controller/settings/topic-config';
import { JOB_DELAY_MAX_MS } from '@relevo/domain/queue-headers';
import type { RetentionHold } from '@relevo/log/partition/retention';
import type { MinCommittedOffset } from '@relevo/replication/min-committed-offsets';
import type { LeaderRole } from '../leader-role.ts';
import type { BrokerLease } from '../lease.ts';
import type { Partition } from '../partition.ts';
import type { DeadLetterHolds } from './dead-letter-holds.ts';
import type { MinCommittedOffsetReports } from './min-offset-reports.ts';

/**
 * The fraction of `erasure.deadline.ms` for which a hold may keep an expired record. The disks have
 * a quarter of the deadline, and need a tenth to notice the record and to rewrite its segment.
 */
const ERASURE_SHARE = 1 / 8;
const UNKNOWN: MinCommittedOffset = { kind: 'unknown' };

export interface ReaderHold extends Omit<RetentionHold, 'kept'> {
  /** The group or queue that is furthest behind; undefined while that is unknown, and empty if none is behind. */
  readonly group: string | undefined;
  /** Whether the leader warns when it passes the hold. A queue knows its deleted jobs exactly, and reports them itself. */
  readonly warns?: boolean;
}

export interface ReaderHoldsDeps {
  readonly image: () => ClusterImage;
  readonly lease: BrokerLease;
  readonly minOffsets: MinCommittedOffsetReports;
  /** `erasure.deadline.ms`; -1 if it is off. */
  readonly erasureDeadlineMs: () => number;
}

export class ReaderHolds {
  readonly #deps: ReaderHoldsDeps;
  readonly #deadLetters: DeadLetterHolds;

  constructor(deps: ReaderHoldsDeps, deadLetters: DeadLetterHolds) {
    this.#deps = deps;
    this.#deadLetters = deadLetters;
  }

  /** The holds on a partition that this broker leads, sorted by the offset at which they begin. */
  of(partition: Partition, role: LeaderRole, settings: TopicSettings): ReaderHold[] {
    const { image, lease, minOffsets } = this.#deps;
    if (image().topicsById.get(partition.topicId)?.internal !== false) return [];
    const { groupProtectsRetention: scope, groupProtectsRetentionBytes: bytes } = settings;
    const limits = { bytesMax: limitOf(bytes), ageMaxMs: this.#ageMaxMs(settings) };
    const holds: ReaderHold[] = [];
    const add = (lowest: MinCommittedOffset, terms: Partial<ReaderHold> = {}): void => {
      if (lowest.kind === 'none') return;
      const { offset: from, group } =
        lowest.kind === 'known' ? lowest : { offset: partition.logStartOffset, group: undefined };
      holds.push({ from, group, yieldsToSize: true, ...limits, ...terms });
    };
    // An old leader that does not know of its successor yet may have missed new groups.
    const checked = (lowest: MinCommittedOffset): MinCommittedOffset =>
      lease.isValid() ? lowest : UNKNOWN;
    if (scope === true) add(checked(minOffsets.lowest(role)), { yieldsToSize: false, warns: true });
    else {
      const queues = checked(minOffsets.lowestOfShareGroups(role));
      if (scope === 'queues') add(queues);
      // A busy topic can pass the default size while a job waits for its time. So only a size that
      // somebody has chosen applies to delayed jobs, and the longest delay bounds their hold.
      add(delayedOf(queues), {
        bytesMax: bytes === TOPIC_DEFAULTS.groupProtectsRetentionBytes ? Infinity : limits.bytesMax,
        ageMaxMs: Math.min(limits.ageMaxMs, settings.retentionMs + JOB_DELAY_MAX_MS),
      });
    }
    if (scope !== false) add(this.#deadLetters.lowest(role));
    return holds.sort((a, b) => a.from - b.from);
  }

  #ageMaxMs({ retentionMs, groupProtectsRetentionMs }: TopicSettings): number {
    const erasureMs =
      limitOf(retentionMs) + ERASURE_SHARE * limitOf(this.#deps.erasureDeadlineMs());
    return Math.min(limitOf(groupProtectsRetentionMs), erasureMs);
  }
}

function delayedOf(queues: MinCommittedOffset): MinCommittedOffset {
  if (queues.kind !== 'known') return queues;
  const { delayedOffset: offset } = queues;
  return offset === undefined ? { kind: 'none' } : { ...queues, offset };
}

const limitOf = (setting: number): number => (setting < 0 ? Infinity : setting);
