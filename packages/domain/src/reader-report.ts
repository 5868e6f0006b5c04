/**
 * What a reader tells the brokers about its own progress, and how tools put that into words. A
 * report has no free text but the name of a call, so it cannot carry a key or a value.
 */
import { partitionName } from '@relevo/base/ids';
import { STALL_CAUSES } from '@relevo/base/stall-causes';
import type { StallCause } from '@relevo/base/stall-causes';

/** Why some work does not move. */
export interface ReaderProblem {
  /** A `StallCause`. A later version may report one that this version does not know. */
  readonly cause: string;
  /** How long the problem had lasted when it was last reported. */
  readonly forMs: number;
  /** The call that holds things up, such as `handler`. */
  readonly call: string | undefined;
  readonly topic: string | undefined;
  readonly partition: number | undefined;
  readonly offset: number | undefined;
}

/** The part of a member's `health()` that it sends to its coordinator. It can be some seconds old. */
export interface ReaderReport {
  /** How long the oldest unfinished work had been waiting in the member's process. */
  readonly oldestUnfinishedMs: number;
  /** The main problem comes first. */
  readonly problems: readonly ReaderProblem[];
  /** Whether the application has paused all of the member's partitions. */
  readonly isPaused: boolean;
  /** The partitions that the application has paused, such as `orders-3`. Empty if `isPaused`. */
  readonly pausedPartitions: readonly string[];
}

/** A report's problems, paused partitions and names of calls are cut to these lengths. */
const [PROBLEMS_MAX, PAUSED_MAX, CALL_LENGTH_MAX] = [10, 500, 100];
/** Matches the name of a topic, with or without the number of a partition. */
const NAME = /^[\w.-]{1,260}$/;

const MEANINGS: Readonly<Record<StallCause, string>> = {
  stopped: 'an error has ended the reader',
  refused: 'the reader could not start',
  superseded: 'another version of the application has taken over',
  unavailable: 'the reader waits for the cluster',
  'missing-topic': 'the topic does not exist',
  external: 'the reader waits for a system outside the cluster',
  'buffer-full': "a send waits for room in the producers' buffer",
  hanging: 'a call has not returned',
  failing: 'the attempts keep failing',
  holding: 'other keys cannot get further ahead of this record',
  postponed: 'the job is postponed, and other keys wait too',
  transaction: 'an open transaction hides the records after it',
  unread: 'records are fetched, but the application does not take them',
};

export const isKnownConsumerStallCause = (cause: string): cause is StallCause =>
  Object.hasOwn(MEANINGS, cause);

/** Limits the size of a report, and drops what is no name of a topic. Returns undefined if it says nothing. */
export function truncateConsumerHealthReport(
  report: ReaderReport | undefined,
): ReaderReport | undefined {
  if (report === undefined) return undefined;
  const { oldestUnfinishedMs, isPaused } = report;
  const problems = report.problems
    .slice(0, PROBLEMS_MAX)
    .filter(({ cause, topic }) => NAME.test(cause) && (topic === undefined || NAME.test(topic)))
    .map((problem) => ({ ...problem, call: problem.call?.slice(0, CALL_LENGTH_MAX) }));
  const pausedPartitions = report.pausedPartitions
    .slice(0, PAUSED_MAX)
    .filter((name) => NAME.test(name));
  const hasNews = isPaused || oldestUnfinishedMs + problems.length + pausedPartitions.length > 0;
  return hasNews ? { oldestUnfinishedMs, problems, isPaused, pausedPartitions } : undefined;
}

export const reportsPausedConsumer = (report: ReaderReport | undefined): boolean =>
  report !== undefined && (report.isPaused || report.pausedPartitions.length > 0);

interface Member {
  readonly report?: ReaderReport | undefined;
}

/** Returns the members' problems with a known cause, the main one first. */
export const consumerProblemsOf = (members: readonly Member[]): ReaderProblem[] => {
  const problems = members
    .flatMap(({ report }) => report?.problems ?? [])
    .sort((a, b) => b.forMs - a.forMs);
  return STALL_CAUSES.flatMap((cause) => problems.filter((each) => each.cause === cause));
};

/** Removes from a member's report the places in topics that the caller may not see. */
export function healthReportWithoutForbiddenTopics<Described extends Member>(
  member: Described,
  sees: (topic: string) => boolean,
): Described {
  const { report } = member;
  if (report === undefined) return member;
  const problems = report.problems.map((problem) =>
    problem.topic === undefined || sees(problem.topic)
      ? problem
      : { ...problem, topic: undefined, partition: undefined, offset: undefined },
  );
  return { ...member, report: { ...report, problems } };
}

/** A problem as any protocol delivers it: in JSON, what is undefined is missing. */
type ShownProblem = Pick<ReaderProblem, 'cause'> & Partial<ReaderProblem>;

/** Says where and why work does not move, such as `orders-1 at offset 7: handler has not returned`. */
export function consumerProblemText({
  cause,
  call,
  topic,
  partition,
  offset,
}: ShownProblem): string {
  const meaning = isKnownConsumerStallCause(cause) ? MEANINGS[cause] : cause;
  const withCall = cause === 'hanging' ? `${call} has not returned` : `${meaning} (${call})`;
  const what = call === undefined ? meaning : withCall;
  if (topic === undefined) return what;
  const where = partition === undefined ? topic : partitionName(topic, partition);
  return `${where}${offset === undefined ? '' : ` at offset ${offset}`}: ${what}`;
}
