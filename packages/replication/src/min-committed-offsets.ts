/**
 * What the leader of a partition knows about the groups that read it: the lowest offset that a group still needs.
 * The coordinators report it every few seconds, each for its own groups.
 *
 *     unknown ──(all coordinators have reported)──> known ──(a report expires, or a coordinator has moved)──> unknown
 *
 * Committed offsets only rise, unless they are reset. So an old report is safe for the groups that
 * it covers. Reports still expire, because they miss groups that were created since.
 */
import type { BrokerEpoch, BrokerId, LeaderEpoch, Offset } from '@relevo/base/ids';

/** A coordinator's report of minimum committed offsets expires after this time. */
export const MIN_COMMITTED_OFFSET_REPORT_TTL_MS = 60_000;

export interface GroupMinOffset {
  /** The committed offset of the group that is furthest behind. */
  readonly offset: Offset;
  readonly group: string;
  /** The lowest offset of the queues that have delayed jobs, if there are any. */
  readonly delayedOffset?: Offset | undefined;
}

/** A broker's report of the lowest offset that the groups it coordinates have committed in one partition. */
export interface MinOffsetReport {
  readonly brokerEpoch: BrokerEpoch;
  /** Numbers the reports within one broker epoch, so that a delayed report cannot replace a newer one. */
  readonly sequence: number;
  /** The partitions of the offsets topic whose groups this report covers, each mapped to its leader epoch. */
  readonly coordinators: ReadonlyMap<number, LeaderEpoch>;
  /**
   * The lowest offset that the broker's groups have committed in the partition; undefined if none
   * has committed one.
   */
  readonly minOffset: GroupMinOffset | undefined;
}

export type MinCommittedOffset =
  /** The minimum is unknown, because some group coordinator has no current report. */
  | { readonly kind: 'unknown' }
  | { readonly kind: 'none' }
  | ({ readonly kind: 'known' } & GroupMinOffset);

export class MinCommittedOffsets {
  readonly #reports = new Map<
    BrokerId,
    { readonly report: MinOffsetReport; readonly heardMs: number }
  >();

  onReport(from: BrokerId, report: MinOffsetReport, nowMs: number): void {
    const before = this.#reports.get(from)?.report;
    if (before !== undefined && isOlder(report, before)) return;
    this.#reports.set(from, { report, heardMs: nowMs });
  }

  /**
   * Returns the minimum committed offset of all groups. `coordinators` has the leader epochs of all
   * partitions of the offsets topic, and is empty if there are no groups.
   */
  lowest(coordinators: readonly LeaderEpoch[], nowMs: number): MinCommittedOffset {
    for (const [from, { heardMs }] of this.#reports) {
      if (nowMs - heardMs >= MIN_COMMITTED_OFFSET_REPORT_TTL_MS) this.#reports.delete(from);
    }
    const reports = [...this.#reports.values()].map(({ report }) => report);
    const isComplete = coordinators.every((epoch, at) =>
      reports.some((report) => (report.coordinators.get(at) ?? -1) >= epoch),
    );
    if (!isComplete) return { kind: 'unknown' };
    let lowest: GroupMinOffset | undefined;
    let delayedOffset: Offset | undefined;
    for (const { minOffset } of reports) {
      if (minOffset === undefined) continue;
      if (minOffset.offset < (lowest?.offset ?? Infinity)) lowest = minOffset;
      if ((minOffset.delayedOffset ?? Infinity) < (delayedOffset ?? Infinity))
        delayedOffset = minOffset.delayedOffset;
    }
    return lowest === undefined ? { kind: 'none' } : { kind: 'known', ...lowest, delayedOffset };
  }
}

/** Returns the lower of two minimum committed offsets, or `unknown` if either is unknown. */
export function lowerMinOffset(a: MinCommittedOffset, b: MinCommittedOffset): MinCommittedOffset {
  if (a.kind === 'unknown' || b.kind === 'none') return a;
  if (b.kind === 'unknown' || a.kind === 'none') return b;
  return a.offset <= b.offset ? a : b;
}

const isOlder = (report: MinOffsetReport, than: MinOffsetReport): boolean =>
  report.brokerEpoch === than.brokerEpoch
    ? report.sequence <= than.sequence
    : report.brokerEpoch < than.brokerEpoch;
