/** Names the groups and queues that nobody seems to use any more. Brokers keep them as long as their topics. */
import { escapeControlCharacters } from '@relevo/base/printable';
import { shellArguments, shellOption } from '@relevo/base/shell-words';
import type { DescribeGroupResponse, GroupPartition } from '@relevo/rpc/gen/client/groups';
import type { DescribeQueueResponse } from '@relevo/rpc/gen/client/queue-admin';
import { formatCountWithNoun } from '../units.ts';
import type { DoctorClusterFacts } from './facts.ts';
import { problemFinding, type DoctorFinding } from './findings.ts';

const DAY_MS = 86_400_000;
const IDLE_MIN_MS = 7 * DAY_MS;
const NAMED_MAX = 20;

interface Idle {
  readonly subject: string;
  readonly sinceMs: number;
  /** What has not happened since then, such as "no worker". */
  readonly lacks: string;
  /** The records or jobs that wait for it. */
  readonly unfinished: number;
  readonly noun: string;
  /** The arguments of `relevo` that delete it. */
  readonly deletion: string;
}

export function diagnoseAbandoned({ given }: DoctorClusterFacts): DoctorFinding[] {
  const readers = given.find((each) => each.readers)?.readers;
  if (readers === undefined) return [];
  const { groups, queues, atMs } = readers;
  const abandoned = [
    ...[...groups].flatMap(([name, group]) => idleOfGroup(name, group)),
    ...[...queues].map(([name, queue]) => idleOfQueue(name, queue)),
  ]
    .filter(({ sinceMs }) => sinceMs > 0 && atMs - sinceMs >= IDLE_MIN_MS)
    .toSorted((a, b) => b.unfinished - a.unfinished || a.sinceMs - b.sinceMs);
  const findings = abandoned.slice(0, NAMED_MAX).map((idle) => {
    const days = formatCountWithNoun(Math.floor((atMs - idle.sinceMs) / DAY_MS), 'day');
    return problemFinding('warn', 'abandoned', escapeControlCharacters(idle.subject), {
      found: `${idle.lacks} for ${days}; it has ${formatCountWithNoun(idle.unfinished, idle.noun)}`,
      change: `if you no longer need it: relevo ${idle.deletion}`,
    });
  });
  if (abandoned.length <= NAMED_MAX) return findings;
  const rest = {
    found: `${abandoned.length - NAMED_MAX} more look abandoned`,
    change: 'make groups temporary that get a new name at each start; see: relevo group list',
  };
  return [...findings, problemFinding('warn', 'abandoned', 'cluster', rest)];
}

/** Of a running group, only the topics that it has left can be idle. They still count towards its lag. */
function idleOfGroup(name: string, { members, partitions }: DescribeGroupResponse): Idle[] {
  const subject = `group ${name}`;
  const deletion = `group delete ${shellArguments(name)}`;
  if (members.length === 0)
    return [{ subject, lacks: 'no member and no commit', deletion, ...backlogOf(partitions) }];
  return [...Map.groupBy(partitions, ({ topic }) => topic)]
    .filter(([, some]) => some.every(({ memberId }) => memberId === ''))
    .map(([topic, some]) => ({
      subject: `${subject} in topic ${topic}`,
      lacks: 'no member has read this topic',
      deletion: `group delete ${shellOption('topic', topic)} ${shellArguments(name)}`,
      ...backlogOf(some),
    }));
}

const backlogOf = (
  partitions: readonly GroupPartition[],
): Pick<Idle, 'sinceMs' | 'unfinished' | 'noun'> => ({
  sinceMs: partitions.reduce((last, at) => Math.max(last, at.committedMs, at.assignedMs), 0),
  unfinished: partitions.reduce((sum, { lag, maxLag }) => sum + (lag ?? maxLag ?? 0), 0),
  noun: 'unread record',
});

const idleOfQueue = (
  name: string,
  { partitions, idleSinceMs = 0 }: DescribeQueueResponse,
): Idle => ({
  subject: `queue ${name}`,
  sinceMs: idleSinceMs,
  lacks: 'no worker',
  unfinished: partitions.reduce((sum, { lag = 0 }) => sum + lag, 0),
  noun: 'unfinished job',
  deletion: `queue delete ${shellArguments(name)}`,
});
