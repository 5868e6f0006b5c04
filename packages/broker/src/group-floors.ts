/**
 * What the leader of a partition knows about the groups that read it: the lowest offset that a group still needs.
 * The coordinators report it every few seconds, each for its own groups.
 *
 *     unknown ──(all coordinators have reported)──> known ──(a report expires, or a coordinator has moved)──> unknown
 *
 * Groups only move forward, unless somebody resets them. So an old report is never too high, but it misses groups that
 * have begun since.
 */
import type { BrokerEpoch, BrokerId, LeaderEpoch, Offset } from '@relevo/base/ids';

/** A report counts for this long. */
export const FLOOR_EXPIRY_MS = 60_000;

export interface GroupFloor {
  /** The committed offset of the group that is furthest behind. */
  readonly offset: Offset;
  readonly group: string;
}

/** What one broker says about the groups that it coordinates. */
export interface FloorReport {
  readonly brokerEpoch: BrokerEpoch;
  /** Rises with each report under this broker epoch. */
  readonly sequence: number;
  /** The coordinators that the report includes: partitions of the offsets topic, with their leader epochs. */
  readonly coordinators: ReadonlyMap<number, LeaderEpoch>;
  /** Undefined: none of their groups has committed an offset. */
  readonly floor: GroupFloor | undefined;
}

export type LowestFloor =
  /** A coordinator has not reported. */
  | { readonly kind: 'unknown' }
  | { readonly kind: 'none' }
  | ({ readonly kind: 'known' } & GroupFloor);

export class GroupFloors {
  readonly #reports = new Map<
    BrokerId,
    { readonly report: FloorReport; readonly heardMs: number }
  >();

  heard(from: BrokerId, report: FloorReport, nowMs: number): void {
    const before = this.#reports.get(from)?.report;
    if (before !== undefined && isOlder(report, before)) return;
    this.#reports.set(from, { report, heardMs: nowMs });
  }

  /** `coordinators`: the leader epochs of all partitions of the offsets topic; empty: there are no groups. */
  lowest(coordinators: readonly LeaderEpoch[], nowMs: number): LowestFloor {
    for (const [from, { heardMs }] of this.#reports) {
      if (nowMs - heardMs >= FLOOR_EXPIRY_MS) this.#reports.delete(from);
    }
    const reports = [...this.#reports.values()].map(({ report }) => report);
    const isComplete = coordinators.every((epoch, at) =>
      reports.some((report) => (report.coordinators.get(at) ?? -1) >= epoch),
    );
    if (!isComplete) return { kind: 'unknown' };
    let lowest: GroupFloor | undefined;
    for (const { floor } of reports) {
      if (floor !== undefined && floor.offset < (lowest?.offset ?? Infinity)) lowest = floor;
    }
    return lowest === undefined ? { kind: 'none' } : { kind: 'known', ...lowest };
  }
}

/** The floor that protects the groups of both. */
export function lowerFloor(a: LowestFloor, b: LowestFloor): LowestFloor {
  if (a.kind === 'unknown' || b.kind === 'none') return a;
  if (b.kind === 'unknown' || a.kind === 'none') return b;
  return a.offset <= b.offset ? a : b;
}

const isOlder = (report: FloorReport, than: FloorReport): boolean =>
  report.brokerEpoch === than.brokerEpoch
    ? report.sequence <= than.sequence
    : report.brokerEpoch < than.brokerEpoch;
