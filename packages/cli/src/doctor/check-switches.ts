/** Checks for topics that take no writes because they are between two sites. That is a failure at both. */
import { escapeControlCharacters } from '@relevo/base/printable';
import { isUnfinishedSwitch } from '@relevo/domain/mirror-hints';
import type { MirrorStatus } from '@relevo/rpc/gen/client/mirrors';
import { countedNameListText } from '../mirror/mirror-view.ts';
import type { DoctorClusterFacts } from './facts.ts';
import { problemFinding, type DoctorFinding } from './findings.ts';

const AT_SOURCE =
  'if their mirror has not taken over, the doctor at its site says how to finish or undo the switch. ' +
  'If it has, move the clients there, and let this site follow: relevo mirror rejoin --help';

/** Checks the source of a switch. It cannot know whether the other site has taken over. */
export function diagnoseFrozenTopics({ given }: DoctorClusterFacts): DoctorFinding[] {
  const topics = given.find(({ frozenTopics }) => frozenTopics)?.frozenTopics ?? [];
  const what = 'topic.frozen is set, as by a switch, so this site takes no writes to';
  return finding('fail', 'cluster', [what, topics], AT_SOURCE);
}

/** Checks the site of a mirror for a switch, promotion, failover or rejoin that has not finished. */
export function diagnoseHandover({ name, topics, problems }: MirrorStatus): DoctorFinding[] {
  const inState = (wanted: string): string[] =>
    topics.filter(({ state }) => state === wanted).map((one) => one.name);
  const wait = `the brokers go on by themselves; if this stays, see: relevo mirror status ${name}`;
  return [
    ...problems.filter(isUnfinishedSwitch).map((problem) => {
      const [found = '', change = ''] = escapeControlCharacters(problem).split('; ');
      return problemFinding('fail', 'mirrors', name, { found, change });
    }),
    ...finding('fail', name, ['writes wait for the promotion of', inState('promoting')], wait),
    ...finding('warn', name, ['the rejoin has not finished for', inState('rejoining')], wait),
  ];
}

function finding(
  status: 'warn' | 'fail',
  subject: string,
  [what, topics]: readonly [string, readonly string[]],
  change: string,
): DoctorFinding[] {
  const found = escapeControlCharacters(`${what} ${countedNameListText(topics, 'topic')}`);
  return topics.length === 0 ? [] : [problemFinding(status, 'mirrors', subject, { found, change })];
}
