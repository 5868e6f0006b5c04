/** Shows why readers do not move, in the same words for groups, queues and stream applications. */
import type { QueueStall, ReaderProblem, ReaderReport } from '@relevo/client';
import { consumerProblemText } from '@relevo/domain/reader-report';
import type { TerminalStyle } from '../style.ts';
import { durationText, formatCountWithNoun } from '../units.ts';

/** Returns for example `hanging for 35 s: orders-1 at offset 7: handler has not returned`. */
export const memberProblemLine = (
  problem: Pick<ReaderProblem, 'cause' | 'forMs'> & Partial<ReaderProblem>,
): string => `${problem.cause} for ${durationText(problem.forMs)}: ${consumerProblemText(problem)}`;

/** Returns a paragraph with a member's problems, or none if it reports none. */
export function memberProblemLines(
  who: string,
  report: ReaderReport | undefined,
  style: TerminalStyle,
): string[] {
  if (report === undefined || report.problems.length === 0) return [];
  return [
    [
      style.red(`${who} reports that it is stalled:`),
      ...report.problems.map(memberProblemLine),
    ].join('\n  '),
  ];
}

/** Returns the remarks on a member for its row in a table. */
export function memberNotes(report: ReaderReport | undefined): string[] {
  if (report === undefined) return [];
  const { isPaused, pausedPartitions: paused, oldestUnfinishedMs } = report;
  return [
    ...(isPaused ? ['paused'] : []),
    ...(paused.length > 0 ? [`has paused ${formatCountWithNoun(paused.length, 'partition')}`] : []),
    ...(oldestUnfinishedMs > 0
      ? [`oldest unfinished work: ${durationText(oldestUnfinishedMs)}`]
      : []),
  ];
}

/** Says what can be done about the job that holds up a partition of a queue. */
export const stalledJobAdvice = ({ cause }: Pick<QueueStall, 'cause'>): string =>
  cause === 'unavailable'
    ? 'check that the dead-letter topic exists, and can be written'
    : 'let the job finish, or end it with "relevo queue cancel"';

/** Converts the key of a record for --json: to text, or to base64 if it is binary. */
export function recordKeyJson(key: Buffer | undefined): object {
  if (key === undefined) return { key: null };
  const text = key.toString();
  if (Buffer.from(text).equals(key)) return { key: text };
  return { key: key.toString('base64'), keyEncoding: 'base64' };
}
