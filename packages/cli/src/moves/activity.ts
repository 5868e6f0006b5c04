/** What moves, or should, for `cluster status` and `doctor`. */
import type { Admin, ListedMoves, MovePlan } from '@relevo/client';
import { decommissionLines, movesSummary, planSummary, stallLines } from './moves-view.ts';

export interface MoveActivity {
  readonly listed: ListedMoves;
  /** What the balancer would move; see `maySuggest`. */
  readonly suggestion: MovePlan | undefined;
}

const ANSWER_MS = 2000;

const isIdle = ({ moves, waiting, decommissions, rebalancing }: ListedMoves): boolean =>
  moves.length + waiting + decommissions.length === 0 && !rebalancing;

/** Whether to ask the balancer for its plan. In mode `auto`, it carries that out by itself. */
export const maySuggest = (listed: ListedMoves): boolean =>
  listed.balancerMode === 'suggest' && isIdle(listed);

/** Undefined: the cluster cannot say, because it is being upgraded or elects a controller. */
export async function askActivity({ moves }: Admin): Promise<MoveActivity | undefined> {
  const within = { timeoutMs: ANSWER_MS };
  const listed = await moves.list(within).catch(() => undefined);
  if (listed === undefined) return undefined;
  const suggestion = maySuggest(listed)
    ? await moves.rebalance(within).catch(() => undefined)
    : undefined;
  return { listed, suggestion };
}

/** Empty for a balanced cluster. */
export function activityLines({ listed, suggestion }: MoveActivity): string[] {
  if (suggestion !== undefined && suggestion.moves.length > 0) {
    return [`the balancer suggests ${planSummary(suggestion)}: relevo cluster rebalance`];
  }
  if (isIdle(listed)) return [];
  const summary = `${movesSummary(listed)}: relevo cluster moves --watch`;
  return [summary, ...decommissionLines(listed), ...stallLines(listed)];
}
