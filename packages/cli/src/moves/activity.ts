/** The running and suggested replica reassignments, for `cluster status` and `doctor`. */
import { errorMessageOf } from '@relevo/base/errors';
import type { ListedMoves, MovePlan } from '@relevo/client';
import {
  decommissionLines,
  replicaMovesSummary,
  movePlanSummary,
  stalledMoveLines,
} from './moves-view.ts';

export interface ReplicaMoveActivity {
  readonly listed?: ListedMoves;
  /** The reassignments that the balancer proposes. Set only in its mode `suggest`, and while none are running. */
  readonly suggestion?: MovePlan;
  /** Why `listed` or `suggestion` could not be fetched. */
  readonly failure?: string;
}

const isIdle = ({ moves, waiting, decommissions, rebalancing }: ListedMoves): boolean =>
  moves.length + waiting + decommissions.length === 0 && !rebalancing;

/** Fetches running and suggested moves, and never rejects.  */
export async function fetchMoveActivity(ask: {
  readonly list: () => Promise<ListedMoves>;
  readonly plan: () => Promise<MovePlan>;
}): Promise<ReplicaMoveActivity> {
  let listed: ListedMoves | undefined;
  try {
    listed = await ask.list();
    const maySuggest = listed.balancerMode === 'suggest' && isIdle(listed);
    return maySuggest ? { listed, suggestion: await ask.plan() } : { listed };
  } catch (error) {
    if (listed !== undefined && codeOf(error) === 'CLUSTER_AUTHORIZATION_FAILED') return { listed };
    return listed === undefined
      ? { failure: `the moves are not known: ${errorMessageOf(error)}` }
      : { listed, failure: `the balancer's suggestion is not known: ${errorMessageOf(error)}` };
  }
}

const codeOf = (error: unknown): unknown =>
  error instanceof Error && 'code' in error ? error.code : undefined;

/** Describes the running or suggested moves. A balanced cluster gets no lines. */
export function moveActivityLines({ listed, suggestion, failure }: ReplicaMoveActivity): string[] {
  if (failure !== undefined) return [failure];
  if (suggestion !== undefined && suggestion.moves.length > 0) {
    return [`the balancer suggests ${movePlanSummary(suggestion)}: relevo cluster rebalance`];
  }
  if (listed === undefined || isIdle(listed)) return [];
  const summary = `${replicaMovesSummary(listed)}: relevo cluster moves --watch`;
  return [summary, ...decommissionLines(listed), ...stalledMoveLines(listed)];
}
