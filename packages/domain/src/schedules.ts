/** A schedule makes the cluster write a record to a topic at planned times, which are called ticks. */

export const SCHEDULES_TOPIC = '__relevo_schedules';

/** The headers of a tick's record: the schedule's name, and the planned time in ms since 1970, as text. */
export const SCHEDULE_TICK_HEADERS = {
  schedule: 'relevo-schedule',
  time: 'relevo-schedule-time',
} as const;

/** A tick counts as missed when it is more than this late. */
export const TICK_MISSED_AFTER_MS = 60_000;

/** The `problem` of a schedule that has already passed a time that lies in the future. */
export const SCHEDULE_AHEAD_OF_CLOCK_PROBLEM: string =
  'it has already run at a later time than the clock shows, and waits so that no tick repeats: ' +
  'check the clocks; if they are right, remove the schedule and declare it again';

export const SCHEDULE_CATCH_UP_POLICIES = ['all', 'latest', 'none'] as const;
/** Which of a schedule's ticks are still written when they are over a minute late. */
export type ScheduleCatchUpPolicy = (typeof SCHEDULE_CATCH_UP_POLICIES)[number];

/** When a schedule ticks. It has either `everyMs` or `cron`. */
export interface ScheduleTiming {
  /** The interval, from 1 s to 366 days. Ticks are its multiples since 1970, so 60,000 means each full minute. */
  readonly everyMs?: number | undefined;
  /** A cron expression such as `30 2 * * MON`. With six fields, the first is the second. */
  readonly cron?: string | undefined;
  /** The IANA time zone of `cron`, such as `Europe/Berlin`. Default: UTC. */
  readonly timeZone?: string | undefined;
}

export interface Schedule extends ScheduleTiming {
  readonly topic: string;
  readonly name: string;
  readonly catchUp: ScheduleCatchUpPolicy;
  /** The user with whose rights the records are written. */
  readonly owner: string;
  /** The planned time of the first tick that is not written yet, in ms since 1970. */
  readonly nextMs: number;
  /** Why the schedule cannot write now. */
  readonly problem?: string | undefined;
  /** Why the timing is probably not what was meant, as with the time zone `BST`. */
  readonly warning?: string | undefined;
}

export const scheduleTimingText = ({ everyMs, cron, timeZone }: ScheduleTiming): string =>
  everyMs === undefined ? `${cron} (${timeZone})` : `every ${everyMs / 1000} s`;
