/**
 * Turns a member's health into reports for its coordinator, and decides when one is due. A member
 * that is well sends none, so its heartbeats can still share a request with those of others.
 */
import type { Clock } from '@relevo/base/ports';
import {
  truncateConsumerHealthReport,
  isKnownConsumerStallCause,
  consumerProblemText,
} from '@relevo/domain/reader-report';
import type { ReaderProblem, ReaderReport } from '@relevo/domain/reader-report';
import { reportedHealthOf } from './client-health-evaluator.ts';
import type { RawClientHealth, HealthProblem } from './health.ts';

/** The least time between two looks at a member's health, each of which visits all its partitions. */
const LOOK_EVERY_MS = 2_000;
/** A report that says the same as the last one is repeated this often, to bring its times up to date. */
const REPEAT_MS = 4_000;
/** Younger unfinished work is not worth a report. */
const UNFINISHED_MS_MIN = 5_000;
const ALL_WELL: ReaderReport = {
  oldestUnfinishedMs: 0,
  problems: [],
  isPaused: false,
  pausedPartitions: [],
};

export interface HealthReportSource {
  activity(): RawClientHealth;
  /** Returns the names of the partitions that the application has paused. */
  paused?(): readonly string[];
}

export class HealthReporter {
  readonly #clock: Clock;
  readonly #source: HealthReportSource;
  #lookedMs: number;
  /** What the last report said, apart from its times, and since when. Undefined before the first. */
  #lastReport:
    | { readonly gist: string; readonly sinceMs: number; readonly sentMs: number }
    | undefined;

  constructor(clock: Clock, source: HealthReportSource) {
    this.#clock = clock;
    this.#source = source;
    this.#lookedMs = clock.monotonicMs();
  }

  /** Returns the report to send now, if any. `mayBeLost` says that the last one may not have arrived. */
  next(mayBeLost: boolean): ReaderReport | undefined {
    const nowMs = this.#clock.monotonicMs();
    const said = this.#lastReport;
    const mustRepeat = mayBeLost && said !== undefined;
    if (!mustRepeat && nowMs - this.#lookedMs < LOOK_EVERY_MS) return undefined;
    this.#lookedMs = nowMs;
    const report = this.#buildReport();
    const gist = gistOf(report);
    const isSame = gist === (said?.gist ?? '');
    const isDue = report !== undefined && nowMs - (said?.sentMs ?? 0) >= REPEAT_MS;
    if (isSame && !isDue && !mustRepeat) return undefined;
    const sinceMs = isSame && said !== undefined ? said.sinceMs : nowMs;
    this.#lastReport = { gist, sinceMs, sentMs: nowMs };
    if (report === undefined) return ALL_WELL;
    // A problem whose age is unknown has lasted at least as long as it has been reported.
    const leastMs = Math.round(nowMs - sinceMs);
    return {
      ...report,
      problems: report.problems.map((each) => ({ ...each, forMs: each.forMs || leastMs })),
    };
  }

  #buildReport(): ReaderReport | undefined {
    const activity = this.#source.activity();
    const { oldestUnfinishedMs = 0, problems } = reportedHealthOf('', activity);
    const isPaused = activity.state === 'paused';
    return truncateConsumerHealthReport({
      oldestUnfinishedMs: oldestUnfinishedMs < UNFINISHED_MS_MIN ? 0 : oldestUnfinishedMs,
      problems: problems.map(({ cause, forMs = 0, call, topic, partition, offset }) => ({
        cause,
        forMs,
        call,
        topic,
        // Only a real place fits the message's fields.
        partition: Number.isSafeInteger(partition) ? partition : undefined,
        offset: Number.isSafeInteger(offset) ? offset : undefined,
      })),
      isPaused,
      pausedPartitions: isPaused ? [] : (this.#source.paused?.() ?? []),
    });
  }
}

const gistOf = (report: ReaderReport | undefined): string =>
  report === undefined
    ? ''
    : JSON.stringify([
        report.isPaused,
        report.pausedPartitions,
        report.problems.map(consumerProblemText),
      ]);

/** Converts what a queue's leader reports into a problem of its worker. A cause of a later version counts as `holding`. */
export function queueLeaderHealthProblem(problem: ReaderProblem): HealthProblem {
  const { cause, forMs, topic = '', partition = 0, offset = 0 } = problem;
  const message = `${consumerProblemText(problem)}; "relevo queue describe" names its key`;
  return {
    cause: isKnownConsumerStallCause(cause) ? cause : 'holding',
    message,
    forMs,
    topic,
    partition,
    offset,
  };
}
