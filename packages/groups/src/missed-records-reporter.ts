/**
 * Detects records that retention has deleted before a group read them, and reports them to the
 * operator. This also works while the group has no members.
 */
import { partitionName } from '@relevo/base/ids';
import type { Counter, Logger, Metrics } from '@relevo/base/ports';
import type { GroupStatus } from './group-status.ts';

/** Limit for the partitions that one warning in the log names. */
const NAMED_MAX = 5;

interface Gap {
  readonly name: string;
  /** The group's committed offset. */
  readonly from: number;
  /** Where the log starts now. */
  readonly to: number;
}

export class MissedRecordsReporter {
  readonly #logger: Logger;
  readonly #missed: Counter;
  /**
   * The offset ranges that were deleted before a group read them, and are reported already, by
   * group and partition. They are in memory only, so a new coordinator reports them again.
   */
  #known: ReadonlyMap<string, ReadonlyMap<string, Gap>> = new Map();

  constructor({ logger, metrics }: { readonly logger: Logger; readonly metrics: Metrics }) {
    this.#logger = logger;
    this.#missed = metrics.counter(
      'relevo_group_missed_records_total',
      'Records that retention deleted before a group coordinated here had read them.',
    );
  }

  /**
   * Reports records that were deleted unread. `statuses` must have all groups that this broker
   * coordinates.
   */
  review(statuses: readonly GroupStatus[]): void {
    const known = new Map<string, ReadonlyMap<string, Gap>>();
    for (const status of statuses) {
      const gaps = gapsOf(status, this.#known.get(status.group));
      if (gaps.size === 0) continue;
      known.set(status.group, gaps);
      this.#report(status, gaps);
    }
    this.#known = known;
  }

  /**
   * Counts and logs the records that were deleted before the group read them. If an already
   * reported range has grown, the additional records are counted, but not logged.
   */
  #report({ group, members }: GroupStatus, gaps: ReadonlyMap<string, Gap>): void {
    const fresh: Gap[] = [];
    let records = 0;
    for (const gap of gaps.values()) {
      const before = this.#known.get(group)?.get(gap.name);
      const isKnown = before?.from === gap.from;
      if (!isKnown) fresh.push(gap);
      records += gap.to - (isKnown ? Math.min(before.to, gap.to) : gap.from);
    }
    this.#missed.add(records);
    if (fresh.length === 0) return;
    this.#logger.warn('retention has deleted records that a group has not read', {
      group,
      members: members.length,
      records,
      partitions: fresh.length,
      gaps: fresh.slice(0, NAMED_MAX).map(({ name, from, to }) => `${name}: ${from} to ${to}`),
      do: 'if the group must not miss any, set group.protects.retention=true on the topic; if it is abandoned, delete it',
    });
  }
}

function gapsOf(
  { partitions }: GroupStatus,
  known: ReadonlyMap<string, Gap> | undefined,
): ReadonlyMap<string, Gap> {
  const gaps = new Map<string, Gap>();
  for (const { topic, partition, committed, log } of partitions) {
    if (committed === undefined) continue;
    const name = partitionName(topic, partition);
    const { offset: from } = committed;
    // If the partition's leader did not answer, assume that its log start offset has not changed.
    const to = log?.logStartOffset ?? known?.get(name)?.to ?? from;
    if (from < to) gaps.set(name, { name, from, to });
  }
  return gaps;
}
