/** Decides whether a partition has enough in-sync replicas, for example to accept writes with acks=all. */
import type { BrokerId } from './ids.ts';

export interface MinInSyncRacksRule {
  /** The topic's `min.insync.racks`. It is not lowered for a partition whose replicas span fewer racks. */
  readonly minRacks: number;
  readonly brokers: ReadonlyMap<BrokerId, { readonly rack: string }>;
}

/** Whether the replicas on the brokers `ids` satisfy both `min.insync.replicas` and `min.insync.racks`. */
export const meetsMinInSyncReplicasAndRacks = (
  ids: readonly BrokerId[],
  minIsr: number,
  racks: MinInSyncRacksRule | undefined,
): boolean => ids.length >= minIsr && (racks === undefined || spansMinInSyncRacks(ids, racks));

export const spansMinInSyncRacks = (ids: readonly BrokerId[], rule: MinInSyncRacksRule): boolean =>
  rule.minRacks === 1 || distinctRacksOf(ids, rule).length >= rule.minRacks;

/** Whether the new replica set `after` spans `min.insync.racks` racks, or at least as many as the old set. */
export const keepsMinRacks = (
  before: readonly BrokerId[],
  after: readonly BrokerId[],
  rule: MinInSyncRacksRule,
): boolean =>
  spansMinInSyncRacks(after, rule) ||
  distinctRacksOf(after, rule).length >= distinctRacksOf(before, rule).length;

/** Returns the distinct racks of these brokers. One without a rack adds none, because it may be in any of them. */
export function distinctRacksOf(
  ids: Iterable<BrokerId>,
  { brokers }: Pick<MinInSyncRacksRule, 'brokers'>,
): string[] {
  const racks: string[] = [];
  for (const id of ids) {
    const rack = brokers.get(id)?.rack ?? '';
    if (rack !== '' && !racks.includes(rack)) racks.push(rack);
  }
  return racks;
}

/** Returns error text such as `1 rack (broker 1 in a, broker 2 in a), but min.insync.racks is 2`. */
export function describeRackShortage(ids: readonly BrokerId[], rule: MinInSyncRacksRule): string {
  const { length } = distinctRacksOf(ids, rule);
  const places = ids.map((id) => {
    const [rack] = distinctRacksOf([id], rule);
    return `broker ${id} ${rack === undefined ? 'without broker.rack' : `in ${rack}`}`;
  });
  return `${length} rack${length === 1 ? '' : 's'} (${places.join(', ')}), but min.insync.racks is ${rule.minRacks}`;
}
