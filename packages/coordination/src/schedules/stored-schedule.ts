/** A schedule as its coordinator stores it, and the rules for which tick comes next. */
import { utf8Decode } from '@relevo/base/bytes';
import type { AclCallerIdentity } from '@relevo/base/rights';
import { TICK_MISSED_AFTER_MS, scheduleTimingText } from '@relevo/domain/schedules';
import type { ScheduleCatchUpPolicy, ScheduleTiming } from '@relevo/domain/schedules';

/** The missed ticks of a cron expression are counted one by one, so only up to this many. */
const COUNTED_TICKS_MAX = 100;

/** Returns the first time after `afterMs` at which `timing` ticks. */
export type NextTickTimeFunction = (timing: ScheduleTiming, afterMs: number) => number;

export interface ScheduleId {
  readonly topicId: string;
  readonly name: string;
}

export interface ScheduleOwningUser extends AclCallerIdentity {
  /** The `userEpoch` of the user's name, which tells a deleted user from a later one of that name. */
  readonly epoch: number;
}

export interface ScheduleDeclaration extends ScheduleId {
  readonly timing: ScheduleTiming;
  readonly catchUp: ScheduleCatchUpPolicy;
  /** The key, value and headers for each tick, encoded as one string. */
  readonly record: string;
  readonly owner: ScheduleOwningUser;
}

/** A tick whose record may or may not be in the topic yet. */
export interface PendingScheduleTick {
  readonly plannedMs: number;
  readonly partition: number;
  /** The partition's high watermark before the first attempt, so the record cannot be below it. */
  readonly fromOffset: number;
  /** The plan of the tick's keyed send. Mirrors drop it, because its producer id is of another cluster. */
  readonly plan?: string | undefined;
  /** The schedule's record when this tick began. It is set only if the schedule was changed since. */
  readonly record?: string;
}

/** A row of `__relevo_schedules`. It is stored as JSON, so fields can be added but not changed. */
export interface StoredSchedule extends ScheduleDeclaration {
  /** The planned time of the first tick that has not begun. */
  readonly nextMs: number;
  /** The latest time at which a tick was planned and has begun, ticks were dropped, or the timing was set. */
  readonly reachedMs: number;
  /** Replaced timings that still owe ticks, oldest first, each with the time of its replacement. */
  readonly earlier: readonly { readonly timing: ScheduleTiming; readonly untilMs: number }[];
  readonly pending?: PendingScheduleTick | undefined;
}

export const scheduleKeyOf = ({ topicId, name }: ScheduleId): string => `${topicId}/${name}`;

/** Returns the schedule that a record key of `__relevo_schedules` names. Undefined for a masked or unknown key. */
export function scheduleIdInKey(key: Uint8Array): ScheduleId | undefined {
  const [table, topicId = '', name = ''] = utf8Decode(key).split('/');
  return table === 'schedule' ? { topicId, name } : undefined;
}

/** The planned time of the first tick that is not known to be written. */
export const nextUnwrittenTickMs = ({ pending, nextMs }: StoredSchedule): number =>
  pending?.plannedMs ?? nextMs;

export const isSameScheduleDeclaration = (
  a: ScheduleDeclaration,
  b: ScheduleDeclaration,
): boolean =>
  scheduleTimingText(a.timing) === scheduleTimingText(b.timing) &&
  a.catchUp === b.catchUp &&
  a.record === b.record;

/** Creates or changes a schedule. Ticks up to now follow the old timing, and later ones the new. */
export function applyScheduleDeclaration(
  before: StoredSchedule | undefined,
  wanted: ScheduleDeclaration,
  nowMs: number,
  nextTime: NextTickTimeFunction,
): StoredSchedule {
  if (before === undefined)
    return { ...wanted, nextMs: nextTime(wanted.timing, nowMs), reachedMs: nowMs, earlier: [] };
  const { timing, record, earlier, pending, nextMs } = before;
  const changed = { ...before, ...wanted, pending: pending && { record, ...pending } };
  if (scheduleTimingText(timing) === scheduleTimingText(wanted.timing)) return changed;
  // An earlier coordinator's clock may have been ahead of this one, and its ticks must not repeat.
  const untilMs = Math.max(nowMs, before.reachedMs);
  if (nextMs <= untilMs)
    return { ...changed, reachedMs: untilMs, earlier: [...earlier, { timing, untilMs }] };
  return { ...changed, reachedMs: untilMs, earlier: [], nextMs: nextTime(wanted.timing, untilMs) };
}

/** Marks a tick as pending, and plans the one after it. */
export function withPendingTick(
  schedule: StoredSchedule,
  pending: PendingScheduleTick,
  nextTime: NextTickTimeFunction,
): StoredSchedule {
  if (schedule.pending !== undefined) return { ...schedule, pending };
  const reachedMs = Math.max(schedule.reachedMs, pending.plannedMs);
  const nextMs = tickAfter(schedule, pending.plannedMs, nextTime);
  const earlier = schedule.earlier.filter(({ untilMs }) => untilMs >= nextMs);
  return { ...schedule, pending, reachedMs, nextMs, earlier };
}

/** Returns the planned time of the next tick to write, leaving out the missed ticks that `catchUp` drops. */
export function nextTickToWriteMs(
  schedule: StoredSchedule,
  nowMs: number,
  nextTime: NextTickTimeFunction,
): number {
  const missedUpToMs = Math.floor(nowMs) - TICK_MISSED_AFTER_MS - 1;
  if (schedule.catchUp === 'all' || schedule.nextMs > missedUpToMs) return schedule.nextMs;
  if (schedule.catchUp === 'none') return tickAfter(schedule, missedUpToMs, nextTime);
  // Find the latest missed tick by bisection, because millions may have been missed.
  let latestMs = schedule.nextMs;
  for (let highMs = missedUpToMs; latestMs < highMs;) {
    const middleMs = Math.floor((latestMs + highMs) / 2);
    const tickMs = tickAfter(schedule, middleMs, nextTime);
    if (tickMs <= highMs) latestMs = tickMs;
    else highMs = middleMs;
  }
  return latestMs;
}

/** Ticks that a schedule leaves out, because they are too late for its `catchUp`. */
export interface MissedScheduleTicks {
  /** The planned time of the first of them. */
  readonly firstMs: number;
  readonly count: number;
  /** False if there are more than `count`. */
  readonly isExact: boolean;
}

/** Counts the ticks that are dropped if the schedule goes on with the one at `nextMs`. */
export function countMissedScheduleTicks(
  schedule: StoredSchedule,
  nextMs: number,
  nextTime: NextTickTimeFunction,
): MissedScheduleTicks {
  const { nextMs: firstMs, timing, earlier } = schedule;
  if (timing.everyMs !== undefined && earlier.length === 0)
    return { firstMs, count: Math.ceil((nextMs - firstMs) / timing.everyMs), isExact: true };
  let [count, tickMs] = [0, firstMs];
  for (; tickMs < nextMs && count < COUNTED_TICKS_MAX; count++)
    tickMs = tickAfter(schedule, tickMs, nextTime);
  return { firstMs, count, isExact: tickMs >= nextMs };
}

function tickAfter(
  schedule: StoredSchedule,
  afterMs: number,
  nextTime: NextTickTimeFunction,
): number {
  let fromMs = afterMs;
  for (const { timing, untilMs } of schedule.earlier) {
    const tickMs = nextTime(timing, fromMs);
    if (tickMs <= untilMs) return tickMs;
    fromMs = Math.max(fromMs, untilMs);
  }
  return nextTime(schedule.timing, fromMs);
}
