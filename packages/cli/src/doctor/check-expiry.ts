/** Reports that deletion by age is paused after a gap. */
import { isoTime } from '../time.ts';
import { nodesReachedByDoctor, type DoctorClusterFacts } from './facts.ts';
import { problemFinding, type DoctorFinding } from './findings.ts';

const CHANGE =
  'if the time is wrong, correct the clocks. To end the pause: relevo config set backup.restore.pause.ms=0, ' +
  'then relevo config unset backup.restore.pause.ms. A higher value extends it';

export function diagnoseExpiryPauses(facts: DoctorClusterFacts): DoctorFinding[] {
  const findings = new Map<string, DoctorFinding>();
  for (const { node } of nodesReachedByDoctor(facts)) {
    if (node.expiryPause === undefined) continue;
    const { heldMs, untilMs } = node.expiryPause;
    const subject = untilMs === 0 ? `node ${node.nodeId}` : 'cluster';
    const until = untilMs === 0 ? 'a controller confirms the time' : isoTime(untilMs);
    const found = `deletion by age is paused until ${until}, because the time has jumped by more than a day after ${isoTime(heldMs)}`;
    findings.set(subject, problemFinding('warn', 'expiry', subject, { found, change: CHANGE }));
  }
  return [...findings.values()];
}
