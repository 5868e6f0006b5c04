/** Shows what the members of a group, or the workers of a queue, report about their progress. */
import { consumerProblemText } from '@relevo/domain/reader-report';
import type { HttpRouteOutput } from '@relevo/http-api/api';
import type { VNode } from 'preact';
import type { Column } from '../../components/columns.tsx';
import { Notice } from '../../components/states.tsx';
import { formatDuration, plural } from '../../lib/format.ts';
import { recordPageUrlPath } from '../../lib/router.ts';

type Member = Pick<HttpRouteOutput<'describeGroup'>['members'][number], 'memberId' | 'report'>;
type Problem = NonNullable<Member['report']>['problems'][number];

/** The most members whose problems get a notice. The table of members has the causes of all. */
const NOTICES_MAX = 5;

export const problemCauseOf = ({ report }: Member): string | undefined =>
  report?.problems[0]?.cause;

export function MemberReportNotices({ members }: { members: readonly Member[] }): VNode {
  return (
    <>
      {members
        .flatMap(({ memberId, report }) =>
          (report?.problems.slice(0, 1) ?? []).map((problem) => (
            <Notice key={memberId} tone="warning">
              <code>{memberId}</code> is stalled, <MemberProblemText {...problem} />
            </Notice>
          )),
        )
        .slice(0, NOTICES_MAX)}
    </>
  );
}

/** Gives a problem's cause, age and place, with a link to its record. */
export function MemberProblemText(problem: Problem): VNode {
  const { cause, forMs, topic, partition, offset } = problem;
  const hasRecord = topic !== undefined && partition !== undefined && offset !== undefined;
  return (
    <>
      <b>{cause}</b> for {formatDuration(forMs)}: {consumerProblemText(problem)}.{' '}
      {hasRecord && <a href={recordPageUrlPath({ topic, partition, offset })}>Show the record</a>}
    </>
  );
}

export const MEMBER_REPORT_COLUMN: Column<Member> = {
  title: 'Reports',
  kind: 'prose',
  value: reportText,
  cell: reportText,
};

function reportText(member: Member): string {
  const { isPaused, pausedPartitions = [], oldestUnfinishedMs = 0 } = member.report ?? {};
  return [
    problemCauseOf(member),
    isPaused && 'paused',
    pausedPartitions.length > 0 && `has paused ${plural(pausedPartitions.length, 'partition')}`,
    oldestUnfinishedMs > 0 && `oldest unfinished work: ${formatDuration(oldestUnfinishedMs)}`,
  ]
    .filter(Boolean)
    .join(', ');
}
