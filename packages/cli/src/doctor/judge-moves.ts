/** Checks replica reassignments. They do not stop clients, so problems are only warnings. */
import { activityLines } from '../moves/activity.ts';
import { stallLines } from '../moves/moves-view.ts';
import type { Facts } from './facts.ts';
import { trouble, well, type Finding } from './findings.ts';

export function judgeMoves({ given }: Facts): Finding[] {
  const answers = given.flatMap(({ activity }) => activity ?? []);
  const activity = answers.find(({ failure }) => failure === undefined) ?? answers[0];
  if (activity?.failure !== undefined) {
    const change = 'ask again, with more time: relevo cluster moves, relevo cluster rebalance';
    return [trouble('warn', 'moves', 'cluster', { found: activity.failure, change })];
  }
  if (activity?.listed === undefined) return [];
  const stalls = stallLines(activity.listed);
  const change =
    'remove the cause, or give up: relevo cluster move TOPIC --cancel, relevo cluster decommission ID --cancel';
  return activityLines(activity).map((found) =>
    stalls.includes(found)
      ? trouble('warn', 'moves', 'cluster', { found, change })
      : well('moves', 'cluster', found),
  );
}
