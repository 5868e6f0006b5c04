/** Checks the mirrors. Clients can use the cluster without them, so problems of the copying are only warnings. */
import { escapeControlCharacters } from '@relevo/base/printable';
import { isUnfinishedSwitch } from '@relevo/domain/mirror-hints';
import type { MirrorStatus } from '@relevo/rpc/gen/client/mirrors';
import { formatCountWithNoun } from '../units.ts';
import { diagnoseHandover } from './check-switches.ts';
import type { DoctorClusterFacts } from './facts.ts';
import { problemFinding, okFinding, type DoctorFinding } from './findings.ts';

export function diagnoseMirrors({ given }: DoctorClusterFacts): DoctorFinding[] {
  const mirrors = given.find((one) => one.mirrors)?.mirrors;
  const failure = given.find((one) => one.mirrorsFailure)?.mirrorsFailure;
  if (mirrors !== undefined || failure === undefined) return (mirrors ?? []).flatMap(judgeMirror);
  const found = `their state is unknown: ${failure}`;
  return [
    problemFinding('warn', 'mirrors', 'cluster', { found, change: 'try: relevo mirror list' }),
  ];
}

function judgeMirror(mirror: MirrorStatus): DoctorFinding[] {
  const { name, state, lag, topics } = mirror;
  const problems = mirror.problems.filter((problem) => !isUnfinishedSwitch(problem));
  const findings = diagnoseHandover(mirror);
  const warn = ([first, ...more]: readonly string[], change: string): void => {
    if (first === undefined) return;
    const found = escapeControlCharacters(
      more.length === 0 ? first : `${first} (and ${more.length} more)`,
    );
    findings.push(problemFinding('warn', 'mirrors', name, { found, change }));
  };
  const troubled = (isStopped: boolean): string[] =>
    topics
      .filter((one) => one.problem !== '' && (one.state === 'stopped') === isStopped)
      .map((one) => `topic "${one.name}": ${one.problem}`);
  if (state === 'paused') warn(['it is paused'], `to go on: relevo mirror resume ${name}`);
  warn([...problems, ...troubled(false)], `for details: relevo mirror status ${name}`);
  warn(
    troubled(true),
    `stopped topics do not go on by themselves; see: relevo mirror status ${name}`,
  );
  const summary = `${state}, ${formatCountWithNoun(topics.length, 'topic')}, lag ${lag < 0 ? 'unknown' : lag}`;
  return findings.length > 0 ? findings : [okFinding('mirrors', name, summary)];
}
