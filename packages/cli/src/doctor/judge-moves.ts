/** Checks moves of replicas. Clients can work in any case, so nothing here fails. */
import { activityLines } from '../moves/activity.ts';
import { stallLines } from '../moves/moves-view.ts';
import type { Facts } from './facts.ts';
import { trouble, well, type Finding } from './findings.ts';

export function judgeMoves({ given }: Facts): Finding[] {
  const activity = given.find((each) => each.activity !== undefined)?.activity;
  if (activity === undefined) return [];
  const stalls = stallLines(activity.listed);
  const change =
    'remove the cause, or give up: relevo cluster move TOPIC --cancel, relevo cluster decommission ID --cancel';
  return activityLines(activity).map((found) =>
    stalls.includes(found)
      ? trouble('warn', 'moves', 'cluster', { found, change })
      : well('moves', 'cluster', found),
  );
}
