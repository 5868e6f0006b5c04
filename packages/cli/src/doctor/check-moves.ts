/** Checks replica reassignments. They do not stop clients, so problems are only warnings. */
import { moveActivityLines } from '../moves/activity.ts';
import { stalledMoveLines } from '../moves/moves-view.ts';
import type { DoctorClusterFacts } from './facts.ts';
import { problemFinding, okFinding, type DoctorFinding } from './findings.ts';

export function diagnoseReplicaMoves({ given }: DoctorClusterFacts): DoctorFinding[] {
  const answers = given.flatMap(({ activity }) => activity ?? []);
  const activity = answers.find(({ failure }) => failure === undefined) ?? answers[0];
  if (activity?.failure !== undefined) {
    const change = 'ask again, with more time: relevo cluster moves, relevo cluster rebalance';
    return [problemFinding('warn', 'moves', 'cluster', { found: activity.failure, change })];
  }
  if (activity?.listed === undefined) return [];
  const stalls = stalledMoveLines(activity.listed);
  const change =
    'remove the cause, or give up: relevo cluster move TOPIC --cancel, relevo cluster decommission ID --cancel';
  return moveActivityLines(activity).map((found) =>
    stalls.includes(found)
      ? problemFinding('warn', 'moves', 'cluster', { found, change })
      : okFinding('moves', 'cluster', found),
  );
}
