/** Reports the groups and queues that do not move. It names no key, because its output is often shared. */
import { escapeControlCharacters } from '@relevo/base/printable';
import { shellArguments } from '@relevo/base/shell-words';
import { consumerProblemsOf } from '@relevo/domain/reader-report';
import type { DescribeGroupResponse } from '@relevo/rpc/gen/client/groups';
import type { DescribeQueueResponse } from '@relevo/rpc/gen/client/queue-admin';
import { memberProblemLine, stalledJobAdvice } from '../group/problem-view.ts';
import { formatCountWithNoun } from '../units.ts';
import type { DoctorClusterFacts } from './facts.ts';
import { problemFinding, okFinding, type DoctorFinding } from './findings.ts';

export function diagnoseGroupsAndQueues({ given }: DoctorClusterFacts): DoctorFinding[] {
  const readers = given.find((each) => each.readers)?.readers;
  if (readers === undefined) return [];
  const { groups, queues, unexamined } = readers;
  const rest = `${formatCountWithNoun(unexamined, 'group')} not examined, for lack of time or rights`;
  return [
    ...[...groups].flatMap(([name, group]) => finding('group', name, whyGroupStands(group))),
    ...[...queues].flatMap(([name, queue]) => finding('queue', name, whyQueueStands(queue))),
    ...(unexamined > 0 ? [okFinding('readers', 'cluster', rest)] : []),
  ];
}

function finding(kind: 'group' | 'queue', name: string, why: string | undefined): DoctorFinding[] {
  if (why === undefined) return [];
  const subject = `${kind} ${escapeControlCharacters(name)}`;
  const change = `see: relevo ${kind} describe ${shellArguments(name)}`;
  return [
    problemFinding('warn', 'readers', subject, { found: escapeControlCharacters(why), change }),
  ];
}

/** Prefers what the members report. Of Kafka's clients, only the brokers' view is known. */
function whyGroupStands({ members, partitions }: DescribeGroupResponse): string | undefined {
  if (members.length === 0) return undefined;
  const [problem] = consumerProblemsOf(members);
  if (problem !== undefined) return memberProblemLine(problem);
  const at = partitions.find(({ stall, blockedBy }) => stall ?? blockedBy);
  if (at === undefined) return undefined;
  const where = `${at.topic}-${at.partition} at offset ${at.stall?.offset ?? at.blockedBy?.firstOffset}`;
  return `${where}: ${at.stall ? 'its member is alive, but commits nothing' : 'blocked by an open transaction'}`;
}

function whyQueueStands({ workers, partitions }: DescribeQueueResponse): string | undefined {
  if (workers.length === 0) return undefined;
  const [problem] = consumerProblemsOf(workers);
  if (problem !== undefined) return memberProblemLine(problem);
  const at = partitions.find(({ stall }) => stall);
  return at?.stall && `${memberProblemLine({ ...at, ...at.stall })}; ${stalledJobAdvice(at.stall)}`;
}
